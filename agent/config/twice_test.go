package config

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// A key that one source sets twice has a defined value, and causes a warning that names both
// positions.
func TestGivenTwice(t *testing.T) {
	const last, both = ": only the last value is used", ": the lists are concatenated"
	tests := []struct {
		what, text string // in text, "|" is a line break; text that begins with a brace is JSON
		path       string // the key whose resulting value is checked
		want       any
		warning    string // the expected warning, after the name of the source
	}{
		{"text", `domain = "a."|domain = "b."`, "domain", "b.", `2:1: domain is given twice, first at @1:1` + last},
		{"text in JSON", `{"domain": "a.",| "domain": "b."}`, "domain", "b.", `2:2: domain is given twice, first at @1:2` + last},
		{"number in a block", `ports {| http = 1| dns = 53| http = 2 }`, "ports.http", 2, `4:2: ports.http is given twice, first at @2:2` + last},
		{"duration deep in JSON", `{"dns_config": {"soa": {"min_ttl": 1,|"min_ttl": 2}}}`, "dns_config.soa.min_ttl", 2, `2:1: dns_config.soa.min_ttl is given twice, first at @1:25` + last},
		{"other letters", `{"server": true,|"Server": false}`, "server", false, `2:1: Server is given twice, first at @1:2` + last},
		{"three times", `log_json = true|log_json = true|log_json = false`, "log_json", false, `3:1: log_json is given 3 times, first at @1:1` + last},
		{"first one of another type", `{"domain": 7,|"domain": "b."}`, "domain", "b.", `2:1: domain is given twice, first at @1:2` + last},
		{"null at last", `{"domain": "a.",|"domain": null}`, "domain", "consul.", `2:1: domain is given twice, first at @1:2` + last},
		{"list", `retry_join = ["a"]|retry_join = ["b", "c"]`, "retry_join", []string{"a", "b", "c"}, `2:1: retry_join is given twice, first at @1:1` + both},
		{"list in JSON", `{"retry_join": ["a"],|"retry_join": ["b"]}`, "retry_join", []string{"b"}, `2:1: retry_join is given twice, first at @1:2` + last},
		{"entry of a map", `node_meta { a = "1"|a = "2", A = "3" }`, "node_meta", map[string]string{"a": "2", "A": "3"}, `2:1: node_meta.a is given twice, first at @1:13` + last},
		{"object in JSON", `{"node_meta": {"a": "1"},|"node_meta": {"b": "2"}}`, "node_meta", map[string]string{"b": "2"}, `2:1: node_meta is given twice, first at @1:2` + last},
	}
	for _, test := range tests {
		t.Run(test.what, func(t *testing.T) {
			c, err := load(Sources{Dev: true, HCL: []string{strings.ReplaceAll(test.text, "|", "\n")}}, testHost())
			if err != nil {
				t.Fatal(err)
			}
			if got := c.settings[test.path].value; !reflect.DeepEqual(got, test.want) {
				t.Errorf("%s is %v, want %v", test.path, got, test.want)
			}
			const source = "-hcl fragment 1:"
			if want := source + strings.ReplaceAll(test.warning, "@", source); !slices.Contains(c.Warnings, want) {
				t.Errorf("got  %q\nwant %s", c.Warnings, want)
			}
		})
	}
}

