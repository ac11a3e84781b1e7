package acl_test

import (
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestParse(t *testing.T) {
	for _, c := range []struct{ name, text, want string }{
		{"nothing", " \n", ""},
		{"a comment", "# later\n/* much later */", ""},
		{"a name and a prefix", `key "a" { policy = "write" } key_prefix "" { policy = "list" }`, `key "a" { policy = "write" } key_prefix "" { policy = "list" }`},
		{"a whole resource", `acl = "read" operator = "write" keyring = "deny"`, `acl = "read" operator = "write" keyring = "deny"`},
		{"all that have names", `agent "a" { policy = "read" } node "n" { policy = "read" } event "e" { policy = "read" } query "q" { policy = "read" } session "s" { policy = "read" }`,
			`agent "a" { policy = "read" } node "n" { policy = "read" } event "e" { policy = "read" } query "q" { policy = "read" } session "s" { policy = "read" }`},
		{"names in an object", `key { "a" { policy = "read" } "b" = { policy = "deny" } }`, `key "a" { policy = "read" } key "b" { policy = "deny" }`},
		{"intentions", `service "web" { policy = "write", intentions = "read" }`, `service "web" { policy = "write" }`},
		{"sentinel", "key \"a\" { policy = \"write\" sentinel { code = <<EOF\nmain = rule { true }\nEOF\n enforcementlevel = \"soft\" } }", `key "a" { policy = "write" }`},
		{"unknown resources", `namespace "x" { key "a" { policy = "write" } } acl_prefix "" { policy = "write" } answer = 42 list = [1, "a"]`, ""},
		{"capitals", `Key_Prefix "A" { Policy = "Deny" } OPERATOR = "READ"`, `key_prefix "A" { policy = "deny" } operator = "read"`},
		{"empty fields", `operator = "" service "a" { policy = "read" intentions = "" }`, `service "a" { policy = "read" }`},
		{"a byte-order mark", "\ufeff{\"acl\": \"read\"}\r\n", `acl = "read"`},
		{"comments that end with CR", "# a\racl = \"deny\" // b\rmesh = \"deny\"", `acl = "deny" mesh = "deny"`},
		{"escapes", `key "a\"b\u00e9${c}" { policy = "read" }`, `key "a\"bé\x24{c}" { policy = "read" }`},
		{"JSON", `{"key": {"a": {"policy": "read"}, "b": {"policy": "deny"}}, "operator": "read", "other": [1, null]}`,
			`key "a" { policy = "read" } key "b" { policy = "deny" } operator = "read"`},
		{"JSON with lists", `{"key_prefix": [{"a": [{"policy": "read"}]}, {"b": {"policy": "deny"}}]}`, `key_prefix "a" { policy = "read" } key_prefix "b" { policy = "deny" }`},
		{"a name twice in JSON", `{"key": {"a": {"policy": "read"}}, "key": {"a": {"policy": "deny"}}}`, `key "a" { policy = "read" } key "a" { policy = "deny" }`},
	} {
		rules, err := acl.Parse(c.text)
		if got := strings.ReplaceAll(acl.Format(rules), "\n", " "); err != nil || got != c.want {
			t.Errorf("%s: %s, %v, want %s", c.name, got, err, c.want)
		}
	}
}

func TestParseRefuses(t *testing.T) {
	for _, c := range []struct{ name, text, want string }{
		{"an open block", "key { ", "Failed to parse ACL rules: At 1:7: HCL: expected a key, not the end of the input"},
		{"a key without a value", "operator = \"read\"\nkey \"a\"", "Failed to parse ACL rules: At 2:8: HCL: expected { after a block label, not the end of the input"},
		{"a key without a value before a brace", `key "a" { policy }`, `At 1:18: HCL: expected = or { after the key "policy", not "}"`},
		{"a closed block", "}", `At 1:1: HCL: expected a key, not "}"`},
		{"a text without an end", `key "a`, "Failed to parse ACL rules: At 1:"},
		{"a list without an end", `key = [{}`, "At 1:10: HCL: expected a comma or ]"},
		{"broken JSON", `{"key": }`, "Failed to parse ACL rules: At 1:9: JSON: missing value after object name"},
		{"unfinished JSON", `{"key": {`, "Failed to parse ACL rules: At 1:10: the input ends in the middle of a value"},
		{"something behind JSON", `{} {}`, "At 1:4: unexpected text"},
		{"bytes that are no text", "key \"\xff\" {}", "the text is not UTF-8"},
		{"deep nesting", strings.Repeat("a {", 100), "nested more than 64 levels deep"},
		{"deep nesting in JSON", `{"a":` + strings.Repeat("[", 100), "nested more than 64 levels deep"},
		{"many labels", strings.Repeat("a ", 100), "nested more than 64 levels deep"},
		{"a long text", strings.Repeat(" ", acl.MaxRulesSize+1), "524289 bytes exceed the limit of 524288"},
		{"an unknown access", `key_prefix "" { policy = "maybe" }`, `Invalid key_prefix policy: expected read, list, write or deny, found "maybe" (line 1:17)`},
		{"list for a service", `service "a" { policy = "list" }`, `Invalid service policy: expected read, write or deny, found "list"`},
		{"an access that is no text", `operator = 1`, "Invalid operator policy: expected read, write or deny, found a number"},
		{"an access in a list", `key "a" { policy = ["read"] }`, "Invalid key policy: expected read, list, write or deny, found a list"},
		{"an unknown access to intentions", `service "a" { policy = "read" intentions = "all" }`, `Invalid service intentions: expected read, write or deny, found "all"`},
		{"a rule without access", `node "a" { }`, `Invalid node policy: "a" has no policy attribute`},
		{"an empty access in a rule", `key "a" { policy = "" }`, `found ""`},
		{"an error under capitals", `Key "a" { policy = "denny" }`, `found "denny"`},
		{"a scalar among blocks", `key = [{ a { policy = "read" } }, "b"]`, "expected a name and a block"},
		{"a rule with two", `node "a" { policy = "read" policy = "deny" }`, `Invalid node policy: "a" has more than one`},
		{"a rule without a name", `key { policy = "read" }`, `Invalid key policy: "policy" has no block: expected a name and a block, as in key "name" { policy = "read" }`},
		{"a resource with names as a whole", `key = "read"`, "Invalid key policy: expected a name and a block"},
	} {
		rules, err := acl.Parse(c.text)
		if err == nil || !strings.Contains(err.Error(), c.want) || mvcc.CodeOf(err) != mvcc.Invalid || len(rules) > 0 {
			t.Errorf("%s: %v, %v, want an error with %q", c.name, rules, err, c.want)
		}
	}
}

// FuzzParse checks that no input causes a panic, and that parsed rules are unchanged after being
// formatted and parsed again.
func FuzzParse(f *testing.F) {
	for _, text := range []string{
		`key "a" { policy = "write" } key_prefix "" { policy = "list" } operator = "read"`,
		`{"service": {"web": {"policy": "write", "intentions": "read"}}}`,
		`key { "${a" { policy = "read" } }`, "key \"a\" { x = <<EOF\nb\nEOF\n policy = \"deny\" }", `a = [1, {b = "\x41"}]`,
	} {
		f.Add(text)
	}
	f.Add(`TemplatedPolicy "builtin/service" { Name = "web" }`)
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := acl.ParseTemplated(text); err != nil && mvcc.CodeOf(err) != mvcc.Invalid {
			t.Errorf("%v has no code", err)
		}
		rules, err := acl.Parse(text)
		if err != nil {
			if mvcc.CodeOf(err) != mvcc.Invalid {
				t.Errorf("%v has no code", err)
			}
			return
		}
		again, err := acl.Parse(acl.Format(rules))
		if err != nil && len(acl.Format(rules)) <= acl.MaxRulesSize || err == nil && !slices.Equal(again, rules) {
			t.Errorf("%v is read again as %v, %v", rules, again, err)
		}
	})
}

