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

	"github.com/muster-sd/muster/agent/process/logging"
	"github.com/muster-sd/muster/internal/incident"
)

// Incidents of these kinds are not added to Report.Faults. They are reported in Report.JoinError
// and Report.Elections instead.
const (
	incidentJoin    = string(incident.Join)
	incidentElected = string(incident.Elected)
)

// Incidents remembers recent problems that a probe cannot reproduce later, such as logged warnings
// and failed client requests. It keeps the latest incidents of each kind, and the latest rejected
// join attempt from each address. The zero value is ready to use. The doctor quotes any warning
// that is logged repeatedly, even if it has no specific diagnosis for that warning.
// Incidents also holds each [incident.Lasting] fault until that fault ends.
type Incidents struct {
	mu       sync.Mutex
	latest   map[string][]occurrence // by kind, with the newest last
	refusals map[string]occurrence
	lasting  map[incident.Kind]map[string]occurrence // by kind and subject
}

type occurrence struct {
	at time.Time
	// subject distinguishes incidents of the same kind, and text describes the latest event. For a
	// rejected join attempt, subject is the name of the rejected member.
	subject, text string
	// cause classifies why a join was rejected or failed. It is empty if the reason is unknown.
	cause incident.Kind
	// began is the time of the first event in the current series, and count is the number of events
	// since then.
	began time.Time
	count int
}

func (i occurrence) isRecent() bool { return time.Since(i.at) < incidentWindow }

// Attach returns a logger that writes to l, and also records incidents. It records messages of
// the level Info and above even if l's log level suppresses them.
func (in *Incidents) Attach(l *slog.Logger) *slog.Logger {
	return slog.New(incidentHandler{l.Handler(), in, ""})
}

// RateLimited records that this agent has exceeded limits.rpc_rate, its rate limit for requests to
// the servers.
func (in *Incidents) RateLimited() {
	in.sample(kindRate.code, "", func() string { return "limits.rpc_rate" })
}

