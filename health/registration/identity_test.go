package registration

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health/check"
)

// checksOf returns a check for each word, which has the form [ID=]TARGET[INTERVAL][#NAME][/FLAGS].
// TARGET is one letter, and INTERVAL is any second character, which selects another interval. In
// FLAGS, "!" marks a failed check and "?" an unknown identity.
func checksOf(words string) []check.Definition {
	reg := check.Registration{Service: catalog.Service{Name: "web"}}
	for word := range strings.FieldsSeq(words) {
		var d check.Definition
		word, d.Notes, _ = strings.Cut(word, "/")
		word, d.Name, _ = strings.Cut(word, "#")
		if id, rest, found := strings.Cut(word, "="); found {
			d.ID, word = id, rest
		}
		d.TCP, d.Interval = word[:1]+":80", time.Duration(len(word))*time.Second
		reg.Checks = append(reg.Checks, d)
	}
	reg.Normalize()
	return reg.Checks
}

func TestPredecessors(t *testing.T) {
	for name, c := range map[string]struct {
		before, after string
		want          string // for each check, the end of its predecessor's ID, "=" for its own, or "new"
	}{
		"no edit":                      {"a b/!", "a b", "= ="},
		"a removal":                    {"a b c/!", "b c", "2 3"},
		"a swap":                       {"a b/!", "b a", "2 1"},
		"one check remains":            {"a b/!", "b", "2"},
		"a second check":               {"a", "a b", "web ="},
		"the failed check is removed":  {"a/! b c", "b c", "2 3"},
		"another interval":             {"a b c/!", "b c'", "2 3"},
		"a healthy check is edited":    {"a b/!", "x b", "= ="},
		"a failed check is edited":     {"a/! b/!", "x y", "= ="},
		"it is also moved":             {"a b c/!", "b x", "2 3"},
		"all are edited":               {"a b/!", "x y", "2 ="},
		"an insertion":                 {"a b", "x a b", "= 1 2"},
		"an insertion at a failure":    {"a/! b", "x a b", "new 1 2"},
		"an insertion beside one":      {"a b/!", "x a b", "new 1 2"},
		"one subject":                  {"a a'/!", "a' a", "2 1"},
		"all intervals grow":           {"a a'/!", "a' a''", "= ="},
		"the first interval goes":      {"a a' a''/!", "a' a''", "2 3"},
		"names":                        {"a#p a#q/!", "a#q a#r", "2 1"},
		"equal checks move":            {"x a a/!", "a a", "2 3"},
		"equal checks keep their IDs":  {"a a a/!", "a a", "= ="},
		"one of two equal ones stays":  {"a a/!", "a", "2"},
		"an equal one is added":        {"a", "a a", "web ="},
		"ten positions":                {"b c d e f g h i a a/!", "a a", "9 10"},
		"chosen IDs":                   {"p=a q=b/!", "p=b q=a", "= ="},
		"chosen suffixes":              {"service:web:p=a service:web:q=b/!", "service:web:p=b service:web:q=a", "= ="},
		"chosen numbers":               {"1=a 2=b/!", "1=b 2=a", "= ="},
		"a chosen ID is dropped":       {"a b p=c/!", "a c", "= p"},
		"a chosen ID remains":          {"p=a/! b", "p=a a", "= ="},
		"unknown identities":           {"a/? b/?!", "a b", "= ="},
		"an unknown failure's ID ends": {"a/? b/? c/?!", "b c", "3 3"},
	} {
		var before []FormerCheck
		var after []*check.Definition
		for _, d := range checksOf(c.after) {
			after = append(after, &d)
		}
		for _, d := range slices.Backward(checksOf(c.before)) {
			former := FormerCheck{ID: d.ID, Failed: strings.Contains(d.Notes, "!")}
			former.Remains = slices.ContainsFunc(after, func(next *check.Definition) bool { return next.ID == d.ID })
			if !strings.Contains(d.Notes, "?") {
				former.Identity = IdentityOf(&d)
			}
			before = append(before, former)
		}
		moves, got := Predecessors("web", before, after), []string{}
		for _, d := range after {
			from, moved := moves[d.ID]
			if !moved {
				from = "="
			}
			got = append(got, cmp.Or(from[strings.LastIndex(from, ":")+1:], "new"))
		}
		if got := strings.Join(got, " "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// Each field of a check's definition must either affect Identity.Subject or be listed here, so that
// a new field cannot be forgotten.
func TestIdentityCoversEveryField(t *testing.T) {
	ignored := strings.Fields("ID Notes ServiceID Status Token DeregisterCriticalServiceAfter OutputMaxSize")
	settings := strings.Fields("Name TTL Interval Timeout SuccessBeforePassing FailuresBeforeWarning FailuresBeforeCritical")
	values := []any{"x", true, 7, []string{"x"}, []int{204}, map[string][]string{"Host": {"x"}}}
	for field := range reflect.TypeFor[check.Definition]().Fields() {
		d := check.Definition{HTTP: "http://web/", Interval: time.Second}
		if field.Name == "TTL" {
			d = check.Definition{TTL: time.Second}
		}
		before := IdentityOf(&d)
		i := slices.IndexFunc(values, func(v any) bool { return reflect.TypeOf(v).ConvertibleTo(field.Type) })
		reflect.ValueOf(&d).Elem().FieldByIndex(field.Index).Set(reflect.ValueOf(values[i]).Convert(field.Type))
		after, isSetting := IdentityOf(&d), slices.Contains(settings, field.Name)
		isSubject := !isSetting && !slices.Contains(ignored, field.Name)
		if (after.Subject != before.Subject) != isSubject || (after.Name+after.Timing != before.Name+before.Timing) != isSetting {
			t.Errorf("%s changes the identity from %v to %v", field.Name, before, after)
		}
	}
}

func TestIdentityIsStable(t *testing.T) {
	want := Identity{"60455703341143d9", "12ae32cb1ec02d01", "9bfe7182a3bcf9aa"}
	for _, header := range []map[string][]string{nil, {}} {
		if got := IdentityOf(&check.Definition{HTTP: "http://web/", Header: header, Interval: time.Second}); got != want {
			t.Errorf("got %v, but data directories have %v", got, want)
		}
	}
}
