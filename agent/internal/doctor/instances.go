package doctor

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

// instance is a service instance of this agent, with only its own checks.
type instance struct {
	local.InstanceState
	// addr is the published address. It is invalid for a host name.
	addr netip.Addr
}

// probeInstances compares the agent's registrations with their checks and the host's sockets.
func (p *Prober) probeInstances(ctx context.Context, n hostNetwork) []Fault {
	var all []instance
	for _, s := range first(p.Local.Services(), maxInstances) {
		if ctx.Err() != nil {
			break
		}
		if state, ok := p.Local.InstanceState(s.ID); ok {
			state.Checks = slices.DeleteFunc(state.Checks, func(c local.CheckDetail) bool { return c.Check.ServiceID == "" })
			addr, _ := netip.ParseAddr(cmp.Or(s.Address, p.Members.Addr().Addr().String()))
			all = append(all, instance{state, addr.Unmap()})
		}
	}
	faults := instanceFaults(all, p.Members.Addr().Addr(), n)
	if p.Refused != nil {
		faults = append(faults, refusedFaults(p.Refused(), p.Local.Services(), n)...)
	}
	return faults
}

func instanceFaults(all []instance, advertised netip.Addr, n hostNetwork) (faults []Fault) {
	bridge := netip.MustParsePrefix("172.17.0.0/16")
	for _, in := range all {
		replaced := slices.ContainsFunc(all, func(other instance) bool { return other.Service.Name == in.Service.Name && other.passes() })
		own := in.listenerFaults(n)
		for _, c := range in.Checks {
			if c.Check.Type == check.Displaced {
				own = append(own, faultf(kindCheckDisplaced, "shares its check ID")...)
				continue
			}
			isPending := !c.NextRun.IsZero() || health.AwaitsResult(c.Check.Status, c.Check.Output)
			if c.LastRun.IsZero() && isPending && c.Definition.Interval > 0 && c.Check.Status == health.Critical {
				continue // it has not run yet
			}
			own = slices.Concat(own, in.targetFaults(c, n), in.historyFaults(c, replaced))
			if !c.FromFile || !isLabelled(in.InstanceState) { // a label's check uses no proxy
				own = append(own, proxyFaults(c, http.ProxyFromEnvironment)...)
			}
		}
		if name := in.Service.Name; !in.FromFile && (strings.ContainsAny(name, ". /:") || len(name) > config.MaxLabel) { // files have a warning
			own = append(own, faultf(kindDNSName, "is named %q", name)...)
		}
		if bridge.Contains(in.addr) && !bridge.Contains(advertised) && !advertised.IsLoopback() && !isLabelled(in.InstanceState) {
			own = append(own, faultf(kindContainer, "at %s", in.addr)...)
		}
		for _, fault := range own {
			fault.Service, fault.Detail = in.Service.Name, in.Service.ID+" "+fault.Detail
			fault.Labelled = isLabelled(in.InstanceState)
			faults = append(faults, fault)
		}
	}
	return faults
}

func (in instance) passes() bool {
	return !slices.ContainsFunc(in.Checks, func(c local.CheckDetail) bool { return c.Check.Status == health.Critical })
}

func (in instance) endpoint() netip.AddrPort {
	return netip.AddrPortFrom(in.addr, uint16(in.Service.Port))
}

// target is the endpoint of a network check, without any credentials or path.
type target struct {
	text string
	addr netip.Addr // invalid for a host name
	port int
}

func targetOf(d *check.Definition) (target, bool) {
	u, err := url.Parse(cmp.Or(d.HTTP, "//"+cmp.Or(d.TCP, d.UDP, d.GRPC, d.H2PING)))
	if err != nil || u.Host == "" {
		return target{}, false
	}
	host := u.Hostname()
	if host == "localhost" || host == "" {
		host = "127.0.0.1"
	}
	addr, _ := netip.ParseAddr(host)
	port, _ := strconv.Atoi(cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme]))
	return target{u.Host, addr.Unmap(), port}, true
}

