package doctor

import (
	"fmt"
	"time"

	"github.com/muster-sd/muster/agent/routing/clientcache"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
)

// CacheReport describes the discovery cache of a client agent.
type CacheReport struct {
	// Held names up to maxHeld held instances and nodes. An agent holds an instance, which means
	// that it keeps it in its discovery results for a limited time, if the servers seem to have
	// lost data. MoreHeld is set if the list is incomplete.
	Held     []heldName `json:",omitempty"`
	MoreHeld bool       `json:",omitempty"`
	// Stale is the number of cached results that the agent cannot refresh. Age is the age of the
	// oldest such result.
	Stale int           `json:",omitempty"`
	Age   time.Duration `json:",omitempty"`
	// FileError is the error that prevents the agent from saving the cache to disk, or empty.
	FileError string `json:",omitempty"`
}

// heldName identifies an instance that a client agent keeps in its discovery results although the
// servers have lost it. If Service is empty, it identifies a node.
type heldName struct {
	Node, Service, ID string
	Until             time.Time
	LostToken         bool `json:",omitempty"`
}

// reportCache converts the status of a discovery cache into a [CacheReport] of limited size.
func reportCache(s clientcache.Status) CacheReport {
	r := CacheReport{Stale: s.Stale, Age: s.Age}
	for _, i := range s.Held {
		name := heldName{Node: i.Node.Name, Until: i.Until, LostToken: i.LostToken}
		if i.Service != nil {
			name.Service, name.ID = i.Service.Name, i.Service.ID
		}
		// Omit long names instead of truncating them, because a truncated name could match
		// different ACL rules and be shown to the wrong caller.
		if len(r.Held) < maxHeld && len(name.Node)+len(name.Service)+len(name.ID) <= maxTextBytes {
			r.Held = append(r.Held, name)
		}
	}
	r.MoreHeld = len(r.Held) < len(s.Held)
	if s.FileError != nil {
		r.FileError = shorten(s.FileError.Error())
	}
	return r
}

func (f *findings) checkCache(node string, r CacheReport) {
	f.checkHeld(node, r)
	if r.Stale > 0 {
		f.add(apitype.Finding{Kind: kindCacheStale.code, Node: node,
			Summary: fmt.Sprintf("Agent %s cannot refresh %d of its cached discovery results, and serves answers that are up to %v old.", node, r.Stale, r.Age.Round(time.Second)),
			Fix:     "They miss failures and deployments. Restore the agent's access to the servers, also those of other datacenters that it queries.", Command: logCommand})
	}
	if r.FileError != "" {
		f.add(apitype.Finding{Kind: kindCacheFile.code, Node: node,
			Summary: fmt.Sprintf("Agent %s cannot save its discovery cache, so a restart during an outage would lose its answers: %s.", node, r.FileError),
			Fix:     "Make data_dir writable, or free space for it.", Command: "df -h"})
	}
}

func (f *findings) checkHeld(node string, r CacheReport) {
	if r.MoreHeld {
		f.skip(checkCache, "Not all held instances are listed. GET /v1/agent/discovery-cache returns all those of an agent.")
	}
	if names, until := f.visibleHeld(r.Held, false); names != "" {
		f.addCause(apitype.Finding{Kind: kindHeld.code, Node: node,
			Summary: fmt.Sprintf("The servers have lost data, so agent %s holds these in its answers: %s. The first hold ends at %s.", node, names, until),
			Fix:     "Agents register their own instances again. Register the others, or restore a snapshot, before the holds end. " + restoreCaveat,
			Command: "muster snapshot restore FILE"})
	}
	if names, until := f.visibleHeld(r.Held, true); names != "" {
		f.addCause(apitype.Finding{Kind: kindLostToken.code, Node: node,
			Summary: fmt.Sprintf("The servers do not know a token that DNS or a client uses at agent %s. Its results get no new instances, and hold these until %s: %s.", node, until, names),
			Fix:     "If the servers are empty, restore a snapshot. If you have already done so, the snapshot lacks the token: replace the token, and do not restore again.",
			Command: "muster acl token list"})
	}
}

// visibleHeld lists the held instances and nodes whose LostToken field equals lostToken, and that
// the caller may read. until is the time at which the agent drops the first of them from its
// results.
func (f *findings) visibleHeld(held []heldName, lostToken bool) (list, until string) {
	var names []string
	var first time.Time
	for _, i := range held {
		switch {
		case i.LostToken != lostToken, !f.sees(acl.Node, i.Node), i.Service != "" && !f.sees(acl.Service, i.Service):
			continue
		case i.Service == "":
			names = append(names, "node "+i.Node)
		default:
			names = append(names, i.ID+" on "+i.Node)
		}
		if first.IsZero() || i.Until.Before(first) {
			first = i.Until
		}
	}
	return nameList(names), first.UTC().Format(time.RFC3339)
}