func (in *Incidents) record(of incident.Kind, lasting *incident.Lasting, component string, r slog.Record) {
	var (
		member, reason, name string
		all                  []string
		kind, cause          = string(of), incident.Kind("")
	)
	// The memberlist library puts the peer's address into the message text instead of an attribute.
	message, address, _ := strings.Cut(r.Message, " from=")
	address = hostOf(address)
	r.Attrs(func(a slog.Attr) bool {
		switch a.Key {
		case "detail":
			// This attribute is a clearer wording of a message whose text must stay stable, so
			// prefer it.
			message = a.Value.String()
			return true
		case "attempt", "retry_in", "suppressed", "incident":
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
			if err, ok := a.Value.Any().(error); ok {
				cause = joinFaultOf(err)
			}
		}
		all = append(all, a.String())
		return true
	})
	if isJoinFault(of) {
		of, cause = incident.Refusal, of
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	switch attributes := strings.Join(all, ", "); {
	case lasting != nil:
		in.track(*lasting, attributes)
	case of == incident.Refusal:
		in.refuse(address, occurrence{at: time.Now(), subject: shorten(member), text: shorten(cmp.Or(reason, message)), cause: cause})
	case kind == incidentJoin:
		in.count(kind, "", cmp.Or(reason, message))
		in.latest[kind][0].cause = cause
	case kind == kindDNSFailed.code:
		in.count(kind, name, attributes)
	case kind == kindLogged.code || kind == kindDataReplaced.code || (kinds[kind] != nil && kinds[kind].check == checkClient):
		in.count(kind, component+message, strings.Trim(component+": "+message+": "+attributes, ": "))
	default:
		in.count(kind, "", attributes)
	}
}

// hostOf returns the IP address of an IP:port string, or "" if the string has another form. Callers
// drop the port of a source address because it changes with every connection.
func hostOf(address string) string {
	if at, err := netip.ParseAddrPort(address); err == nil {
		return at.Addr().Unmap().String()
	}
	return ""
}

// count records an event, and merges it with a recent incident of the same kind and subject. If the
// kind already has maxPerKind other subjects, count evicts the oldest. The caller must hold in.mu.
func (in *Incidents) count(kind, subject, text string) {
	if in.latest == nil {
		in.latest = map[string][]occurrence{}
	}
	now, list := time.Now(), in.latest[kind]
	next := occurrence{at: now, subject: strings.Clone(shorten(subject)), text: strings.Clone(shorten(text)), began: now, count: 1}
	if i := slices.IndexFunc(list, func(old occurrence) bool { return old.subject == next.subject }); i >= 0 {
		if list[i].isRecent() {
			next.began, next.count = list[i].began, list[i].count+1
		}
		list = slices.Delete(list, i, i+1)
	} else if len(list) == maxPerKind {
		list = slices.Delete(list, 0, 1)
	}
	in.latest[kind] = append(list, next)
}

// track records the beginning, a new cause or the end of a lasting fault. The caller must hold
// in.mu.
func (in *Incidents) track(l incident.Lasting, text string) {
	if l.Ended {
		delete(in.lasting[l.Kind], l.Subject)
		return
	}
	if in.lasting == nil {
		in.lasting = map[incident.Kind]map[string]occurrence{}
	}
	if in.lasting[l.Kind] == nil {
		in.lasting[l.Kind] = map[string]occurrence{}
	}
	began := cmp.Or(in.lasting[l.Kind][l.Subject].began, time.Now())
	in.lasting[l.Kind][l.Subject] = occurrence{began: began, text: strings.Clone(shorten(text))}
}

// refuse records that a join attempt from an address was rejected, replacing any earlier record for
// that address. The caller must hold in.mu.
func (in *Incidents) refuse(address string, i occurrence) {
	if in.refusals == nil {
		in.refusals = map[string]occurrence{}
	}
	maps.DeleteFunc(in.refusals, func(other string, old occurrence) bool { return other == address || !old.isRecent() })
	if address != "" && len(in.refusals) < maxRefusals {
		in.refusals[address] = i
	}
}

// recent returns the incidents and the rejected join attempts that occurred within incidentWindow.
// It also returns the lasting faults that have not ended, and this agent's own latest failure to
// join, however old they are.
func (in *Incidents) recent() (faults []Fault, refusals []RejectedJoin, join occurrence) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, kind := range slices.Sorted(maps.Keys(in.latest)) {
		for _, i := range in.latest[kind] {
			switch {
			case kind == incidentJoin:
				join = i
			case kind == incidentElected, !i.isRecent():
			case kind != kindLogged.code || (i.at.Sub(i.began) >= minDuration && time.Since(i.at) < 2*ongoingWindow):
				faults = append(faults, i.fault(kind))
			}
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(in.lasting)) {
		subjects := slices.Sorted(maps.Keys(in.lasting[kind]))
		for _, subject := range subjects[:min(len(subjects), maxPerKind)] {
			i := in.lasting[kind][subject]
			faults = append(faults, Fault{Kind: string(kind), Detail: fmt.Sprintf("for %v, %s", time.Since(i.began).Round(time.Second), i.text)})
		}
	}
	for address, i := range in.refusals {
		if i.isRecent() {
			refusals = append(refusals, RejectedJoin{Address: address, Member: i.subject, Reason: i.text, Kind: i.cause, Age: time.Since(i.at)})
		}
	}
	return faults, refusals, join
}

func (i occurrence) fault(kind string) Fault {
	age := time.Since(i.at).Round(time.Second)
	lasted := i.at.Sub(i.began)
	frequent := i.count >= minRepeats && lasted < time.Duration(i.count)*ongoingWindow
	f := Fault{Kind: kind, Detail: fmt.Sprintf("%v ago, %s", age, i.text), Confirmed: frequent && lasted >= minDuration && age < ongoingWindow}
	if i.count > 1 {
		f.Detail = fmt.Sprintf("at least %d times, last %s", i.count, f.Detail)
	}
	if kind == kindDNSMissing.code || kind == kindDNSFailed.code {
		f.query = i.subject
	}
	return f
}

// elections returns how many times this server has recently become the leader.
func (in *Incidents) elections() int {
	in.mu.Lock()
	defer in.mu.Unlock()
	if list := in.latest[incidentElected]; len(list) > 0 && list[0].isRecent() {
		return list[0].count
	}
	return 0
}

// kindOf returns the [incident.Kind] that a log record has among its attributes, or "" if it has
// none. lasting is nil unless the record begins or ends a lasting fault.
func kindOf(r slog.Record) (kind incident.Kind, lasting *incident.Lasting) {
	r.Attrs(func(a slog.Attr) bool {
		if a.Value.Kind() == slog.KindLogValuer {
			switch v := a.Value.Any().(type) {
			case incident.Kind:
				kind = v
			case incident.Lasting:
				kind, lasting = v.Kind, &v
			}
		}
		return kind == ""
	})
	return kind, lasting
}

// incidentHandler is the log handler that [Incidents.Attach] installs. It records incidents, and
// forwards log records to the base handler.
type incidentHandler struct {
	base      slog.Handler
	to        *Incidents
	component string
}

// Enabled implements [slog.Handler].
func (t incidentHandler) Enabled(ctx context.Context, l slog.Level) bool {
	return l >= slog.LevelInfo || t.base.Enabled(ctx, l)
}

// WithAttrs implements [slog.Handler].
func (t incidentHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	for _, a := range attrs {
		if a.Key == logging.ComponentKey {
			t.component = a.Value.String()
		}
	}
	return incidentHandler{t.base.WithAttrs(attrs), t.to, t.component}
}

// WithGroup implements [slog.Handler].
func (t incidentHandler) WithGroup(name string) slog.Handler {
	return incidentHandler{t.base.WithGroup(name), t.to, t.component}
}

// Handle implements [slog.Handler].
func (t incidentHandler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level >= slog.LevelInfo {
		if kind, lasting := kindOf(r); kind != incident.Probed && (kind != "" || r.Level >= slog.LevelWarn) {
			t.to.record(cmp.Or(kind, incident.Kind(kindLogged.code)), lasting, t.component, r)
		}
	}
	if !t.base.Enabled(ctx, r.Level) {
		return nil
	}
	return t.base.Handle(ctx, r)
}
