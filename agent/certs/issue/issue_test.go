package issue_test

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/certs/issue"
)

func authority(t *testing.T, options issue.AuthorityOptions) *issue.Authority {
	t.Helper()
	made, err := issue.NewAuthority(options)
	if err != nil {
		t.Fatal(err)
	}
	return made
}

func certificate(t *testing.T, pair issue.Pair) *x509.Certificate {
	t.Helper()
	both, err := tls.X509KeyPair(pair.Certificate, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	return both.Leaf
}

func TestCertificateNamesWhomItIsFor(t *testing.T) {
	ca := authority(t, issue.AuthorityOptions{})
	both := []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	for _, test := range []struct {
		request   issue.Request
		names     string
		addresses int
		usage     []x509.ExtKeyUsage
	}{
		{issue.Request{Role: issue.Server}, "server.dc1.consul localhost", 1, both},
		{issue.Request{Role: issue.Server, Datacenter: "east", Domain: "corp.example.", Node: "a"},
			"server.east.corp.example localhost a.server.east.corp.example", 1, both},
		{issue.Request{Role: issue.Client, DNSNames: []string{"*.lan"}, Addresses: []net.IP{net.IPv6loopback}},
			"client.dc1.consul localhost *.lan", 2, both},
		{issue.Request{Role: issue.CommandLine}, "cli.dc1.consul localhost", 0, both[1:]},
	} {
		pair, err := ca.Issue(test.request)
		if err != nil {
			t.Errorf("%+v: %v", test.request, err)
			continue
		}
		got := certificate(t, pair)
		if names := strings.Join(got.DNSNames, " "); names != test.names || got.Subject.CommonName != got.DNSNames[0] {
			t.Errorf("%+v: names %s, common name %s; want %s", test.request, names, got.Subject.CommonName, test.names)
		}
		if len(got.IPAddresses) != test.addresses || !slices.Equal(got.ExtKeyUsage, test.usage) {
			t.Errorf("%+v: addresses %v, usage %v", test.request, got.IPAddresses, got.ExtKeyUsage)
		}
	}
}

func TestWhatIsRefused(t *testing.T) {
	ca := authority(t, issue.AuthorityOptions{Constrained: true, Names: []string{"example.com"}})
	if _, err := ca.Issue(issue.Request{Role: issue.Server, DNSNames: []string{"www.example.com"}}); err != nil {
		t.Error(err)
	}
	leaf, err := ca.Issue(issue.Request{Role: issue.Client})
	if err != nil {
		t.Fatal(err)
	}
	for want, request := range map[string]issue.Request{
		"example.org":              {Role: issue.Server, DNSNames: []string{"example.org"}},
		`role "leader"`:            {Role: "leader"},
		"only server certificates": {Role: issue.Client, Node: "a"},
		"-1 days":                  {Role: issue.Client, Days: -1},
		`"a/b" may have letters`:   {Role: issue.Client, Datacenter: "a/b"},
		"empty label":              {Role: issue.Client, Domain: "a..b"},
		"the limit is 63":          {Role: issue.Client, DNSNames: []string{strings.Repeat("x", 64)}},
	} {
		if _, err := ca.Issue(request); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v; want %q", request, err, want)
		}
	}
	if _, err := issue.ReadAuthority(leaf); err == nil || !strings.Contains(err.Error(), "not a CA certificate") {
		t.Errorf("a client agent as an authority: %v", err)
	}
	if _, err := issue.ReadAuthority(issue.Pair{Certificate: ca.Certificate, Key: leaf.Key}); err == nil {
		t.Error("an authority with the key of another was accepted")
	}
}

func TestCertificateEndsWithItsAuthority(t *testing.T) {
	ca := authority(t, issue.AuthorityOptions{Days: 10})
	again, err := issue.ReadAuthority(ca.Pair)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := again.Issue(issue.Request{Role: issue.Server})
	if err != nil {
		t.Fatal(err)
	}
	end := certificate(t, pair).NotAfter
	if left := time.Until(end); !end.Equal(ca.End()) || left < 9*24*time.Hour || left > 10*24*time.Hour {
		t.Errorf("the certificate ends at %v, its authority at %v", end, ca.End())
	}
}
