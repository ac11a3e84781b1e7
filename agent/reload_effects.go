package agent

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health/check"
)

// watchReload finds the effects that a reload has even if the configuration is unchanged: new
// certificate files, and services or checks that are restored from the configuration. It also finds
// the services that stay registered although their definitions were removed. Call it before the
// reload, and call the returned function afterwards to list those changes.
func (a *Agent) watchReload(old, next *config.Config) func() []config.Change {
	services, checks := map[string]*catalog.Service{}, map[string]bool{}
	for _, s := range a.local.Services() {
		services[s.ID] = s
	}
	for _, c := range a.local.Checks() {
		checks[c.ID] = true
	}
	return func() (changes []config.Change) {
		var files, restoredServices, restoredChecks []string
		digests := a.reload.certificates
		a.reload.certificates = a.certs.Digests()
		for source, digest := range a.reload.certificates {
			if before, ok := digests[source]; ok && before != digest {
				files = append(files, source.Path)
			}
		}
		sameService := unchanged(old.Services, next.Services, func(r *check.Registration) string { return r.Service.ID })
		remaining := map[string]bool{}
		for _, s := range a.local.Services() {
			remaining[s.ID] = true
			if sameService[s.ID] && !reflect.DeepEqual(s, services[s.ID]) {
				restoredServices = append(restoredServices, s.ID)
			}
		}
		sameCheck := unchanged(old.Checks, next.Checks, func(d *check.Definition) string { return d.ID })
		for _, c := range a.local.Checks() {
			isSame, isSeparate := sameCheck[c.ID] // a separate check is defined outside of its service
			if !checks[c.ID] && (isSame || (!isSeparate && sameService[c.ServiceID])) {
				restoredChecks = append(restoredChecks, c.ID)
			}
		}
		var keptServices []string
		for _, r := range old.Services {
			if _, isConfigured := sameService[r.Service.ID]; !isConfigured && remaining[r.Service.ID] {
				keptServices = append(keptServices, r.Service.ID)
			}
		}
		const kept = `removed from the files, but still registered over HTTP until "muster services deregister"`
		const restored = "restored from the configuration"
		return slices.Concat(listChange("checks", restored, restoredChecks), listChange("services", restored, restoredServices),
			listChange("services", kept, keptServices), listChange("tls", "with new certificates since the last reload", files))
	}
}

// unchanged maps the ID of each definition in next to whether old has an equal definition.
func unchanged[D any](old, next []D, id func(*D) string) map[string]bool {
	before, same := make(map[string]*D, len(old)), make(map[string]bool, len(next))
	for i := range old {
		before[id(&old[i])] = &old[i]
	}
	for i := range next {
		d := &next[i]
		same[id(d)] = reflect.DeepEqual(before[id(d)], d)
	}
	return same
}

func listChange(key, what string, names []string) []config.Change {
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	shown := strings.Join(names[:min(len(names), config.MaxShown)], ", ")
	return []config.Change{{Key: key, Text: fmt.Sprintf("%d %s (%.500s)", len(names), what, shown)}}
}
