package doctor

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
)

// HTTPFailed records a request that failed, or whose results were filtered if the status is 200. route groups similar requests.
func (in *Incidents) HTTPFailed(r *http.Request, route string, status int, reason string) {
	if r.RemoteAddr == "" || r.Context().Err() != nil || route == "/v1/operator/doctor" { // the agent itself has no address
		return
	}
	if r.Header.Get("Sec-Fetch-Site") == "same-origin" { // the Web UI shows its own errors
		return
	}
	kind, path := "client-failed", r.URL.Path
	switch status {
	case http.StatusOK:
		kind = "client-filtered"
	case http.StatusForbidden:
		kind = "client-denied"
	case http.StatusRequestEntityTooLarge, http.StatusTooManyRequests:
		kind = "client-limited"
	}
	if strings.HasPrefix(path, "/v1/acl/") || strings.HasPrefix(path, "/v1/agent/token/") { // both may repeat a secret
		if path = cmp.Or(route, "an ACL endpoint"); status != http.StatusForbidden {
			reason = http.StatusText(status)
		}
	}
	in.sample(kind, route, func() string {
		if dc := r.URL.Query().Get("dc"); dc != "" {
			path += "?dc=" + dc
		}
		return fmt.Sprintf("%.10s %.120s from %s got %d: %s", r.Method, path, cmp.Or(hostOf(r.RemoteAddr), "a Unix socket"), status, shorten(reason))
	})
}

// ProtocolFailed records a failed request of an etcd or ZooKeeper client.
func (in *Incidents) ProtocolFailed(protocol, client string, err error) {
	in.sample("client-failed", protocol, func() string { return fmt.Sprintf("%s client %s got: %v", protocol, hostOf(client), err) })
}

// DNSFailed records a query that got NXDOMAIN, or REFUSED.
func (in *Incidents) DNSFailed(name string, refused bool) {
	if refused {
		in.sample("dns-refused", "", func() string { return name })
	} else if !strings.HasSuffix(name, ".arpa.") {
		in.sample("dns-missing", name, func() string { return name })
	}
}

// DNSLimited records a query that exceeded its client's rate limit.
func (in *Incidents) DNSLimited() {
	in.sample("client-limited", "dns", func() string { return "a DNS client exceeded dns_config.client_queries_per_second" })
}

// sample records an event on the path of a request. It drops the event rather than wait, or repeat a fresh one.
func (in *Incidents) sample(kind, subject string, text func() string) {
	if !in.mu.TryLock() {
		return
	}
	defer in.mu.Unlock()
	fresh := 0
	for _, i := range in.latest[kind] {
		if time.Since(i.at) < sampleInterval {
			if fresh++; i.subject == subject || fresh == maxPerKind {
				return
			}
		}
	}
	in.count(kind, subject, text())
}

// isSetupLookup reports whether a failed request is one with which "muster setup acl" finds what it has to create.
// The lookup of a token counts only if the same host has also looked for a missing policy.
func isSetupLookup(fault Fault, all []Fault) bool {
	const policy, token = "ago, GET /v1/acl/policy/name/* from ", "ago, GET /v1/acl/token/self from "
	_, rest, found := strings.Cut(fault.Detail, token)
	if !found {
		_, rest, found = strings.Cut(fault.Detail, policy)
	}
	host, _, _ := strings.Cut(rest, " ")
	return found && !fault.Confirmed && strings.HasSuffix(strings.ToLower(rest), "not found") &&
		slices.ContainsFunc(all, func(other Fault) bool { return strings.Contains(other.Detail, policy+host+" got 404") })
}

// whyMissing returns the reason why a name in Muster's domain has no records, as far as the catalog shows it.
func whyMissing(v *state.View, datacenter, name string) string {
	labels := strings.Split(strings.ToLower(strings.TrimSuffix(name, ".")), ".")
	i := slices.IndexFunc(labels, func(l string) bool { return l == "service" || l == "node" || l == "query" })
	switch {
	case strings.HasPrefix(name, "_"): // RFC 2782 has another order
		return ""
	case i < 1:
		return "the name does not have the form NAME.service.DOMAIN or NAME.node.DOMAIN"
	case len(labels) > i+2 && !strings.EqualFold(labels[i+1], datacenter):
		return "" // another datacenter, or a longer domain
	}
	switch whole := strings.Join(labels[:i], "."); labels[i] {
	case "node":
		if n, _ := v.Catalog.Node(&catalog.NodeQuery{Name: whole}, nil); n == nil {
			return "no node is named " + whole
		}
	case "query":
		if v.Prepared.Find(whole) == nil {
			return "no prepared query is named " + whole
		}
	default:
		service, tag := labels[i-1], strings.Join(labels[:i-1], ".")
		if !v.Catalog.HasInstance(service, "") {
			return "no service is named " + service
		}
		if !v.Catalog.HasInstance(service, tag) {
			return fmt.Sprintf("no instance of %s has the tag %s", service, tag)
		}
		return "the service exists now, so its instances were failing their checks, drained, hidden from the DNS token, or not registered yet"
	}
	return ""
}
