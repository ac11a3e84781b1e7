package config

import (
	"fmt"
	"maps"
	"slices"

	"golang.org/x/net/http/httpguts"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/sys/subprocess"
)

// This file finds checks and addresses that cannot work as written. Both Consul and the agent
// accept such definitions, because they may work later or on another machine. Their author is
// unlikely to have meant them, however, so each causes a warning.

// alwaysFails warns about a key that makes every run of a check fail.
func (r *resolver) alwaysFails(s record, d *check.Definition, key, format string, args ...any) {
	r.warnAs(incident.ConfigBroken, s.at(key), "check %q: %s: every run will fail", shorten(d.ID), key+fmt.Sprintf(format, args...))
}

// target warns about a check that would fail on any agent, because its target, HTTP method or
// headers are invalid.
func (r *resolver) target(s record, d *check.Definition) {
	if key, fault := d.TargetFault(); fault != "" {
		r.alwaysFails(s, d, "check."+key, " %s", fault)
	}
	if d.Kind() == check.HTTP {
		if d.Method != "" && !httpguts.ValidHeaderFieldName(d.Method) {
			r.alwaysFails(s, d, "check.method", " = %q is not a valid HTTP method", shorten(d.Method))
		}
		for _, header := range slices.Sorted(maps.Keys(d.Header)) {
			values := d.Header[header]
			if !httpguts.ValidHeaderFieldName(header) {
				r.alwaysFails(s, d, "check.header", ": %q is not a valid header name", shorten(header))
			} else if slices.ContainsFunc(values, func(v string) bool { return !httpguts.ValidHeaderFieldValue(v) }) {
				r.alwaysFails(s, d, "check.header", ".%s: a value contains characters that are invalid in a header", shorten(header))
			}
		}
	}
}

// localTarget warns about a script check whose program this host cannot run. For an alias check of
// a service on this agent, it records the alias for [resolver.warnAliasChecks].
func (r *resolver) localTarget(s record, d *check.Definition) {
	switch d.Kind() {
	case check.Script:
		if fault := subprocess.ProgramFault(d.ScriptArgs[0]); fault != "" {
			r.alwaysFails(s, d, "check.args", "[0] = %q is not executable on this machine (%s)", shorten(d.ScriptArgs[0]), fault)
		}
	case check.Alias:
		if d.AliasNode == "" {
			r.aliases = append(r.aliases, alias{s.at("check.alias_service"), shorten(d.ID), d.ServiceID, d.AliasService})
		}
	}
}

// alias describes an alias check that mirrors the health of a service on this agent. owner is the
// ID of the check's own service, and target is the ID of the mirrored service.
type alias struct {
	pos           Pos
	check         string
	owner, target string
}

// warnAliasChecks warns about alias checks whose target is not defined in any file, is the check's
// own service, or leads back to that service through other aliases.
func (r *resolver) warnAliasChecks(services map[string]int) {
	follows := map[string][]string{}
	for _, a := range r.aliases {
		if a.owner != a.target {
			follows[a.owner] = append(follows[a.owner], a.target)
		}
	}
	for _, a := range r.aliases {
		switch _, known := services[a.target]; {
		case a.owner != "" && a.owner == a.target:
			r.warn(a.pos, "check %q: check.alias_service = %q is the check's own service, so the check is redundant", a.check, shorten(a.target))
		case a.owner != "" && reaches(follows, a.target, a.owner):
			r.warnAs(incident.ConfigBroken, a.pos, "check %q: check.alias_service = %q forms a cycle with service %q, so both keep their initial status", a.check, shorten(a.target), shorten(a.owner))
		case !known:
			r.warn(a.pos, "check %q: no service in this configuration has the ID %q, so the check is critical until a client registers one%s", a.check, shorten(a.target), r.serviceIDHint(a.target))
		}
	}
}

// reaches reports whether following aliases leads from one service to another.
func reaches(follows map[string][]string, from, to string) bool {
	seen := map[string]bool{}
	for next := []string{from}; len(next) > 0; {
		id := next[0]
		next = next[1:]
		if id == to {
			return true
		}
		if !seen[id] {
			seen[id] = true
			next = append(next, follows[id]...)
		}
	}
	return false
}

// serviceIDHint returns a hint with the ID of the first service that has the given name, or "" if
// there is none. It helps a user who wrote a service's name instead of its ID.
func (r *resolver) serviceIDHint(name string) string {
	for _, reg := range r.out.Services {
		if reg.Service.Name == name {
			return fmt.Sprintf(" (the service named %q has the ID %q)", shorten(name), shorten(reg.Service.ID))
		}
	}
	return ""
}

// warnUnreachableAddresses warns about service addresses that clients cannot connect to.
func (r *resolver) warnUnreachableAddresses(s record, service *catalog.Service) {
	if _, fault := catalog.ParseAddress(service.Address); service.Address != "" && fault != "" {
		r.warnAs(incident.ConfigBroken, s.at("service.address"), "service %q: service.address = %q %s", shorten(service.Name), shorten(service.Address), fault)
	}
	for _, key := range slices.Sorted(maps.Keys(service.TaggedAddresses)) {
		at := service.TaggedAddresses[key]
		if _, fault := catalog.ParseAddress(at.Address); at.Address != "" && at.Address != service.Address && fault != "" {
			r.warn(s.at("service.tagged_addresses"), "service %q: service.tagged_addresses.%s.address = %q %s", shorten(service.Name), shorten(key), shorten(at.Address), fault)
		}
	}
}