func TestGivenTwiceInDefinitions(t *testing.T) {
	tests := []struct {
		what, format, text string
		want               string // the resulting services
		warnings           []string
	}{
		{"tags and port", "hcl", "service {\n name = \"a\"\n tags = [\"x\"]\n port = 1\n tags = [\"y\"]\n port = 2\n}", "a [x y] 2",
			[]string{"f.hcl:5:2: service.tags is given twice, first at f.hcl:3:2: the lists are concatenated", "f.hcl:6:2: service.port is given twice, first at f.hcl:4:2: only the last value is used"}},
		{"both spellings", "json", "{\"service\": {\"name\": \"a\", \"check\": {\"ttl\": \"1s\", \"tls_skip_verify\": true,\n\"TLSSkipVerify\": false}}}", "a [] 0, check false map[]",
			[]string{"f.json:2:1: service.check.TLSSkipVerify is given twice, first at f.json:1:50: only the last value is used"}},
		{"header", "hcl", "service { name = \"a\", check { http = \"http://x\", interval = \"1s\", header { H = [\"1\"]\nH = [\"2\"] } } }", "a [] 0, check false map[H:[1 2]]",
			[]string{"f.hcl:2:1: service.check.header.H is given twice, first at f.hcl:1:76: the lists are concatenated"}},
		{"service in JSON", "json", "{\"service\": {\"name\": \"a\", \"tags\": [\"x\"]},\n\"service\": {\"name\": \"b\"}}", "b [] 0",
			[]string{"f.json:2:1: service is given twice, first at f.json:1:2: only the last value is used; to define several, use services"}},
		{"list of services in JSON", "json", "{\"services\": [{\"name\": \"a\"}],\n\"services\": [{\"name\": \"b\", \"tags\": [\"x\"]}]}", "a [] 0, b [x] 0",
			[]string{"f.json:2:1: services is given twice, first at f.json:1:2: the lists are concatenated"}},
		{"blocks of services", "hcl", "services { name = \"a\" }\nservices { name = \"b\" }", "a [] 0, b [] 0", nil},
		{"service blocks", "hcl", "service { name = \"a\" }\nservices { name = \"b\" }\nservice { name = \"c\" }", "b [] 0, a [] 0, c [] 0", nil},
		{"check blocks", "hcl", "service { name = \"a\"\ncheck { ttl = \"1s\" }\ncheck { ttl = \"1s\", tls_skip_verify = true } }", "a [] 0, check false map[], check true map[]", nil},
		{"method and service of a check", "hcl", "service { name = \"a\", check { http = \"http://x\", interval = \"1s\"\nmethod = \"get\"\nservice_id = \"b\" } }", "a [] 0, check false map[]",
			[]string{`f.hcl:3:14: check "service:a": check.service_id = "b" has no effect, because the check is inside the service "a"`,
				`f.hcl:2:10: check "service:a": check.method = "get" is not in upper case, so the check will fail with most servers: use "GET"`}},
		{"what is passed on unread", "hcl", "service { name = \"a\", proxy { mode = \"x\"\nmode = \"y\"\nupstreams { a = 1 }\nupstreams { a = 2 } } }", "a [] 0",
			[]string{"f.hcl:2:1: service.proxy.mode is given twice, first at f.hcl:1:31: only the last value is used",
				"f.hcl:1:29: service.proxy has no effect: the service mesh is not supported; the value is only stored"}},
	}
	for _, test := range tests {
		t.Run(test.what, func(t *testing.T) {
			dir := folder(t, map[string]string{"f." + test.format: test.text})
			t.Chdir(dir)
			services, warnings, err := parseServices("f." + test.format)
			if err != nil {
				t.Fatal(err)
			}
			if !slices.Equal(warnings, test.warnings) {
				t.Errorf("got  %q\nwant %q", warnings, test.warnings)
			}
			var all []string
			for _, s := range services {
				all = append(all, fmt.Sprintf("%s %v %d", s.Service.Name, s.Service.Tags, s.Service.Port))
				for _, c := range s.Checks {
					all = append(all, fmt.Sprintf("check %v %v", c.TLSSkipVerify, c.Header))
				}
			}
			if got := strings.Join(all, ", "); got != test.want {
				t.Errorf("got %s, want %s", got, test.want)
			}
		})
	}
}

func TestRepeatedBlocksOfAnAgent(t *testing.T) {
	c := loadDev(t, `
		service { name = "web", id = "web-1" }
		check { id = "disk", ttl = "1m" }
		service { name = "web", id = "web-2" }
		check { id = "alive", service_id = "web-2", ttl = "1m" }`)
	if len(c.Services) != 2 || len(c.Checks) != 2 || c.Services[1].Service.ID != "web-2" || c.Checks[1].ServiceID != "web-2" {
		t.Errorf("got %+v and %+v", c.Services, c.Checks)
	}
}
