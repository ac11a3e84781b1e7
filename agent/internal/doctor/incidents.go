package doctor

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
)

// Incidents of these kinds are not reported as faults of the agent that logs them.
const (
	incidentJoin    = "join"    // this agent cannot join
	incidentRefusal = "refusal" // this agent does not admit another one
)

// watched maps the beginnings of warnings to kinds of faults. These are the events that no probe can repeat.
var watched = []struct{ message, kind string }{
	{"Join cluster failed", incidentJoin},
	{"cannot rejoin the last known gossip members", incidentJoin},
	{"refused a gossip member", incidentRefusal},
	{"refused a gossip connection", incidentRefusal},
	{"rejected a message from another member", incidentRefusal},
	{"dropped a gossip member", incidentRefusal},
	{"a member failed: it restarted in another cluster", incidentRefusal},
	{"not adding a new server to the Raft configuration", "not-added"},
	{"cannot compact the Raft log", "compaction"},
	{"Cannot read a persisted definition", "damaged"},
	{"Rate limit exceeded", "rate"},
	{"this agent was paused or starved", "starved"},
	{"refuted a report that this member failed", "flapping"},
	{"cannot run a watch handler", "watch"},
	{"watch handler failed", "watch"},
	{"HTTP watch handler failed", "watch"},
	{"watch query failed", "watch"},
	{"cannot send metrics", "metrics"},
	{"Cannot obtain an auto_encrypt certificate", "auto-encrypt"},
	{"a TLS connection failed", "tls-client"},
	{"ACL replication failed", "replication"},
	{"cannot join the WAN pool", "wan"},
	{"datacenter is unreachable", "wan"},
	{"Check was critical for too long", "reaped"},
	{"Removing what is not registered at this agent", "reverted"},
	{"Others changed an entry of this agent", "reverted"},
	{"Others removed an entry of this agent", "reverted"},
}

// Incidents holds the latest warning of each kind, and the latest refusal of each address. The zero value is ready.
type Incidents struct {
	mu       sync.Mutex
	latest   map[string]incident
	refusals map[string]incident
}

type incident struct {
	at           time.Time
	member, text string
}

func (i incident) isRecent() bool { return time.Since(i.at) < incidentWindow }

// Attach returns a logger that writes like l, and records its warnings whatever the log level.
func (in *Incidents) Attach(l *slog.Logger) *slog.Logger { return slog.New(tap{l.Handler(), in}) }

// RateLimited records that this agent has exceeded its limit of requests to the servers.
func (in *Incidents) RateLimited() { in.add("rate", "", incident{time.Now(), "", "limits.rpc_rate"}) }

func (in *Incidents) record(kind string, r slog.Record) {
	var (
		member, reason string
		all            []string
	)
	message, address, _ := strings.Cut(r.Message, " from=") // memberlist's messages have no attributes
	address = hostOf(address)
	r.Attrs(func(a slog.Attr) bool {
		switch a.Key {
		case "detail", "attempt", "retry_in", "suppressed":
			return true
		case "member":
			member = a.Value.String()
		case "address":
			address = a.Value.String()
		case "from":
			address = hostOf(a.Value.String())
		case "reason", "error":
			reason = a.Value.String()
		}
		all = append(all, a.String())
		return true
	})
	switch {
	case kind != incidentJoin && kind != incidentRefusal:
		message = strings.Join(all, ", ")
	case reason != "":
		message = reason
	}
	in.add(kind, address, incident{time.Now(), member, shorten(message)})
}

// hostOf removes the port of a source address, which changes with every connection.
func hostOf(address string) string {
	if at, err := netip.ParseAddrPort(address); err == nil {
		return at.Addr().Unmap().String()
	}
	return ""
}

func (in *Incidents) add(kind, address string, i incident) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.latest == nil {
		in.latest, in.refusals = map[string]incident{}, map[string]incident{}
	}
	if kind != incidentRefusal {
		in.latest[kind] = i
		return
	}
	maps.DeleteFunc(in.refusals, func(other string, old incident) bool { return other == address || !old.isRecent() })
	if address != "" && len(in.refusals) < maxRefusals {
		in.refusals[address] = i
	}
}

// recent returns the recent incidents, and the latest error of joining at any time.
func (in *Incidents) recent() (faults []Fault, refusals []Refusal, join string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, kind := range slices.Sorted(maps.Keys(in.latest)) {
		if i := in.latest[kind]; kind != incidentJoin && i.isRecent() {
			faults = append(faults, Fault{Kind: kind, Detail: fmt.Sprintf("%v ago, %s", time.Since(i.at).Round(time.Second), i.text)})
		}
	}
	for address, i := range in.refusals {
		if i.isRecent() {
			refusals = append(refusals, Refusal{Address: address, Member: shorten(i.member), Reason: i.text, Age: time.Since(i.at)})
		}
	}
	return faults, refusals, in.latest[incidentJoin].text
}

// tap is the log handler of [Incidents.Attach].
type tap struct {
	base slog.Handler
	to   *Incidents
}

// Enabled implements [slog.Handler].
func (t tap) Enabled(ctx context.Context, l slog.Level) bool {
	return l >= slog.LevelWarn || t.base.Enabled(ctx, l)
}

// WithAttrs implements [slog.Handler].
func (t tap) WithAttrs(attrs []slog.Attr) slog.Handler { return tap{t.base.WithAttrs(attrs), t.to} }

// WithGroup implements [slog.Handler].
func (t tap) WithGroup(name string) slog.Handler { return tap{t.base.WithGroup(name), t.to} }

// Handle implements [slog.Handler].
func (t tap) Handle(ctx context.Context, r slog.Record) error {
	if r.Level >= slog.LevelWarn {
		for _, w := range watched {
			if strings.HasPrefix(r.Message, w.message) {
				t.to.record(w.kind, r)
			}
		}
	}
	if !t.base.Enabled(ctx, r.Level) {
		return nil
	}
	return t.base.Handle(ctx, r)
}
