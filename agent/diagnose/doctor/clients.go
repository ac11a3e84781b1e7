package doctor

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"time"
)

// HTTPFailed records an HTTP request that failed. A status of 200 means that the request succeeded,
// but ACLs filtered its results. Requests with the same route count as repetitions of one incident.
func (in *Incidents) HTTPFailed(r *http.Request, route string, status int, reason string) {
	// An empty RemoteAddr means that the agent itself made the request.
	if r.RemoteAddr == "" || r.Context().Err() != nil || route == "/v1/operator/doctor" {
		return
	}
	if isOwnRequest(r) {
		return
	}
	kind, path := kindClientFailed.code, r.URL.Path
	switch status {
	case http.StatusOK:
		kind = kindClientFiltered.code
	case http.StatusForbidden:
		kind = kindClientDenied.code
	case http.StatusRequestEntityTooLarge, http.StatusTooManyRequests:
		kind = kindClientLimited.code
	}
	// On these endpoints, both the path and the error message can contain a token's secret.
	if strings.HasPrefix(path, "/v1/acl/") || strings.HasPrefix(path, "/v1/agent/token/") {
		if path = cmp.Or(route, "an ACL endpoint"); status != http.StatusForbidden {
			reason = http.StatusText(status)
		}
	}
	// The response has Consul's wording, which suggests a setting that has no effect in Muster.
	if strings.HasPrefix(route, "/v1/agent/connect/") || strings.HasPrefix(route, "/v1/connect/") {
		if status == http.StatusInternalServerError || status == http.StatusNotImplemented {
			reason = "Muster has no service mesh, so turn the mesh off in that client, as with Traefik's connectAware = false"
		}
	}
	in.sample(kind, route, func() string {
		if dc := r.URL.Query().Get("dc"); dc != "" {
			path += "?dc=" + dc
		}
		return fmt.Sprintf("%.10s %.120s from %s got %d: %s", r.Method, path, cmp.Or(hostOf(r.RemoteAddr), "a Unix socket"), status, shorten(reason))
	})
}

// isOwnRequest reports whether a request comes from the Web UI or the muster CLI, and its failure
// need not be recorded. Those clients expect some errors, and show all others to the user.
//
// It returns false for CLI requests that read keys, save a snapshot or make changes. Scripts send
// such requests unattended, so nobody may see the error.
func isOwnRequest(r *http.Request) bool {
	switch {
	case r.Header.Get("X-Requested-With") == "muster-ui", r.Header.Get("Sec-Fetch-Site") == "same-origin", r.UserAgent() == "muster-setup":
		return true
	case r.UserAgent() != "muster-cli":
		return false
	case r.URL.Path == "/v1/snapshot":
		return r.Method != http.MethodGet
	}
	return (r.Method == http.MethodGet && !strings.HasPrefix(r.URL.Path, "/v1/kv/")) || strings.HasPrefix(r.URL.Path, "/v1/snapshot/")
}

// ProtocolFailed records a failed request of an etcd or ZooKeeper client.
func (in *Incidents) ProtocolFailed(protocol, client string, err error) {
	in.sample(kindClientFailed.code, protocol, func() string { return fmt.Sprintf("%s client %s got: %v", protocol, hostOf(client), err) })
}

// DNSFailed records a query that got NXDOMAIN, or REFUSED. It ignores NXDOMAIN for a reverse lookup,
// because hosts routinely look up addresses that are not in the catalog.
func (in *Incidents) DNSFailed(name string, refused bool) {
	if refused {
		in.sample(kindDNSRefused.code, "", func() string { return name })
	} else if !inReverseZone(name) {
		in.sample(kindDNSMissing.code, name, func() string { return name })
	}
}

// inReverseZone reports whether a fully qualified name is below in-addr.arpa or ip6.arpa, where the
// DNS server treats it as a reverse lookup.
func inReverseZone(name string) bool {
	name = "." + strings.ToLower(name)
	return strings.HasSuffix(name, ".in-addr.arpa.") || strings.HasSuffix(name, ".ip6.arpa.")
}

// DNSLimited records a query that exceeded its client's rate limit.
func (in *Incidents) DNSLimited() {
	in.sample(kindClientLimited.code, "dns", func() string { return "a DNS client exceeded dns_config.client_queries_per_second" })
}

// sample records an incident while a client's request is being served, so it must be cheap. It
// drops the incident if in.mu is locked. It also drops the incident if the same subject, or
// maxPerKind other subjects of its kind, were recorded within sampleInterval.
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