func TestParseTemplated(t *testing.T) {
	for _, c := range []struct {
		text string
		want []acl.TemplatedPolicy
		err  string
	}{
		{"", nil, ""},
		{`TemplatedPolicy "builtin/service" { Name = "web" } TemplatedPolicy "builtin/dns" {}`, []acl.TemplatedPolicy{{Template: "builtin/service", Name: "web"}, {Template: "builtin/dns"}}, ""},
		{`{"TemplatedPolicy": {"builtin/node": {"name": "n1"}}}`, []acl.TemplatedPolicy{{Template: "builtin/node", Name: "n1"}}, ""},
		{`TemplatedPolicy "a" { Size = "9" }`, nil, `the only variable is Name, a string, found "Size" (line 1:23)`},
		{`TemplatedPolicy "a" { Name = 9 }`, nil, `found "Name"`},
		{`service "a" {}`, nil, `found "service" (line 1:1)`},
		{`TemplatedPolicy "a" {`, nil, "expected a key"},
	} {
		got, err := acl.ParseTemplated(c.text)
		if !equalTemplated(got, c.want) || (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
			t.Errorf("%s: got %+v, %v", c.text, got, err)
		}
	}
}

func equalTemplated(a, b []acl.TemplatedPolicy) bool {
	return slices.EqualFunc(a, b, func(x, y acl.TemplatedPolicy) bool { return x.Template == y.Template && x.Name == y.Name })
}

