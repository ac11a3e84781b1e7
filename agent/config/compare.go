package config

import (
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/watch"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/autojoin"
	"github.com/muster-sd/muster/internal/text/wording"
)

// Report describes the effect of a configuration reload. Applied lists the changed keys that the
// reload applies, and Restart lists those that take effect only after a restart. Both are sorted by
// key, except that TLS ports affected by a new or removed certificate come last. Keys that Muster
// ignores are in neither list.
type Report struct {
	Applied, Restart []Change
	// Warnings holds the warnings that the new configuration has and the running configuration does
	// not.
	Warnings []string `json:",omitempty"`
}

// Change is a key whose value changed.
type Change struct {
	Key string
	// Text describes the old and the new value. It never includes secrets.
	Text string
}

// String returns the key, followed by the description of its change.
func (c Change) String() string { return c.Key + ": " + c.Text }

// Compare reports what changes when an agent reloads the configuration next. started is the
// configuration that the agent started with, and running is the one that it loaded most recently.
//
// A reloadable key is compared with its value in running. A key that needs a restart is compared
// with its value in started, which the agent still uses. Compare works on the merged settings
// rather than on the fields of Config, so that it can name keys as the user wrote them, and hide
// the values of secret keys.
func Compare(started, running, next *Config) Report {
	report := Report{Warnings: newWarnings(running.Warnings, next.Warnings)}
	for _, c := range changes(running, next) {
		if key := table.paths[c.Key].key; key.Reloadable && key.Type != Objects {
			report.Applied = append(report.Applied, c)
		}
	}
	if text := compareLists(running.Checks, next.Checks, func(d *check.Definition) string { return d.ID }); text != "" {
		report.Applied = append(report.Applied, Change{"checks", text})
	}
	if text := compareLists(running.Services, next.Services, func(reg *check.Registration) string { return reg.Service.ID }); text != "" {
		report.Applied = append(report.Applied, Change{"services", text})
	}
	if text := compareWatches(running.Watches, next.Watches); text != "" {
		report.Applied = append(report.Applied, Change{"watches", text})
	}
	slices.SortFunc(report.Applied, func(a, b Change) int { return strings.Compare(a.Key, b.Key) })
	for _, c := range changes(started, next) {
		if !table.paths[c.Key].key.Reloadable {
			report.Restart = append(report.Restart, c)
		}
	}
	for _, l := range []struct {
		what, path string
		was, is    int
	}{
		{"HTTPS", "ports.https", len(started.HTTPSAddrs), len(next.HTTPSAddrs)},
		{"DNS over TLS", "ports.dns_tls", len(started.DNSTLSAddrs), len(next.DNSTLSAddrs)},
	} {
		if (l.was > 0) != (l.is > 0) && same(started.settings[l.path], next.settings[l.path]) {
			text := map[bool]string{true: " is enabled because a certificate was added", false: " is disabled because its certificate was removed"}[l.is > 0]
			report.Restart = append(report.Restart, Change{l.path, l.what + text})
		}
	}
	return report
}

// lineAndColumn matches the ":LINE:COLUMN" part of a [Pos] in a warning.
var lineAndColumn = regexp.MustCompile(`:\d+:\d+\b`)

// newWarnings returns the warnings that are in next but not in old. A warning does not count as new
// if only its line or column has changed.
func newWarnings(old, next []string) (added []string) {
	withoutPlace := func(warning string) string { return lineAndColumn.ReplaceAllString(warning, "") }
	known, surplus := map[string]bool{}, map[string]int{}
	for _, warning := range old {
		known[warning] = true
		surplus[withoutPlace(warning)]--
	}
	for _, warning := range next {
		surplus[withoutPlace(warning)]++
	}
	for _, warning := range next {
		if !known[warning] && surplus[withoutPlace(warning)] > 0 {
			added = append(added, warning)
		}
	}
	return added
}

// changes returns the supported keys whose values differ between old and new, sorted by key. It
// includes keys whose template is unchanged but now returns different addresses.
func changes(old, new *Config) []Change {
	var all []Change
	edited := changed(old.settings, new.settings)
	for _, path := range edited {
		all = append(all, change(table.paths[path].key, old.settings, new.settings))
	}
	for path, is := range new.templateResults {
		was := old.templateResults[path]
		if table.paths[path].key.Support == Works && !slices.Contains(edited, path) && !slices.Equal(was, is) {
			all = append(all, Change{path, templateChange(was, is)})
		}
	}
	slices.SortFunc(all, func(a, b Change) int { return strings.Compare(a.Key, b.Key) })
	return all
}

