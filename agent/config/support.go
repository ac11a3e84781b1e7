package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/muster-sd/muster/internal/incident"
)

// applyDeprecatedKeys moves the settings of deprecated keys to the keys that replace them. If both
// keys are set, the new key takes precedence, except that lists are concatenated.
func (r *resolver) applyDeprecatedKeys() {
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
		if r.isUserSet(key.New) && target.Type != Strings {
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

// oldTLSVersions maps the deprecated names of TLS versions to their current names.
var oldTLSVersions = map[string]string{"tls10": "TLSv1_0", "tls11": "TLSv1_1", "tls12": "TLSv1_2", "tls13": "TLSv1_3"}

// translated returns the setting of a deprecated key, with its value converted to the current
// spelling. It also enables any setting that the deprecated key implies.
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

// implied sets the boolean key path to true if asked is true and the key has no value yet. Some
// deprecated keys imply such a setting.
func (r *resolver) implied(path string, asked bool) {
	if _, ok := r.in[path]; !ok && asked {
		r.in[path] = setting{pos: Pos{File: builtIn}, written: path, value: true}
	}
}

// supported warns about unsupported settings, and records an error for each one whose support level
// is [Refused].
func (r *resolver) supported() {
	for _, path := range r.paths() {
		key, s := table.paths[path].key, r.in[path]
		if s.inert(key) || !r.isUserSet(path) {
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

// refusal returns the error message for a setting whose support level is [Refused].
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

// name returns the setting's name for messages: the key's path, together with the deprecated name
// if the source used one.
func (s setting) name(key *Key) string {
	if s.old != "" {
		return fmt.Sprintf("%s (a deprecated alias of %s)", s.old, key.Path)
	}
	return key.Path
}

// paths returns the sorted paths of all settings.
func (r *resolver) paths() []string { return slices.Sorted(maps.Keys(r.in)) }
