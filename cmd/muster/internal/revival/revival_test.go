package revival

import (
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/session"
)

func TestReport(t *testing.T) {
	drain, lock := &health.Drain{Target: health.DrainTarget{Node: "app"}, Reason: "a\nb"}, &kv.Entry{Key: "leader", Session: "s"}
	holder := &session.Session{ID: "s", Node: "db"}
	for name, c := range map[string]struct {
		rows []any
		want string
	}{
		"a session without a lock": {[]any{holder, &kv.Entry{Key: "free"}}, ""},
		"a lock that expires":      {[]any{lock, &session.Session{ID: "s", TTL: "15s"}}, ""},
		"a lock":                   {[]any{lock, holder}, `session s on node "db" holds "leader"` + "\n"},
		"two locks":                {[]any{holder, lock, &kv.Entry{Key: "other", Session: "s"}}, `holds "leader" and 1 more`},
		"a drain":                  {[]any{drain}, `node "app", reason "a\nb"`},
		"many drains":              {slices.Repeat([]any{drain}, maxListed+7), "and 7 more"},
	} {
		var r Report
		for _, row := range c.rows {
			r.add(row)
		}
		var out strings.Builder
		if r.Print(&out); !strings.Contains(out.String(), c.want) || c.want == "" && out.Len() > 0 {
			t.Errorf("%s: got %q, want %q", name, &out, c.want)
		}
	}
}
