package mvcc

import (
	"slices"
	"testing"
)

// TestRewrite changes rows in two versions of a map that share most of their nodes.
func TestRewrite(t *testing.T) {
	first := New[string]().Txn(nil)
	for _, key := range []string{"a", "app", "app/a", "app/ab", "apple", "b"} {
		first.Set(key, "old "+key)
	}
	one := first.Commit()
	second := one.Txn(nil)
	second.Set("b", "new b")
	two := second.Commit()
	rows := func(m Map[string]) (out []string) {
		for key, row := range m.Prefix("", nil) {
			if row == "purged" {
				out = append(out, key)
			}
		}
		return out
	}
	for _, test := range []struct {
		key   string
		below bool
		want  []string
	}{
		{"app/a", false, []string{"app/a"}},
		{"app/a", true, []string{"app/a", "app/ab"}},
		{"ap", true, []string{"app", "app/a", "app/ab", "apple"}},
		{"ap", false, nil},
		{"app/abc", true, nil},
		{"", true, []string{"a", "app", "app/a", "app/ab", "apple", "b"}},
		{"nothing", false, nil},
	} {
		r := NewRewrite(test.key, test.below, func(string) string { return "purged" })
		for _, m := range []Map[string]{one, two} {
			now := r.Map(m)
			if got := rows(now); !slices.Equal(got, test.want) || now.Len() != m.Len() || rows(m) != nil {
				t.Errorf("%q, %v: changed %q, want %q", test.key, test.below, got, test.want)
			}
		}
		if a, b := r.Map(one).tree.root.below("app"), r.Map(two).tree.root.below("app"); a != b {
			t.Errorf("%q, %v: the versions share their rows no more", test.key, test.below)
		}
	}
}
