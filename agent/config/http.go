package config

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/muster-sd/muster/internal/incident"
)

func (r *resolver) http() {
	c := r.out
	c.HTTPResponseHeaders = r.pairs("http_config.response_headers")
	for _, name := range slices.Sorted(maps.Keys(c.HTTPResponseHeaders)) {
		if !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(c.HTTPResponseHeaders[name]) {
			r.warnAs(incident.ConfigIgnored, r.in["http_config.response_headers"].entry(name), "http_config.response_headers: %q = %q has no effect because it is not a valid HTTP header", shorten(name), shorten(c.HTTPResponseHeaders[name]))
		}
	}
	c.HTTPBlockEndpoints = r.list("http_config.block_endpoints")
	c.HTTPMaxHeaderBytes = r.number("http_config.max_header_bytes")
	c.DisableHTTPUnprintableCharFilter = r.boolean("disable_http_unprintable_char_filter")
	c.TranslateWANAddrs = r.boolean("translate_wan_addrs")
	c.DefaultQueryTime = r.positive("default_query_time")
	c.MaxQueryTime = r.positive("max_query_time")
	c.EnableDebug = r.boolean("enable_debug")
	c.HTTPUseCache = r.boolean("http_config.use_cache")
	c.HTTPAllowWriteFrom = r.networks("http_config.allow_write_http_from")
	c.DiscoveryMaxStale = r.duration("discovery_max_stale")
	// An explicit discovery_max_stale disables the fallback, even if it is "0s": that value asks
	// for linearizable reads.
	if !r.isUserSet("discovery_max_stale") {
		c.DiscoveryFallbackMaxStale = r.duration("discovery_fallback_max_stale")
	}
	c.DiscoveryCacheMaxAge = r.duration("discovery_cache_max_age")
	path := cmp.Or(r.text("ui_config.content_path"), "/ui/")
	if !strings.HasPrefix(path, "/") {
		path = "/" + path
	}
	if !strings.HasSuffix(path, "/") {
		path += "/"
	}
	if r.boolean("ui_config.enabled") {
		c.UIPath = path
	}
}

// networks parses a list of CIDR blocks (RFC 4632 §3.1), and records an error for each invalid
// element.
func (r *resolver) networks(path string) []netip.Prefix {
	var out []netip.Prefix
	for i, text := range r.list(path) {
		network, err := netip.ParsePrefix(strings.TrimSpace(text))
		if err != nil {
			r.failElement(path, i, " must be CIDR blocks such as \"10.0.0.0/8\", but one is %q", shorten(text))
			continue
		}
		if address := network.Addr(); address.Is4In6() {
			r.failElement(path, i, " must not contain IPv4-mapped IPv6 networks, but one is %q", shorten(text))
			continue
		}
		out = append(out, network.Masked())
	}
	return out
}
