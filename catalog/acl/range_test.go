package acl

import (
	"math/rand/v2"
	"strings"
	"testing"
)

func TestDecideRangeMatchesEveryName(t *testing.T) {
	// These names include every boundary of the rules and ranges below.
	names := []string{""}
	for i := 0; len(names[i]) < 3; i++ {
		for _, c := range []string{"\x00", "\x01", "a", "b", "c", "\xff"} {
			names = append(names, names[i]+c)
		}
	}
	random := rand.New(rand.NewPCG(1, 2))
	pick := func() (name string) {
		for range random.IntN(3) {
			name += []string{"\x00", "a", "b", "\xff"}[random.IntN(4)]
		}
		return name
	}
	for range 10_000 {
		rules := make([]Rule, random.IntN(6))
		for i := range rules {
			rules[i] = Rule{EtcdKey, pick(), random.IntN(3) > 0, []Access{Read, Write, Write, Deny}[random.IntN(4)]}
		}
		p := Compile([]Grant{{Rules: rules}}, random.IntN(2) == 0)
		start, end, want := pick(), pick(), true
		for _, name := range names {
			if name == start || name > start && (end == "" || name < end) {
				want = want && p.Decide(EtcdKey, name, Write).Allowed
			}
		}
		if got := p.DecideRange(EtcdKey, start, end, Write).Allowed; got != want {
			t.Fatalf("[%q, %q) with %v: allowed = %t, want %t", start, end, rules, got, want)
		}
	}
}

func TestStoredPolicyWithInvalidStoreRules(t *testing.T) {
	for _, text := range []string{`znode = "read"`, `etcd_key_prefix "" { policy = "list" }`, `znode_prefix "/" {}`, `etcd_key { a = 1 }`} {
		text += "\n" + `key "a" { policy = "read" }`
		if _, err := Parse(text); err == nil {
			t.Errorf("%s: accepted as a new policy", text)
		}
		if p := parseStored(text); p.err != nil || len(p.rules) != 1 || len(p.warnings) == 0 {
			t.Errorf("%s: rules %v, warnings %v, error %v", text, p.rules, p.warnings, p.err)
		}
	}
}

func TestBuiltinPoliciesOmitStoreRules(t *testing.T) {
	for _, p := range BuiltinPolicies() {
		if strings.Contains(p.Rules, "znode") || strings.Contains(p.Rules, "etcd") {
			t.Errorf("the text of %s differs from earlier releases:\n%s", p.Name, p.Rules)
		}
	}
}
