package config

import (
	"strings"
	"testing"
)

func TestEmptyTemplateForAnAdditionalAddress(t *testing.T) {
	for _, c := range []struct {
		key, others string
		starts      bool
	}{
		{"advertise_addr_ipv6", "", true},
		{"advertise_addr_ipv4", "", true},
		{"advertise_addr_wan_ipv4", "", true},
		{"advertise_addr_wan_ipv6", "", true},
		{"advertise_addr_wan", "ports { serf_wan = -1 }", true},
		{"advertise_addr_wan", "", false},
		{"advertise_addr", "", false},
		{"advertise_addr_ipv4", `bind_addr = "0.0.0.0"`, false}, // it would be the main address
		{"advertise_addr_ipv6", `bind_addr = "::"`, false},
		{"advertise_addr_ipv4", `bind_addr = "0.0.0.0" advertise_addr = "10.0.0.1"`, true},
		{"advertise_addr_ipv6", `bind_addr = "::" advertise_addr = "10.0.0.1"`, true},
	} {
		config, err := resolved(testHost(), server, c.key+` = "{{ none }}" `+c.others)
		switch {
		case c.starts && (err != nil || !strings.Contains(strings.Join(config.Warnings, "\n"), c.key+" is ignored: the template")):
			t.Errorf("%s with %q: want a warning, but the error is %v", c.key, c.others, err)
		case !c.starts && (err == nil || !strings.Contains(err.Error(), c.key+": the template")):
			t.Errorf("%s with %q: want an error about the template, got %v", c.key, c.others, err)
		}
	}
}

func TestWildcardInAListOfClientAddresses(t *testing.T) {
	for text, key := range map[string]string{
		`client_addr = "0.0.0.0 ::"`:                    "client_addr",
		`client_addr = "::1 0.0.0.0"`:                   "client_addr",
		`addresses { dns = ":: 127.0.0.1" }`:            "addresses.dns",
		`client_addr = "127.0.0.1 ::1"`:                 "",
		`client_addr = "0.0.0.0 0.0.0.0"`:               "",
		`addresses { http = "0.0.0.0 unix:///a.sock" }`: "",
	} {
		_, err := resolved(testHost(), server, text)
		switch {
		case key == "" && err != nil:
			t.Errorf("%s: %v", text, err)
		case key != "" && (err == nil || strings.Contains(err.Error(), "\n") || !strings.Contains(err.Error(), key+" cannot combine")):
			t.Errorf("%s: want one error about %s, got %v", text, key, err)
		}
	}
}
