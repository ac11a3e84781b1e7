package migratecmd

import (
	"strings"
	"testing"
)

func TestAccessorInUpperCase(t *testing.T) {
	t.Parallel()
	const accessor = "87d47874-6515-2f46-c669-8077db4518c5"
	target := startAgent(t, "new", withACLs, encrypted)
	p := newPair(t, replay(t, recordings(t, "management"), accessor, strings.ToUpper(accessor)), target.HTTP)
	p.expect("", 0, "create token "+accessor)
	call(t, target, "GET acl/token/"+accessor, 200, secretPrefix+"002")
	p.expect("", 0, unchanged)
}

func TestBindingRuleThatCannotBeEvaluated(t *testing.T) {
	t.Parallel()
	for name, selector := range map[string]string{"unmapped claim": "value.team == a", "unknown field": "team == a"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const broken, sound = "00000000-0000-4000-8000-00000000000a", "00000000-0000-4000-8000-00000000000b"
			rule := func(id, selector string) string {
				return `{"ID": "` + id + `", "AuthMethod": "k8s", "BindType": "service", "BindName": "web", "Selector": "` + selector + `"}`
			}
			recorded := recordings(t, "management")
			rules := recorded[routeRules]
			rules.Body = []byte("[" + rule(broken, selector) + "," + rule(sound, "serviceaccount.name == a") + "]")
			recorded[routeRules] = rules
			target := startAgent(t, "new", withACLs, encrypted)
			newPair(t, replay(t, recorded), target.HTTP).expect("", 0, "skip binding-rule "+broken, "cannot be evaluated")
			call(t, target, "GET acl/binding-rules", 200, sound, "!"+broken)
		})
	}
}
