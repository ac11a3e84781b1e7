package config

import (
	"strings"

	"github.com/muster-sd/muster/internal/incident"
)

// validateUnimplemented validates the values of keys that are not implemented yet, so that a file
// that is accepted today stays valid once they are implemented.
func (r *resolver) validateUnimplemented() {
	for i, text := range r.list("auto_config.server_addresses") {
		r.expandTemplate(r.in["auto_config.server_addresses"].element(i), "auto_config.server_addresses", text)
	}
	for i, text := range r.list("primary_gateways") {
		r.expandTemplate(r.in["primary_gateways"].element(i), "primary_gateways", text)
	}
	for _, name := range []string{"https", "grpc", "grpc_tls"} {
		if name == "https" && r.out.Ports.HTTPS > 0 {
			continue // the listeners method validates an enabled HTTPS port
		}
		for _, word := range r.expanded("addresses." + name) {
			if !strings.HasPrefix(word, unixScheme) {
				r.ip("addresses."+name, word)
			}
		}
	}
	if r.isUserSet("rpc.enable_streaming") && !r.out.Server {
		r.noteAs(incident.ConfigIgnored, "rpc.enable_streaming", " has no effect: it applies only to servers")
	}
	if r.boolean("ui_config.enabled") && r.text("ui_config.dir") != "" {
		r.fail("ui_config.dir", " and ui_config.enabled = true are mutually exclusive")
	}
	for _, path := range []string{"cache.entry_fetch_rate", "limits.rpc_rate", "limits.request_limits.read_rate", "limits.request_limits.write_rate"} {
		if _, ok := r.in[path]; ok && value[float64](r, path) == 0 {
			r.fail(path, " must not be 0, which would block all requests")
		}
	}
	if _, ok := r.in["cache.entry_fetch_max_burst"]; ok && r.number("cache.entry_fetch_max_burst") <= 0 {
		r.fail("cache.entry_fetch_max_burst", " must be at least 1, but is %d", r.number("cache.entry_fetch_max_burst"))
	}
}
