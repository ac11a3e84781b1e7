package dnsserver

import (
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

var keywords = []string{"service", "node", "query", "addr", "connect", "ingress", "virtual", "weighted"}

func TestWeightedNameOfServiceNamedLikeKeyword(t *testing.T) {
	for _, service := range keywords {
		node := &catalog.Node{Name: "n1", Address: "10.0.0.1"}
		s := newServer(t, lookupIn([]health.Entry{instance(node, catalog.Service{Name: service, Tags: []string{"v2"}})}))
		// If the service is named like one of these three keywords, the name is read as a lookup in
		// a datacenter that is called "weighted".
		isAmbiguous := service == "service" || service == "node" || service == "query"
		for form, resolves := range map[string]bool{
			"NAME.weighted":           true,
			"NAME.weighted.dc1":       true,
			"NAME.weighted.dc1.dc":    true,
			"_NAME._tcp.weighted":     true,
			"_NAME._v2.weighted":      true,
			"v2.NAME.weighted.dc1":    true,
			"v2.NAME.weighted.dc1.dc": true,
			"v2.NAME.weighted":        !isAmbiguous,
			"v3.NAME.weighted.dc1":    false,
		} {
			name := strings.Replace(form, "NAME", service, 1) + ".consul"
			for _, qtype := range []string{"A", "SRV"} {
				reply := s.Answer(t.Context(), question(name, qtype), TCP)
				if (len(reply.Answer) == 1) != resolves || (reply.Rcode == dns.RcodeNameError) == resolves {
					t.Errorf("%s %s: got %s and %v", name, qtype, dns.RcodeToString[reply.Rcode], reply.Answer)
				}
				x, err := s.Explain(t.Context(), func(own Lookup) Lookup { return own }, name, qtype)
				if resolves && (err != nil || x.Service != service || x.Text != "") {
					t.Errorf("%s %s: got the explanation %+v, %v", name, qtype, x, err)
				}
			}
		}
	}
}

// Every name of up to five labels that could have records in release 0.13 has the same meaning now.
func TestReleasedNamesKeepTheirMeaning(t *testing.T) {
	labels := append([]string{"w", "dc", "_tcp", "0a000001", `a\.node`}, keywords...)
	var visit func(local string, depth int)
	visit = func(local string, depth int) {
		for _, services := range []bool{false, true} {
			want := parseReleasedName(local, services)
			if got := parseName(local, services); got != want && canHaveRecords(want) {
				t.Fatalf("%s (SRV: %t): got %+v, want %+v", local, services, got, want)
			}
		}
		if depth < 5 {
			for _, label := range labels {
				visit(label+"."+local, depth+1)
			}
		}
	}
	for _, label := range labels {
		visit(label, 1)
	}
}

// parseReleasedName is the parser of release 0.13. It reads "weighted" as a datacenter after any
// other keyword.
func parseReleasedName(local string, services bool) name {
	for end := len(local); end > 0; {
		start := lastLabel(local[:end])
		before, label, locality := local[:max(start-1, 0)], local[start:end], local[min(end+1, len(local)):]
		switch {
		case keyword(label) != unknownName && before == "":
			return name{}
		case keyword(label) != unknownName:
			return name{keyword(label), before, locality, ""}
		case label == "weighted" && before != "" && keyword(before[lastLabel(before):]) == unknownName:
			return name{weightedName, before, locality, ""}
		case services && label[0] == '_':
			return name{serviceName, local[:end], locality, ""}
		}
		end = start - 1
	}
	return name{}
}

// canHaveRecords reports whether release 0.13 answers a name with records, given a suitable catalog
// and suitable datacenters.
func canHaveRecords(n name) bool {
	switch n.kind {
	case serviceName, weightedName, nodeName:
		_, valid := n.datacenter()
		return valid
	case queryName:
		return !strings.Contains(n.locality, ".")
	case addressName:
		return parseAddressLabel(n.labels).IsValid()
	}
	return false
}
