package filter_test

import (
	"testing"

	"github.com/muster-sd/muster/internal/filter"
)

// instance has a field of each kind that expressions compare.
type instance struct {
	Name  string
	Port  int
	Proxy *struct{ Mode string }
	Up    bool
	Tags  []string
	Meta  map[string]string
	Peers []*struct{ Name string }
}

// FuzzCompile parses, compiles and evaluates arbitrary expressions. Negating an expression must
// invert its result.
func FuzzCompile(f *testing.F) {
	for _, text := range []string{
		`Name == "web" and Port != 80 or not Up == true`, `"v1" in Tags`, "Meta.`a b` matches \"^[a-z]+$\"", `Peers.Name contains x`, `Proxy.Mode is empty`,
		`Meta is not empty`, `((Name == a))`, `Name == "/a"`, `Name matches "("`, `Port == 0x50`, `any Tags as t { t == "a" }`, `Name == "\u00fc"`, "",
	} {
		f.Add(text)
	}
	of := instance{Name: "web", Port: 80, Tags: []string{"v1"}, Meta: map[string]string{"a": "b"}, Peers: []*struct{ Name string }{{"x"}, nil}}
	compile := func(text string) (func(*instance) bool, error) {
		e, err := filter.Parse(text)
		if err != nil {
			return nil, err
		}
		_ = e.Names()
		return filter.Compile[instance](e)
	}
	f.Fuzz(func(t *testing.T, text string) {
		matches, err := compile(text)
		if err != nil {
			return
		}
		got := matches(&of)
		if opposite, err := compile("not (" + text + ")"); err == nil && opposite(&of) == got {
			t.Errorf("%q and its opposite are both %v", text, got)
		}
	})
}
