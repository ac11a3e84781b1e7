package fieldtest

import (
	"fmt"
	"strings"
	"testing"
)

type recorder struct {
	testing.TB
	errors string
}

func (r *recorder) Errorf(format string, args ...any) { r.errors += fmt.Sprintf(format+"\n", args...) }

func TestFailures(t *testing.T) {
	type inner struct{ C int }
	type row struct {
		A, B  bool
		Inner *inner
	}
	same := func(r row) row { return r }
	swap := func(r row) row { return row{r.B, r.A, r.Inner} }
	drop := func(r row) row {
		if r.Inner != nil {
			r.Inner.C = 0
		}
		return r
	}
	for name, c := range map[string]struct {
		run  func(testing.TB)
		want string
	}{
		"complete":         {func(t testing.TB) { RoundTrip(t, same) }, ""},
		"omitted":          {func(t testing.TB) { RoundTrip(t, drop, "Inner.C") }, ""},
		"lost":             {func(t testing.TB) { RoundTrip(t, drop) }, "loses fieldtest.row.Inner.C"},
		"lost one way":     {func(t testing.TB) { OneWay(t, drop) }, "loses fieldtest.row.Inner.C"},
		"exchanged":        {func(t testing.TB) { RoundTrip(t, swap) }, "loses fieldtest.row.A"},
		"stale omission":   {func(t testing.TB) { OneWay(t, same, "A") }, "is carried"},
		"unknown omission": {func(t testing.TB) { RoundTrip(t, same, "D") }, "does not exist"},
	} {
		r := &recorder{TB: t}
		c.run(r)
		if !strings.Contains(r.errors, c.want) || c.want == "" && r.errors != "" {
			t.Errorf("%s: got %q, want %q", name, r.errors, c.want)
		}
	}
}
