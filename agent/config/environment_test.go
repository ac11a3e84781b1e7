package config

import (
	"flag"
	"fmt"
	"net/netip"
	"strings"
	"testing"
)

func TestContainerVariables(t *testing.T) {
	h := testHost("10.0.0.1")
	h.interfaceAddress = func(name string) (netip.Addr, error) {
		if name == "eth1" {
			return netip.MustParseAddr("10.0.0.9"), nil
		}
		return interfaceAddress(name)
	}
	for _, c := range []struct{ variable, value, flags, want string }{
		{envLocalConfig, `{"acl": {"enabled": true}, "datacenter": "a"}`, "", "acl=true dc=a"},
		{envLocalConfig, `{"datacenter": "a"}`, "-datacenter=b", "dc=b"},
		{envLocalConfig, `{"acl": {"enable": true}}`, "", "CONSUL_LOCAL_CONFIG:1:10: invalid config key acl.enable"},
		{envBindInterface, "eth1", "", "bind=10.0.0.9"},
		{envBindInterface, "eth1", "-bind=10.0.0.1", "CONSUL_BIND_INTERFACE: ignored because flag -bind is set"},
		{envBindInterface, "absent0", "", `CONSUL_BIND_INTERFACE: cannot use the network interface "absent0"`},
		{envClientInterface, "eth1", "-client=0.0.0.0", "http=[10.0.0.9:8500 127.0.0.1:8500]"},
	} {
		t.Run(c.variable, func(t *testing.T) {
			t.Setenv(c.variable, c.value)
			set := flag.NewFlagSet("agent", flag.ContinueOnError)
			flags := RegisterFlags(set)
			if err := set.Parse(strings.Fields("-dev " + c.flags)); err != nil {
				t.Fatal(err)
			}
			cfg, err := load(flags.Sources(), h)
			got := fmt.Sprint(err)
			if err == nil {
				got = fmt.Sprintf("acl=%v dc=%s bind=%v http=%v %v", cfg.ACL.Enabled, cfg.Datacenter, cfg.BindAddr, cfg.HTTPAddrs, cfg.Warnings)
			}
			if !strings.Contains(got, c.want) {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}
