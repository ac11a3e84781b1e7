package doctor

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/logging"
)

// Incidents of these kinds are not reported as faults of the agent that logs them.
const (
	incidentJoin    = "join"    // this agent cannot join
	incidentRefusal = "refusal" // this agent does not admit another one
	incidentElected = "elected" // this server became the leader
	incidentProbed  = "probed"  // a probe reports the fault for as long as it lasts
)

// electedMessage is the only watched message below the level of warnings.
const electedMessage = "cluster leadership acquired"

// watched maps the beginnings of warnings to kinds of faults. These are the events that no probe can repeat.
// The first match applies. Other warnings have the kind "logged".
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
	{"denied a request", "client-denied"},
	{"closed a ZooKeeper connection", "client-failed"},
	{"refused a ZooKeeper write", "client-limited"},
	{"rejected a connection", "client-rejected"},
	{"DNS lookup failed", "dns-failed"},
	{"This agent moved to another cluster", "data-replaced"},
	{"The archive that was restored is that of another cluster", "data-replaced"},
	{electedMessage, incidentElected},
	{"Check is now critical", incidentProbed},
	{"Sync blocked by ACLs", incidentProbed},
}

// Incidents holds the latest events of each kind, and the latest refusal of each address. The zero value is ready.
type Incidents struct {
	mu       sync.Mutex
	latest   map[string][]incident // the newest last
	refusals map[string]incident
}

type incident struct {
	at time.Time
	// subject tells the incidents of one kind apart. That of a refusal is the member.
	subject, text string
	// count is the number of events since began.
	began time.Time
	count int
}

func (i incident) isRecent() bool { return time.Since(i.at) < incidentWindow }

// Attach returns a logger that writes like l, and records its warnings whatever the log level.
func (in *Incidents) Attach(l *slog.Logger) *slog.Logger { return slog.New(tap{l.Handler(), in, ""}) }

// RateLimited records that this agent has exceeded its limit of requests to the servers.
func (in *Incidents) RateLimited() {
	in.sample("rate", "", func() string { return "limits.rpc_rate" })
}

func (in *Incidents) record(kind, component string, r slog.Record) {
	var (
		member, reason, name string
		all                  []string
	)
	message, address, _ := strings.Cut(r.Message, " from=") // memberlist's messages have no attributes
	address = hostOf(address)
	r.Attrs(func(a slog.Attr) bool {
		switch a.Key {
		case "detail": // restates a stable phrase in standard terms
			message = a.Value.String()
			return true
		case "attempt", "retry_in", "suppressed":
			return true
		case "member":
			member = a.Value.String()
		case "name":
			name = a.Value.String()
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
	in.mu.Lock()
	defer in.mu.Unlock()
	switch attributes := strings.Join(all, ", "); {
	case kind == incidentRefusal:
		in.refuse(address, incident{at: time.Now(), subject: shorten(member), text: shorten(cmp.Or(reason, message))})
	case kind == incidentJoin:
		in.count(kind, "", cmp.Or(reason, message))
	case kind == "dns-failed":
		in.count(kind, name, attributes)
	case kind == "logged" || kind == "data-replaced" || faultKinds[kind].check == checkClient:
		in.count(kind, component+message, strings.Trim(component+": "+message+": "+attributes, ": "))
	default:
		in.count(kind, "", attributes)
	}
}

// hostOf removes the port of a source address, which changes with every connection.
func hostOf(address string) string {
	if at, err := netip.ParseAddrPort(address); err == nil {
		return at.Addr().Unmap().String()
	}
	return ""
}

// count adds an event to the incident with its subject, which may displace the oldest one. The caller holds mu.
func (in *Incidents) count(kind, subject, text string) {
	if in.latest == nil {
		in.latest = map[string][]incident{}
	}
	now, list := time.Now(), in.latest[kind]
	next := incident{at: now, subject: strings.Clone(shorten(subject)), text: strings.Clone(shorten(text)), began: now, count: 1}
	if i := slices.IndexFunc(list, func(old incident) bool { return old.subject == next.subject }); i >= 0 {
		if list[i].isRecent() {
			next.began, next.count = list[i].began, list[i].count+1
		}
		list = slices.Delete(list, i, i+1)
	} else if len(list) == maxPerKind {
		list = slices.Delete(list, 0, 1)
	}
	in.latest[kind] = append(list, next)
}

// refuse records the latest refusal of an address. The caller holds mu.
func (in *Incidents) refuse(address string, i incident) {
	if in.refusals == nil {
		in.refusals = map[string]incident{}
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
		for _, i := range in.latest[kind] {
			switch {
			case kind == incidentJoin:
				join = i.text
			case kind == incidentElected, !i.isRecent():
			case kind != "logged" || i.at.Sub(i.began) >= minDuration && time.Since(i.at) < 2*ongoingWindow:
				faults = append(faults, i.fault(kind))
			}
		}
	}
	for address, i := range in.refusals {
		if i.isRecent() {
			refusals = append(refusals, Refusal{Address: address, Member: i.subject, Reason: i.text, Age: time.Since(i.at)})
		}
	}
	return faults, refusals, join
}

func (i incident) fault(kind string) Fault {
	age := time.Since(i.at).Round(time.Second)
	lasted := i.at.Sub(i.began)
	frequent := i.count >= minRepeats && lasted < time.Duration(i.count)*ongoingWindow
	f := Fault{Kind: kind, Detail: fmt.Sprintf("%v ago, %s", age, i.text), Confirmed: frequent && lasted >= minDuration && age < ongoingWindow}
	if i.count > 1 {
		f.Detail = fmt.Sprintf("at least %d times, last %s", i.count, f.Detail)
	}
	if kind == "dns-missing" || kind == "dns-failed" {
		f.query = i.subject
	}
	return f
}

// elections returns how often this server has recently become the leader.
func (in *Incidents) elections() int {
	in.mu.Lock()
	defer in.mu.Unlock()
	if list := in.latest[incidentElected]; len(list) > 0 && list[0].isRecent() {
		return list[0].count
	}
	return 0
}

// kindOf returns the kind of incident that a log message is.
func kindOf(message string) string {
	for _, w := range watched {
		if strings.HasPrefix(message, w.message) {
			return w.kind
		}
	}
	return "logged"
}

// tap is the log handler of [Incidents.Attach].
type tap struct {
	base      slog.Handler
	to        *Incidents
	component string
}

// Enabled implements [slog.Handler].
func (t tap) Enabled(ctx context.Context, l slog.Level) bool {
	return l >= slog.LevelWarn || t.base.Enabled(ctx, l)
}

// WithAttrs implements [slog.Handler].
func (t tap) WithAttrs(attrs []slog.Attr) slog.Handler {
	for _, a := range attrs {
		if a.Key == logging.ComponentKey {
			t.component = a.Value.String()
		}
	}
	return tap{t.base.WithAttrs(attrs), t.to, t.component}
}

// WithGroup implements [slog.Handler].
func (t tap) WithGroup(name string) slog.Handler {
	return tap{t.base.WithGroup(name), t.to, t.component}
}

// Handle implements [slog.Handler].
func (t tap) Handle(ctx context.Context, r slog.Record) error {
	if r.Level >= slog.LevelWarn || r.Message == electedMessage {
		if kind := kindOf(r.Message); kind != incidentProbed {
			t.to.record(kind, t.component, r)
		}
	}
	if !t.base.Enabled(ctx, r.Level) {
		return nil
	}
	return t.base.Handle(ctx, r)
}