// templateChange describes how the addresses returned by a template have changed, from was to is.
func templateChange(was, is []string) string {
	without := func(all, others []string) string {
		return firstNames(slices.DeleteFunc(slices.Clone(all), func(a string) bool { return slices.Contains(others, a) }))
	}
	gained, lost := without(is, was), without(was, is)
	switch {
	case lost == "":
		return "its template now also returns " + gained
	case gained == "":
		return "its template no longer returns " + lost
	}
	return fmt.Sprintf("its template now returns %s instead of %s", gained, lost)
}

// changed returns the sorted paths of the supported keys whose values differ between old and new.
func changed(old, new File) []string {
	all := over(old, new)
	maps.DeleteFunc(all, func(path string, _ setting) bool {
		key := table.paths[path].key
		return key.Support != Works || same(old[path], new[path]) || (!key.Derived && inertInBoth(key, old, new))
	})
	return slices.Sorted(maps.Keys(all))
}

// inertInBoth reports whether a key is absent or has its inert value (see [Key.Inert]) in both old
// and new. Such a key does not count as changed.
func inertInBoth(key *Key, old, new File) bool {
	a, inOld := old[key.Path]
	b, inNew := new[key.Path]
	return (!inOld || a.inert(key)) && (!inNew || b.inert(key))
}

func change(key *Key, old, new File) Change {
	if key.Secret {
		return Change{key.Path, "the value changed"}
	}
	return Change{key.Path, fmt.Sprintf("from %s to %s", old[key.Path].show(key), new[key.Path].show(key))}
}

// show formats the value for a message, and truncates it if it is long.
func (s setting) show(key *Key) string {
	switch v := s.value.(type) {
	case nil:
		return "unset"
	case string:
		return fmt.Sprintf("%q", shorten(v))
	case []string:
		if isJoinKey(key.Path) {
			v = autojoin.Redact(v)
		}
		return shorten(fmt.Sprintf("%q", v))
	}
	return shorten(strings.TrimPrefix(fmt.Sprint(s.value), "map"))
}

// compareLists describes which definitions were added, changed and removed, matching them by ID. It
// returns "" if there is no difference. The order of the definitions has no meaning.
func compareLists[D any](old, new []D, id func(*D) string) string {
	before := map[string]*D{}
	for i := range old {
		before[id(&old[i])] = &old[i]
	}
	var added, altered, removed []string
	for i := range new {
		name := id(&new[i])
		was := before[name]
		delete(before, name)
		switch {
		case was == nil:
			added = append(added, name)
		case !reflect.DeepEqual(was, &new[i]):
			altered = append(altered, name)
		}
	}
	removed = slices.Collect(maps.Keys(before))
	var parts []string
	for _, part := range []struct {
		what string
		ids  []string
	}{{"added", added}, {"changed", altered}, {"removed", removed}} {
		if len(part.ids) > 0 {
			slices.Sort(part.ids)
			parts = append(parts, fmt.Sprintf("%d %s (%s)", len(part.ids), part.what, firstNames(part.ids)))
		}
	}
	return strings.Join(parts, ", ")
}

// compareWatches describes which watches were added and removed, or returns "" if none were.
// Watches have no IDs, and several may watch the same data, so whole definitions are compared.
func compareWatches(old, new []watch.Definition) string {
	var parts []string
	for _, part := range []struct {
		what     string
		of, less []watch.Definition
	}{{"added", new, old}, {"removed", old, new}} {
		var names []string
		for i := range part.of {
			if !slices.ContainsFunc(part.less, func(d watch.Definition) bool { return reflect.DeepEqual(d, part.of[i]) }) {
				names = append(names, part.of[i].String())
			}
		}
		if len(names) > 0 {
			parts = append(parts, fmt.Sprintf("%d %s (%s)", len(names), part.what, firstNames(names)))
		}
	}
	return strings.Join(parts, ", ")
}

// firstNames joins the first [MaxShown] names with commas, and says how many more there are.
func firstNames(all []string) string {
	shown := convertList(all[:min(len(all), MaxShown)], shorten)
	return wording.ListOf(shown, len(all), MaxShown)
}

// same reports whether two settings have the same value. Their source positions are ignored.
func same(a, b setting) bool {
	switch v := a.value.(type) {
	case []string:
		w, ok := b.value.([]string)
		return ok && slices.Equal(v, w)
	case map[string]string:
		w, ok := b.value.(map[string]string)
		return ok && maps.Equal(v, w)
	case map[string]time.Duration:
		w, ok := b.value.(map[string]time.Duration)
		return ok && maps.Equal(v, w)
	case *node:
		w, ok := b.value.(*node)
		return ok && fmt.Sprint(v.plain()) == fmt.Sprint(w.plain())
	case []record:
		// Services, checks and watches are compared separately, in their resolved form. See
		// Compare.
		return true
	}
	return a.value == b.value
}
