package api

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

func TestWarningsAboutAddressFamilies(t *testing.T) {
	// instance returns an instance with an address of the kind "4", "6", "46" or "host". It has a
	// rule of its own with the given percentage, unless that is zero.
	n := 0
	instance := func(id, kind string, percent int, zone string) health.Entry {
		n++
		s := &catalog.Service{ID: id, Address: map[string]string{"4": "10.0.0.1", "46": "10.0.0.1", "6": "fd00::1", "host": "example.com"}[kind]}
		if kind == "46" {
			s.TaggedAddresses = map[string]catalog.ServiceAddress{"lan_ipv6": {Address: "fd00::1"}}
		}
		e := health.Entry{Node: new(catalog.Node), Service: s}
		if percent > 0 {
			e.Group, e.GroupShare = n, 100*percent
		}
		if zone != "" {
			s.Locality, e.MaxOverloadPercent = &catalog.Locality{Zone: zone}, 1000
		}
		return e
	}
	many := []health.Entry{instance("old", "4", 0, "")}
	for i := range 4 {
		many = append(many, instance(fmt.Sprint("new-", i), "46", 0, ""))
	}
	for name, c := range map[string]struct {
		entries []health.Entry
		want    []string
	}{
		"only IPv4":     {[]health.Entry{instance("a", "4", 5, ""), instance("b", "4", 0, "")}, nil},
		"all have both": {[]health.Entry{instance("a", "46", 5, ""), instance("b", "46", 0, "")}, nil},
		"a host name":   {[]health.Entry{instance("a", "46", 5, ""), instance("b", "host", 0, "")}, nil},
		"a canary":      {[]health.Entry{instance("canary", "46", 5, ""), instance("b", "4", 0, "")}, []string{`send "canary" all their calls instead of 5.0%. Give all`}},
		"many":          {many, []string{`send "new-0", "new-1", "new-2" and 1 more all their calls instead of 80.0%`}},
		"another zone":  {[]health.Entry{instance("near", "4", 0, "here"), instance("far", "46", 0, "there")}, []string{`send "far" all their calls, whatever their zone`}},
		"an IPv6 standby": {[]health.Entry{instance("a", "4", 100, ""), instance("b", "46", 0, "")},
			[]string{`IPv6-only DNS clients reach nothing until a standby such as "b"`}},
		"an IPv4 standby": {[]health.Entry{instance("a", "6", 100, ""), instance("b", "6", 0, ""), instance("c", "4", 0, "")},
			[]string{`IPv4-only DNS clients reach nothing until a standby such as "c"`}},
		"a standby of a host name": {[]health.Entry{instance("a", "host", 100, ""), instance("b", "46", 0, "")}, nil},
	} {
		d := health.Distribute(c.entries, health.Caller{Zone: "here"})
		if got := append(dualStackWarnings(d), standbyWarnings(d)...); !slices.EqualFunc(got, c.want, strings.Contains) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestBalancersDialTheMainAddress(t *testing.T) {
	e := &health.Entry{Node: &catalog.Node{Address: "10.0.0.1"}, Service: &catalog.Service{
		Port: 80, TaggedAddresses: map[string]catalog.ServiceAddress{"lan_ipv6": {Address: "fd00::1"}},
	}}
	if address, _ := dialAddress(e, "", false); address != "10.0.0.1" {
		t.Errorf("the address is %s, want the node's", address)
	}
}
