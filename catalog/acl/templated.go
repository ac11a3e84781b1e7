package acl

import (
	"strings"

	"github.com/muster-sd/muster/internal/text/syntax"
)

// ParseTemplated returns the templated policies of a text in HCL version 1 or JSON, as in
//
//	TemplatedPolicy "builtin/service" { Name = "web" }
//
// It does not check whether there are such templates. The error has code [mvcc.Invalid].
func ParseTemplated(text string) ([]TemplatedPolicy, error) {
	var out []TemplatedPolicy
	problem := ""
	err := walk(normalize(text), func(e entry) {
		switch {
		case problem != "":
		case e.level == 1 && !strings.EqualFold(e.Key, "TemplatedPolicy"), e.level < 3 && !e.isBlock():
			problem = e.locate(`expected TemplatedPolicy "name" { Name = "value" }, found ` + shorten(e.Key))
		case e.level == 2 && !e.inList:
			out = append(out, TemplatedPolicy{Template: e.Key})
		case e.level == 3 && (!strings.EqualFold(e.Key, "name") || e.Kind != syntax.String):
			problem = e.locate("the only variable is Name, a string, found " + shorten(e.Key))
		case e.level == 3 && out[len(out)-1].Name != "": // a list of names for one template
			out = append(out, TemplatedPolicy{Template: out[len(out)-1].Template, Name: e.Text})
		case e.level == 3:
			out[len(out)-1].Name = e.Text
		}
	})
	if err != nil {
		problem = err.Error()
	}
	if problem != "" {
		return nil, invalid("Failed to parse templated policies: %s", problem)
	}
	return out, nil
}
