package doctor

import "testing"

func TestMissingNamesExcludeOnlyReverseLookups(t *testing.T) {
	for name, reported := range map[string]bool{
		"web.service.consul.":           true,
		"web.service.consul.home.arpa.": true,
		"web.service.not-ip6.arpa.":     true,
		"8.0.0.10.in-addr.arpa.":        false,
		"8.0.0.10.In-Addr.ARPA.":        false, // some resolvers randomize the letter case
		"d.f.ip6.arpa.":                 false,
		"in-addr.arpa.":                 false,
	} {
		in := new(Incidents)
		in.DNSFailed(name, false)
		if got := len(in.latest[kindDNSMissing.code]) > 0; got != reported {
			t.Errorf("%s: reported is %t, want %t", name, got, reported)
		}
	}
}
