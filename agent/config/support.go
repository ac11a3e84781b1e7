package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/muster-sd/muster/agent/incident"
)

// renamed moves settings of old names to the new ones. The new one counts if
// both are there; lists are put together.
func (r *resolver) renamed() {
	for _, path := range r.paths() {
		key := table.paths[path].key
		if key.New == "" {
			continue
		}
		old := r.in[path]
		delete(r.in, path)
		if key.Support == Refused && !old.inert(key) {
			r.errs.add(old.pos, "%s", refusal(key, old))
			continue
		}
		old.old = old.written
		target := table.paths[key.New].key
		if r.given(key.New) && target.Type != Strings {
			r.warnAs(incident.ConfigIgnored, old.pos, "%s is a deprecated alias of %s and is ignored because both are set", old.written, key.New)
			continue
		}
		if target.Support == Works || target.Support == Ignored || old.inert(target) {
			r.warn(old.pos, "%s is deprecated: use %s", old.written, key.New)
		}
		old = r.translated(path, old)
		if s, ok := r.in[key.New]; ok && target.Type == Strings {
			old = merged(Strings, s, old)
		}
		r.in[key.New] = old
	}
}

// oldTLSVersions are what versions of TLS were once called.
var oldTLSVersions = map[string]string{"tls10": "TLSv1_0", "tls11": "TLSv1_1", "tls12": "TLSv1_2", "tls13": "TLSv1_3"}

// translated returns the setting of an old name with what its value is called
// now, and sets what else the old name asked for.
func (r *resolver) translated(path string, old setting) setting {
	switch text, _ := old.value.(string); path {
	case "tls_min_version":
		if name, ok := oldTLSVersions[text]; ok {
			r.warn(old.pos, "%s = %q is a deprecated spelling of %q", old.written, text, name)
			old.value = name
		}
	case "acl_replication_token":
		r.implied("acl.enable_token_replication", text != "")
	case "acl_datacenter":
		r.implied("acl.enabled", text != "")
	}
	return old
}

// implied sets what an old name also asked for, unless somebody says otherwise.
func (r *resolver) implied(path string, asked bool) {
	if _, ok := r.in[path]; !ok && asked {
		r.in[path] = setting{pos: Pos{File: builtIn}, written: path, value: true}
	}
}

// supported warns of settings without an effect and refuses those that the
// agent must not start without.
func (r *resolver) supported() {
	for _, path := range r.paths() {
		key, s := table.paths[path].key, r.in[path]
		if s.inert(key) || !r.given(path) {
			continue
		}
		switch key.Support {
		case Refused:
			r.errs.add(s.pos, "%s", refusal(key, s))
		case Later:
			r.warnAs(incident.ConfigIgnored, s.pos, "%s has no effect: %s", s.name(key), cmp.Or(key.Note, "it is not supported yet"))
		case Mesh:
			r.warnAs(incident.ConfigIgnored, s.pos, "%s has no effect: %s", s.name(key), cmp.Or(key.Note, "the service mesh is not supported"))
		case Enterprise:
			r.warnAs(incident.ConfigIgnored, s.pos, "%s has no effect: it is a Consul Enterprise feature", s.name(key))
		}
	}
}

// refusal is the error about a setting that the agent must not start with.
func refusal(key *Key, s setting) string {
	value := ""
	switch v := s.value.(type) {
	case bool:
		value = fmt.Sprintf(" = %v", v)
	case string:
		if key.OneOf != nil {
			value = fmt.Sprintf(" = %q", v)
		}
	}
	return fmt.Sprintf("%s%s is rejected: %s", s.name(key), value, key.Note)
}

// name is what to call a setting: the key, and the old name if it was used.
func (s setting) name(key *Key) string {
	if s.old != "" {
		return fmt.Sprintf("%s (a deprecated alias of %s)", s.old, key.Path)
	}
	return key.Path
}

// paths returns the paths of all settings in order.
func (r *resolver) paths() []string { return slices.Sorted(maps.Keys(r.in)) }
