package prepared

import (
	"errors"
	"strings"
	"testing"
)

func templateQuery(service string) *Query {
	return &Query{Name: "find", Template: Template{Type: NamePrefixMatch, Regexp: "^find-?(.*)$"}, Service: Service{Service: service}}
}

var expressionTests = []struct{ text, name, want string }{
	{`${ match(1) }.${name.suffix}${match(9)}`, "find-db", "db.-db"},
	{`$$${x} "a" \n $`, "find", `$${x} "a" \n $`},
	{`${match(1) == "" ? "web" : match(1)}`, "find", "web"},
	{`${match(1) == "" ? "web" : match(1)}`, "find-db", "db"},
	{`${match(1) == "a" ? "x" : match(1) != "" ? " ${match(1)}}\"" : "z"}`, "find-db", ` db}"`},
	{`${true || false && false}`, "find", "true"},
	{`${!(match(1) == 2 || false) ? 0 : 1}`, "find-2", "1"},
}

func TestTemplateExpressions(t *testing.T) {
	for _, c := range expressionTests {
		q := templateQuery(c.text)
		got, err := q.render(c.name)
		if err = errors.Join(q.Validate(), err); err != nil {
			t.Errorf("%s: %v", c.text, err)
		} else if got.Service.Service != c.want {
			t.Errorf("%s: got %q, want %q", c.text, got.Service.Service, c.want)
		}
	}
}

func TestInvalidTemplateExpressions(t *testing.T) {
	for text, want := range map[string]string{
		`${match(1) ? "a" : "b"}`:        "operator ? requires a condition",
		`${true ? "a"}`:                  `1:13: expected ":" but found '}'`,
		`${"a}`:                          "found end of string",
		`${"\x"}`:                        "invalid escape sequence",
		`${1 + 1}`:                       `expected "}" but found '+'`,
		"${" + strings.Repeat("(", 1000): "more than 64 levels",
		"${" + strings.Repeat("!", 1000): "more than 64 levels",
	} {
		if err := templateQuery(text).Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40s: got %v, want %q", text, err, want)
		}
	}
}

func FuzzTemplateExpression(f *testing.F) {
	for _, c := range expressionTests {
		f.Add(c.text, c.name)
	}
	f.Fuzz(func(t *testing.T, text, name string) {
		if got, err := templateQuery(text).render(name); err == nil && len(got.Service.Service) > maxSize {
			t.Errorf("rendered %d bytes", len(got.Service.Service))
		}
	})
}
