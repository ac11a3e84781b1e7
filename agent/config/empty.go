package config

import (
	"slices"
	"strings"

	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/text/syntax"
)

// protects reports whether a key concerns ACLs, TLS, encryption or another restriction of access.
// Ignoring its value could start an agent without that protection.
func (k *Key) protects() bool {
	words := strings.FieldsFunc(k.Path+"."+k.New, func(r rune) bool { return r == '.' || r == '_' })
	return k.Secret || k.Support == Refused || slices.ContainsFunc(words, func(word string) bool {
		return slices.Contains([]string{"acl", "tokens", "tls", "https", "encrypt", "keyring", "audit", "cidrs"}, word)
	}) || k.Path == "bind_addr" || k.Path == "http_config.allow_write_http_from" || k.Path == "http_config.block_endpoints"
}

// ignoresEmpty reports whether setting the key to the empty string is treated as not setting it.
// For most string keys that is not so: the empty string is a valid value, and overrides earlier
// sources.
func (k *Key) ignoresEmpty() bool {
	switch k.Type {
	case String:
		return slices.Contains([]string{"datacenter", "node_name", "domain", "log_level", "syslog_facility", "etcd.auto_compaction"}, k.Path)
	case Object, Objects, Any:
		return false
	}
	return !k.protects()
}

// ignoresElement reports whether text is an empty element that should be dropped from the key's
// list or map.
func (k *Key) ignoresElement(text string) bool {
	if k.Type == Strings && isJoinKey(k.Path) {
		text = strings.TrimSpace(text)
		return text == "" || text == "[]"
	}
	return text == "" && (k.Type == DurationMap ||
		slices.Contains([]string{"etcd.advertise_client_urls", "auto_encrypt.dns_san", "auto_encrypt.ip_san"}, k.Path))
}

func (p *problems) warnEmpty(pos Pos, path string) {
	p.warnAs(incident.ConfigIgnored, pos, "%s: an empty value is ignored", path)
}

// withoutEmpty drops ignorable empty strings from the value n, with a warning. Such strings appear
// when a file is generated from a template with empty variables. It returns nil if n itself is such
// a string.
func (d *decoder) withoutEmpty(n *node, key *Key, path string) *node {
	if n.kind == syntax.String && n.text == "" && key.ignoresEmpty() {
		d.errs.warnEmpty(n.pos, path)
		return nil
	}
	ignored := func(e *node) bool {
		empty := e.kind == syntax.String && key.ignoresElement(e.text)
		if empty {
			d.errs.warnEmpty(e.pos, path)
		}
		return empty
	}
	n.list = slices.DeleteFunc(n.list, ignored)
	n.members = slices.DeleteFunc(n.members, func(m member) bool { return ignored(m.value) })
	return n
}
