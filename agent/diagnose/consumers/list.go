package consumers

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/muster-sd/muster/catalog/consumer"
)

// listing describes the consumers of a service at one agent.
type listing struct {
	// Consumers lists the clients, beginning with those that have an outdated instance list.
	// Omitted is the number of clients that were cut from the end of the list.
	Consumers []consumer.Consumer
	Omitted   int
	// Reach is how far back in time the agent has recorded all lookups of the service.
	Reach time.Duration
	// Cached is how much longer some clients may keep using outdated responses from their own
	// caches, even though their most recent response was up to date.
	Cached time.Duration
	// TTL is the longest time for which any of the clients may cache a response.
	TTL time.Duration `json:",omitempty"`
	// SinceStart is set if the agent has dropped no record of this service since it started. The
	// field Reach then equals the agent's uptime.
	SinceStart bool `json:",omitempty"`
	// XDSUptime is the agent's uptime if it serves xDS and started less than reconnectTime ago, so
	// that xDS clients from before its restart may still be reconnecting. Otherwise it is zero.
	XDSUptime time.Duration `json:",omitempty"`
}

func (l *listing) isBehind() bool {
	return len(l.Consumers) > 0 && l.Consumers[0].State == consumer.Behind
}

// truncate keeps the first n consumers. If any consumer has an outdated list, it keeps at least
// one, so that the listing still shows this.
func (l *listing) truncate(n int) {
	if l.isBehind() {
		n = max(n, 1)
	}
	if n < len(l.Consumers) {
		l.Omitted += len(l.Consumers) - n
		l.Consumers = slices.Clone(l.Consumers[:n])
	}
}

// list returns the consumers of a service, and says for each whether it has the required version of
// the instance list.
//
// If the parameter wake is true, the method also makes the blocking queries and streams with an
// outdated index return. A blocking query does not return while its result stays the same, so its
// client could otherwise never acknowledge the new index.
func (t *Table) list(service string, want target, wake bool) listing {
	clients, out := t.observe(t.hashService(service), want, wake)
	out.Consumers = slices.SortedFunc(maps.Values(clients), compareConsumers)
	out.truncate(maxReportRows)
	return out
}

func (t *Table) observe(service uint64, want target, wake bool) (map[uint64]consumer.Consumer, listing) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.now()
	clients, out := map[uint64]consumer.Consumer{}, listing{Reach: t.reach(service, now)}
	out.SinceStart = out.Reach == now
	for _, r := range t.rows.all() {
		if r.service != service {
			continue
		}
		c := r.describe(now)
		c.State = t.stateOf(r, want, wake, now)
		out.TTL = max(out.TTL, r.ttl)
		if c.State != consumer.Behind {
			out.Cached = max(out.Cached, r.cachedUntil-now, t.pollCached(r, want, now))
		}
		if other, ok := clients[r.client]; ok {
			c.Watching, c.Age = c.Watching || other.Watching, min(c.Age, other.Age)
			c.PassingFalse = c.PassingFalse || other.PassingFalse
			if urgency(other.State) > urgency(c.State) {
				c.State = other.State
			}
		}
		clients[r.client] = c
	}
	return clients, out
}

// stateOf returns the state of the client query that r records: whether the client has the required
// version of the instance list, has an older version, or no longer uses the service.
func (t *Table) stateOf(r *row, want target, wake bool, now time.Duration) (state consumer.State) {
	if r.isOpen() {
		state = r.watch.stateOf(want, wake, now)
	} else {
		o := observation{has: r.has, empty: r.empty, silence: t.silence(r, now), ttl: r.ttl, reconnects: channels[r.channel] == consumer.XDS}
		o.denied = r.label != nil && r.label.denied > 0 && now-r.label.denied < reconnectTime
		if state = want.stateOf(o); state == consumer.Behind && wake {
			o.silence = max(o.silence, t.ignored(r, want, now))
			state = want.stateOf(o)
		}
	}
	// A client that sends passing=false counts as active for adviceTime, even if it has been silent
	// for long enough to look idle. Spring Cloud, for example, polls only when it needs to call the
	// service, and then gets the failed instances too.
	active := state == consumer.Current || (state == consumer.Idle && r.passingFalse && now-r.last < adviceTime)
	getsUnavailable := r.ignoresHealth && want.InCatalog && !(r.passingFalse && want.OnlyDrained)
	if active && getsUnavailable && !r.empty {
		return consumer.IgnoresHealth
	}
	return state
}

// pollCached returns how much longer a client that polls over HTTP, or looks up addresses in DNS,
// may use an instance list that is older than the required version. The result is not positive if
// that time has passed.
//
// A client can have several caches that poll separately, so one up-to-date poll does not show that
// all of them are up to date. An HTTP response has no TTL, so each outdated response is assumed to
// be in use for want.Idle. A client that watches all checks is exempt, because it polls again after
// every change.
//
// The processes behind one DNS resolver look like one client, and some ignore an address's TTL, as
// the JVM does. Such a process can get the address from the resolver until the TTL expires, and is
// assumed to keep it for want.Idle from then on.
func (t *Table) pollCached(r *row, want target, now time.Duration) time.Duration {
	last := r.polledEarlier
	if !want.isMetBy(r.has) {
		last = max(last, r.polled)
	}
	if last == 0 || t.runningCatalogWatch(r.client, now) != nil {
		return 0
	}
	return last + r.ttl + want.Idle - now
}

func (r *row) describe(now time.Duration) consumer.Consumer {
	c := consumer.Consumer{Channel: channels[r.channel], Watching: r.isOpen()}
	if !c.Watching {
		c.Age = now - r.last
	}
	c.PassingFalse = r.passingFalse && c.Age < adviceTime
	if r.hasAddress {
		c.Address = netip.AddrFrom16(r.address).Unmap().String()
	}
	if r.label != nil {
		c.Program, c.AccessorID = r.label.program, r.label.accessor
	}
	return c
}

// stateOf returns the state of a watch that has running requests. The watch is up to date only if
// all of those requests are. If the parameter wake is true, stateOf also wakes the outdated
// requests that have been blocked for wakeAfter.
func (w *watch) stateOf(want target, wake bool, now time.Duration) consumer.State {
	state := consumer.Current
	for _, q := range w.open {
		if want.isMetBy(q.has()) {
			continue
		}
		if state = consumer.Behind; wake && q.wake != nil && now-q.since >= wakeAfter {
			q.since = now
			q.wake()
		}
	}
	return state
}
