package config

import (
	"encoding/base64"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/muster-sd/muster/internal/autojoin"
	"github.com/muster-sd/muster/internal/incident"
)

// keySizes lists the valid lengths of a gossip key in bytes, which are the AES key sizes (FIPS
// 197).
var keySizes = []int{16, 24, 32}

// joins reports whether any address to join is configured.
func (r *resolver) joins() bool { return len(r.list("retry_join")) > 0 }

// joining resolves the addresses to join, the retry settings, and the timeouts for unreachable
// members.
func (r *resolver) joining() {
	c := r.out
	c.RetryJoin = r.joinAddresses("retry_join")
	if wan := r.joinAddresses("retry_join_wan"); c.Server {
		c.RetryJoinWAN = wan
	}
	c.RetryInterval = r.positive("retry_interval")
	c.RetryMax = r.number("retry_max")
	c.RejoinAfterLeave = r.boolean("rejoin_after_leave")
	c.ReconnectTimeout = r.positive("reconnect_timeout")
	c.AdvertiseReconnectTimeout = r.duration("advertise_reconnect_timeout")
	c.ServerRejoinAgeMax = r.duration("server_rejoin_age_max")
	if c.ReconnectTimeout > 0 && c.ReconnectTimeout < ShortReconnect {
		r.note("reconnect_timeout", " = %v is less than %v: agents that are unreachable for longer are removed from the cluster", c.ReconnectTimeout, ShortReconnect)
	}
	if c.ServerRejoinAgeMax < MinRejoinAge {
		r.fail("server_rejoin_age_max", " must be at least %v, but is %v", MinRejoinAge, c.ServerRejoinAgeMax)
	}
	if c.Server && c.AdvertiseReconnectTimeout > 0 {
		r.noteAs(incident.ConfigIgnored, "advertise_reconnect_timeout", " has no effect: it applies only to client agents")
		c.AdvertiseReconnectTimeout = 0
	}
}

// joinAddresses validates and returns the join addresses in a list setting, with templates
// expanded. Cloud auto-join entries are returned unexpanded. Host names are not looked up here but
// each time they are used, because their DNS records can change.
func (r *resolver) joinAddresses(path string) []string {
	var out []string
	for i, text := range r.list(path) {
		pos := r.in[path].element(i)
		text = strings.TrimSpace(text)
		if autojoin.IsEntry(text) {
			if err := autojoin.Check(text); err != nil {
				r.warnAs(incident.ConfigBroken, pos, path+": cannot join %q: %v", shorten(autojoin.Label(text)), err)
			}
			out = append(out, text)
			continue
		}
		for _, word := range r.expandTemplate(pos, path, text) {
			if len(word) > 2 && word[0] == '[' && word[len(word)-1] == ']' && !strings.Contains(word, ":") {
				// A flag's value can be a one-element list such as "[host]". Remove the brackets.
				word = word[1 : len(word)-1]
			}
			if !isJoinAddress(word) {
				r.failElement(path, i, " must be addresses such as \"10.0.0.1\", \"host:8301\" or \"[::1]:8301\", but one is %q", shorten(word))
			}
			out = append(out, word)
		}
	}
	return out
}

// isJoinAddress reports whether text is an IP address or a host name, with an optional port.
func isJoinAddress(text string) bool {
	if _, err := netip.ParseAddr(strings.TrimSuffix(strings.TrimPrefix(text, "["), "]")); err == nil {
		return true
	}
	host, port, ok := text, "", strings.Contains(text, ":")
	if ok {
		var err error
		if host, port, err = net.SplitHostPort(text); err != nil {
			return false
		}
		if n, err := strconv.Atoi(port); err != nil || n < 1 || n > MaxPort {
			return false
		}
	}
	return host != "" && !strings.ContainsAny(host, "/[],;")
}

// isJoinKey reports whether a key's values may be discovery entries, which can contain credentials.
func isJoinKey(path string) bool {
	path = strings.ToLower(path)
	return strings.HasPrefix(path, "retry_join") || strings.HasPrefix(path, "start_join")
}

// gossip resolves the settings of LAN gossip: encryption, addresses and timing.
func (r *resolver) gossip() {
	c := r.out
	c.Encrypt = r.key("encrypt")
	c.EncryptVerifyIncoming = r.boolean("encrypt_verify_incoming")
	c.EncryptVerifyOutgoing = r.boolean("encrypt_verify_outgoing")
	c.DisableKeyringFile = r.boolean("disable_keyring_file")
	c.DisableCoordinates = r.boolean("disable_coordinates")
	c.SerfLANAllowed = r.networks("serf_lan_allowed_cidrs")
	if own := c.AdvertiseAddr; own.IsValid() && len(c.SerfLANAllowed) > 0 && len(c.SerfLANAllowed) == len(r.list("serf_lan_allowed_cidrs")) &&
		!slices.ContainsFunc(c.SerfLANAllowed, func(p netip.Prefix) bool { return p.Contains(own) }) {
		r.fail("serf_lan_allowed_cidrs", " does not include this agent's own address %s (see advertise_addr)", own)
	}
	c.SerfLANAddr = r.address("serf_lan")
	if r.text("serf_lan") == "" {
		c.SerfLANAddr = c.BindAddr
	}
	c.GossipLAN = GossipTiming{
		GossipInterval: r.positive("gossip_lan.gossip_interval"),
		ProbeInterval:  r.positive("gossip_lan.probe_interval"),
		ProbeTimeout:   r.positive("gossip_lan.probe_timeout"),
		GossipNodes:    r.number("gossip_lan.gossip_nodes"),
		SuspicionMult:  r.number("gossip_lan.suspicion_mult"),
		RetransmitMult: r.number("gossip_lan.retransmit_mult"),
	}
}

// key decodes the base64 gossip key in a setting. Its errors never include the key, which is a
// secret.
func (r *resolver) key(path string) []byte {
	text := r.text(path)
	if text == "" {
		return nil
	}
	key, err := base64.StdEncoding.DecodeString(text)
	switch {
	case err != nil:
		r.fail(path, " must be a key of 16, 24 or 32 bytes in base64, but is not valid base64")
		return nil
	case !IsGossipKey(key):
		r.fail(path, " must be a key of 16, 24 or 32 bytes in base64, but has %d bytes", len(key))
		return nil
	}
	return key
}

// IsGossipKey reports whether key has one of the sizes of a gossip key.
func IsGossipKey(key []byte) bool { return slices.Contains(keySizes, len(key)) }
