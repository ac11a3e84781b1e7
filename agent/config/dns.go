package config

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

func (r *resolver) dns() {
	c := r.out
	c.Domain = r.domain("domain")
	c.AltDomain = r.domain("alt_domain")
	if r.text("domain") == "." {
		r.fail("domain", " must not be empty")
	}
	if first, rest, _ := strings.Cut(c.AltDomain, "."); rest != "" && (first == c.Datacenter || slices.Contains(dnsKeywords, first)) {
		r.fail("alt_domain", " must not begin with %q, which is a reserved DNS label", first)
	}
	c.DNS = DNS{
		AllowStale:                  r.boolean("dns_config.allow_stale"),
		MaxStale:                    r.duration("dns_config.max_stale"),
		NodeTTL:                     r.duration("dns_config.node_ttl"),
		ServiceTTL:                  value[map[string]time.Duration](r, "dns_config.service_ttl"),
		EnableTruncate:              r.boolean("dns_config.enable_truncate"),
		OnlyPassing:                 r.boolean("dns_config.only_passing"),
		UDPAnswerLimit:              r.number("dns_config.udp_answer_limit"),
		ARecordLimit:                r.number("dns_config.a_record_limit"),
		DisableCompression:          r.boolean("dns_config.disable_compression"),
		EnableAdditionalNodeMetaTXT: r.boolean("dns_config.enable_additional_node_meta_txt"),
		SOA: SOA{
			Refresh: uint32(r.number("dns_config.soa.refresh")),
			Retry:   uint32(r.number("dns_config.soa.retry")),
			Expire:  uint32(r.number("dns_config.soa.expire")),
			MinTTL:  uint32(r.number("dns_config.soa.min_ttl")),
		},
		OverHTTPS:              r.boolean("dns_config.over_https"),
		ClientQueriesPerSecond: r.number("dns_config.client_queries_per_second"),
		RecursorsAtRandom:      r.text("dns_config.recursor_strategy") == "random",
		RecursorTimeout:        cmp.Or(r.duration("dns_config.recursor_timeout"), defaultRecursorTimeout),
	}
}

// dnsKeywords lists the reserved DNS labels that select the type of a lookup, such as "service" in
// web.service.consul.
var dnsKeywords = []string{"service", "connect", "virtual", "ingress", "node", "query", "addr"}

// defaultRecursorTimeout is used when dns_config.recursor_timeout is "0s".
const defaultRecursorTimeout = 2 * time.Second

// domain validates the DNS domain in a setting, and returns it in lower case with a trailing dot.
// It returns "" if the setting is empty or invalid.
func (r *resolver) domain(path string) string {
	name := strings.TrimSuffix(strings.ToLower(strings.TrimSpace(r.text(path))), ".")
	if name == "" {
		return ""
	}
	if len(name) > MaxDomain {
		r.fail(path, " is limited to %d characters, but has %d", MaxDomain, len(name))
		return ""
	}
	for label := range strings.SplitSeq(name, ".") {
		if !isLabel(label) {
			r.fail(path, " must be a DNS name, but is %q", shorten(name))
			return ""
		}
	}
	return name + "."
}
