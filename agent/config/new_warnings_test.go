package config

import (
	"slices"
	"testing"
)

func TestReloadReportsOnlyNewWarnings(t *testing.T) {
	for _, c := range []struct {
		name            string
		old, next, want []string
	}{
		{"added", []string{"a.hcl:1:1: x"}, []string{"a.hcl:1:1: x", "b.yaml is skipped"}, []string{"b.yaml is skipped"}},
		{"removed", []string{"a.hcl:1:1: x"}, nil, nil},
		{"moved", []string{"a.hcl:3:1: replaces the one at a.hcl:1:1"}, []string{"a.hcl:14:2: replaces the one at a.hcl:2:1"}, nil},
		{"repeated", []string{"a.hcl:1:1: x"}, []string{"a.hcl:1:1: x", "a.hcl:2:1: x"}, []string{"a.hcl:2:1: x"}},
		{"in another file", []string{"a.hcl:1:1: x"}, []string{"b.hcl:1:1: x"}, []string{"b.hcl:1:1: x"}},
	} {
		// Only the warnings of the running configuration are compared, not those from the agent's
		// start. A mistake that was corrected and then made again is therefore reported as new.
		started := &Config{Warnings: c.next}
		if got := Compare(started, &Config{Warnings: c.old}, &Config{Warnings: c.next}).Warnings; !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