func TestWarnings(t *testing.T) {
	lines := []string{`# comment`, `keys "a" { policy = "deny" }`, `operator = ""`, `service "a" { policy = "read"`, `intentions = "deny"`, `key "b" { policy = "deny" } }`,
		`key "c/*" { policy = "deny" }`, `key "*/d" { policy = "deny" }`}
	want := []string{
		`"keys" (line 2:1) is ignored: it is not a known resource type`,
		`"operator" (line 3:1) is ignored: its value is empty`,
		`"key" (line 6:1) is ignored: only "policy" is supported inside a rule`,
		`"c/*" (line 7:5) has no effect on other names, because rules have no wildcards: use key_prefix without the *`,
	}
	for _, ending := range []string{"\n", "\r\n", "\r"} {
		text := strings.Join(lines, ending)
		if got := acl.Warnings(text); !slices.Equal(got, want) {
			t.Errorf("%q: got %q", ending, got)
		}
	}
	if got := acl.Warnings(strings.Repeat("a = [1, 2] ", 25)); len(got) != 11 || !strings.HasPrefix(got[10], "15 more") {
		t.Errorf("got %q", got)
	}
}

// Released versions accepted all of these policies, so their tokens must keep working.
func TestStoredPoliciesLoad(t *testing.T) {
	const read, deny = `key "a" { policy = "read" }`, `key "a" { policy = "deny" }`
	for text, want := range map[string]string{
		read + ` Key "b" { policy = "maybe" } Node = "read" Operator = 1`: read,
		`Key "b" {} Key "a" { policy = "deny" }`:                          deny,
		`key "a" { policy = "read" Policy = "deny" }`:                     deny,
		`key "a" { Policy = "write" policy = "read" POLICY = 1 }`:         read,
		"# one\rtwo's\n" + read:                                           read,
		"key \"a\rb\" { policy = \"read\" }":                              `key "a\rb" { policy = "read" }`,
		read + " x = 99999999999999999999":                                read,
		`{"key": {"a": {"policy": "read"}}, "x": "\ud800"}`:               read,
	} {
		x := acl.NewTable().Txn(nil, 1)
		x.Load(nil, &acl.Policy{ID: uuid(1), Name: "p", Rules: text})
		x.Load(nil, &acl.Token{Accessor: uuid(2), Secret: "s", Grants: acl.Grants{Policies: []acl.Link{{ID: uuid(1)}}}})
		caller, err := x.Commit().Authorizer("s", 0, acl.Scope{})
		if err != nil {
			t.Errorf("%q: %v", text, err)
		} else if got := caller.Granted().Grants[0].Rules; got != want || len(acl.Warnings(text)) == 0 {
			t.Errorf("%q: rules %s, warnings %q", text, got, acl.Warnings(text))
		}
	}
}

// TestParseWorstCases limits the memory that parsing the most expensive policies needs. It measures
// total allocation, which is an upper bound for the memory in use at any time.
func TestParseWorstCases(t *testing.T) {
	for _, c := range []struct{ start, unit, end string }{
		{"", "a=1,", ""},
		{"", strings.Repeat("a ", 60) + "{}", ""},
		{"key=[", "{},", "]"},
		{`{"key":[`, "{},", "{}]}"},
		{"key{", `a{policy="read"}`, "}"},
		{"a=<<", "x", "\n"},
	} {
		text := c.start + strings.Repeat(c.unit, (acl.MaxRulesSize-16)/len(c.unit)) + c.end
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, _ = acl.Parse(text)
		runtime.ReadMemStats(&after)
		size := after.TotalAlloc - before.TotalAlloc
		t.Logf("%.20q: %d KiB", text, size>>10)
		if size > 16<<20 {
			t.Errorf("%.20q allocates more than 16 MiB", text)
		}
	}
}

func TestNullIsAnAbsentRule(t *testing.T) {
	const text = `{"acl": null, "service": {"a": {"policy": "read", "intentions": null}}, "key_prefix": null, "namespace": null, "operator": "read"}`
	if rules, err := acl.Parse(text); len(rules) != 2 || err != nil || acl.Warnings(text) != nil {
		t.Errorf("got %v, %v and the warnings %q", rules, err, acl.Warnings(text))
	}
	// A named rule without an access level must be rejected, because its author may have meant to
	// deny access.
	for _, text := range []string{`{"key": {"a": null}}`, `{"key": {"a": {"policy": null}}}`, `{"key": [null]}`} {
		if _, err := acl.Parse(text); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}
