package config

import (
	"fmt"
	"testing"
)

// yielding loads a configuration on a host where every template returns the given addresses.
func yielding(t *testing.T, text, addresses string) *Config {
	t.Helper()
	h := testHost()
	h.expand = func(string) (string, error) { return addresses, nil }
	c, err := resolved(h, server, text)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return c
}

func TestEveryAddressTemplateIsCompared(t *testing.T) {
	for _, key := range []string{
		"bind_addr", "advertise_addr", "advertise_addr_ipv4", "advertise_addr_wan", "advertise_addr_wan_ipv4", "serf_lan", "serf_wan", "client_addr",
		"addresses.dns", "addresses.http", "addresses.https", "addresses.etcd", "addresses.zookeeper", "addresses.xds", "retry_join", "retry_join_wan",
	} {
		value := `"{{ x }}"`
		if table.paths[key].key.Type == Strings {
			value = "[" + value + "]"
		}
		text := hclFlag(key, value)[len("-hcl="):]
		started, next := yielding(t, text, "10.0.0.1"), yielding(t, text, "10.0.0.2")
		want := fmt.Sprintf("{[] [%s: its template now returns 10.0.0.2 instead of 10.0.0.1] []}", key)
		// A reload does not apply the new addresses, so the next reload must report them again.
		for _, running := range []*Config{started, next} {
			if got := fmt.Sprint(Compare(started, running, next)); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	}
}

func TestTemplateChanges(t *testing.T) {
	const client, recursors = `client_addr = "{{ x }}"`, `recursors = ["{{ x }}"]`
	for _, c := range []struct{ name, old, was, next, is, want string }{
		{"a new interface", client, "127.0.0.1", client, "127.0.0.1 172.17.0.1", "[] [client_addr: its template now also returns 172.17.0.1]"},
		{"a removed interface", client, "127.0.0.1 172.17.0.1", client, "127.0.0.1", "[] [client_addr: its template no longer returns 172.17.0.1]"},
		{"another order", client, "10.0.0.1 10.0.0.2", client, "10.0.0.2 10.0.0.1 10.0.0.2", "[] []"},
		{"an edited template", client, "10.0.0.1", `client_addr = "{{ y }}"`, "10.0.0.2", `[] [client_addr: from "{{ x }}" to "{{ y }}"]`},
		{"a reloadable key", recursors, "10.0.0.1", recursors, "10.0.0.2", "[recursors: its template now returns 10.0.0.2 instead of 10.0.0.1] []"},
		{"a key without effect", `primary_gateways = ["{{ x }}"]`, "10.0.0.1", `primary_gateways = ["{{ x }}"]`, "10.0.0.2", "[] []"},
	} {
		started := yielding(t, c.old, c.was)
		report := Compare(started, started, yielding(t, c.next, c.is))
		if got := fmt.Sprint(report.Applied, report.Restart); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
	if !yielding(t, client, "10.0.0.1").HasTemplates() || yielding(t, `client_addr = "10.0.0.1"`, "").HasTemplates() {
		t.Error("HasTemplates does not tell a template from an address")
	}
}
