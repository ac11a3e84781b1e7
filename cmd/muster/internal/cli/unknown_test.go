package cli

import (
	"strings"
	"testing"
)

func TestEditDistance(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want int
	}{
		{"", "", 0}, {"a", "", 1}, {"", "ab", 2}, {"kv", "kv", 0}, {"member", "members", 1}, {"gte", "get", 1},
		{"reload", "relod", 1}, {"info", "join", 4}, {strings.Repeat("x", 1000), "", maxComparedName},
	} {
		if got := editDistance(c.a, c.b); got != c.want {
			t.Errorf("from %.40q to %q it is %d, want %d", c.a, c.b, got, c.want)
		}
	}
}