// listenerFaults finds a passing instance of this host at whose address nothing listens.
func (in instance) listenerFaults(n hostNetwork) []Fault {
	if isLabelled(in.InstanceState) {
		return nil // Docker can publish a port without a listener
	}
	port := in.Service.Port
	if !in.passes() || n.bound == nil || port == 0 || in.addr.IsLoopback() || !slices.Contains(n.own, in.addr) || n.listens(in.addr, port) {
		return nil
	}
	reason, misdirected := "it has no check", false
	for _, c := range in.Checks {
		switch t, ok := targetOf(c.Definition); {
		case !ok:
			reason = fmt.Sprintf("its %s check is %s", c.Check.Type, c.Check.Status)
		case t.port != port || (t.addr.IsValid() && !n.isOwn(t.addr)) || n.listens(t.addr, port):
			redirected := n.isOwn(t.addr) && n.listens(t.addr, t.port) && len(n.bound[port]) == 0 // as iptables can do without forwarding
			reason, misdirected = "its check tests "+t.text, !redirected
		case c.Definition.Interval*time.Duration(max(c.Definition.FailuresBeforeCritical, 1)) >= slowCheck:
			reason = fmt.Sprintf("its check has interval = %v and failures_before_critical = %d", c.Definition.Interval, c.Definition.FailuresBeforeCritical)
		case len(n.bound[port]) == 0 || !t.addr.IsLoopback():
			return nil // NAT serves the port, or the check is about to fail
		}
	}
	faults := faultf(kindNoListener, "is published at %s, and %s", in.endpoint(), reason)
	if others := n.bound[port]; len(others) > 0 {
		faults = faultf(kindOtherListener, "is published at %s, but the port is bound to %s", in.endpoint(), others[0])
	}
	faults[0].Confirmed = misdirected && !n.forwards
	return faults
}

// targetFaults finds a check that says nothing about the published endpoint.
func (in instance) targetFaults(c local.CheckDetail, n hostNetwork) []Fault {
	t, ok := targetOf(c.Definition)
	if !ok || !t.addr.IsValid() || !in.addr.IsValid() || isLabelled(in.InstanceState) {
		return nil
	}
	otherHost := t.addr != in.addr && !(n.isOwn(t.addr) && n.isOwn(in.addr))
	missesListener := c.Check.Status == health.Critical && n.isOwn(in.addr) && n.listens(in.addr, in.Service.Port) && !n.listens(t.addr, t.port)
	if otherHost || missesListener || (in.Service.Port == 0 && in.Service.SocketPath == "") {
		return faultf(kindCheckTarget, "is published at %s, but check %q tests %s", in.endpoint(), c.Check.ID, t.text)
	}
	return nil
}

// proxyFaults finds a failing HTTP check that goes through a proxy, whose errors look like those of the service.
func proxyFaults(c local.CheckDetail, proxyFor func(*http.Request) (*url.URL, error)) []Fault {
	target, err := url.Parse(c.Definition.HTTP)
	if err != nil || target.Host == "" || c.Check.Status == health.Passing {
		return nil
	}
	if proxy, _ := proxyFor(&http.Request{URL: target}); proxy != nil {
		return faultf(kindCheckProxy, "has check %q, which reaches %s through %s", c.Check.ID, target.Host, proxy.Host)
	}
	return nil
}

// historyFaults finds a check that keeps changing, or has been given up. replaced is set if this agent has a passing
// instance of the same service.
func (in instance) historyFaults(c local.CheckDetail, replaced bool) []Fault {
	age := time.Since(c.Since).Round(time.Second)
	switch d := c.Definition; {
	case strings.HasPrefix(c.Check.ID, health.ServiceMaintenancePrefix):
	case c.Flaps > minFlaps && age < incidentWindow:
		timing := fmt.Sprintf("interval %v", d.Interval)
		if d.TTL > 0 {
			timing = fmt.Sprintf("its updates may be further apart than its TTL of %v", d.TTL)
		}
		faults := faultf(kindCheckFlaps, "has check %q, which changed %d times within %v (%s)", c.Check.ID, c.Flaps, local.FlapWindow, timing)
		faults[0].Confirmed = c.Flaps >= manyFlaps && age < ongoingWindow
		return faults
	case c.Check.Status == health.Critical && !in.FromFile && c.RemoveAt.IsZero() && ((replaced && age > slowCheck) || age > orphanAge):
		return faultf(kindOrphan, "has been critical for %v", age)
	}
	return nil
}
