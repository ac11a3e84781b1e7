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
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/overview"
)

// instance is a service instance that is registered with this agent. Its Checks field omits the
// checks of the node.
type instance struct {
	local.InstanceState
	// addr is the IP address that discovery returns for the instance. It is the zero value if the
	// instance's address is a host name.
	addr netip.Addr
	// additional is the address that DNS returns in the other family, or the zero value.
	additional netip.Addr
}

// probeInstances looks for mistakes in the instances that are registered with this agent. It
// compares each instance's address and port with the targets of its checks, and with the host's
// listening sockets.
func (p *Prober) probeInstances(ctx context.Context, n hostNetwork) []Fault {
	node := &catalog.Node{Address: p.Members.Addr().Addr().String(), TaggedAddresses: map[string]string{
		"lan_ipv4": p.Started.AdvertiseIPv4.String(), "lan_ipv6": p.Started.AdvertiseIPv6.String(), // the text of a zero address is ignored
	}}
	var all []instance
	for _, s := range first(p.Local.Services(), maxInstances) {
		if ctx.Err() != nil {
			break
		}
		if state, ok := p.Local.InstanceState(s.ID); ok {
			state.Checks = slices.DeleteFunc(state.Checks, func(c local.CheckDetail) bool { return c.Check.ServiceID == "" })
			published := s.Published(node)
			all = append(all, instance{InstanceState: state, addr: published.MainIP, additional: published.Additional()})
		}
	}
	faults := instanceFaults(all, p.Members.Addr().Addr(), n)
	return append(faults, refusedFaults(p.HTTP.RefusedRegistrations(), p.Local.Services(), n)...)
}

func instanceFaults(all []instance, advertised netip.Addr, n hostNetwork) (faults []Fault) {
	bridge := netip.MustParsePrefix("172.17.0.0/16")
	for _, in := range all {
		replaced := slices.ContainsFunc(all, func(other instance) bool { return other.Service.Name == in.Service.Name && other.passes() })
		own := append(in.listenerFaults(n), in.additionalAddressFaults(n)...)
		for _, c := range in.Checks {
			if c.Check.Type == check.Displaced {
				own = append(own, faultf(kindCheckDisplaced, "shares its check ID")...)
				continue
			}
			isPending := !c.NextRun.IsZero() || health.AwaitsResult(c.Check.Status, c.Check.Output)
			if c.LastRun.IsZero() && isPending && c.Definition.Interval > 0 && c.Check.Status == health.Critical {
				continue // the check has not run yet
			}
			own = slices.Concat(own, in.targetFaults(c, n), in.historyFaults(c, replaced))
			if !c.FromFile || !isLabelled(in.InstanceState) { // checks from container labels never use a proxy
				own = append(own, proxyFaults(c, http.ProxyFromEnvironment)...)
			}
		}
		// For an instance from a configuration file, loading the configuration already warns about
		// the name.
		if name := in.Service.Name; !in.FromFile && (strings.ContainsAny(name, ". /:") || len(name) > config.MaxLabel) {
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

// target is the host and port to which a network check connects. It omits the credentials and the
// path of the check's URL.
type target struct {
	text string
	addr netip.Addr // the zero value if the host is a name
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

// listenerFaults returns a fault if an instance has an address of this host and no critical check,
// although nothing listens at its address and port.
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
			// The checked port has a listener, and the published port has none. An iptables rule
			// may redirect one port to the other, which works even if IP forwarding is off.
			redirected := n.isOwn(t.addr) && n.listens(t.addr, t.port) && len(n.bound[port]) == 0
			reason, misdirected = "its check tests "+t.text, !redirected
		case c.Definition.Interval*time.Duration(max(c.Definition.FailuresBeforeCritical, 1)) >= slowCheck:
			reason = fmt.Sprintf("its check has interval = %v and failures_before_critical = %d", c.Definition.Interval, c.Definition.FailuresBeforeCritical)
		case len(n.bound[port]) == 0 || !t.addr.IsLoopback():
			// Report nothing. Either NAT forwards the port although no socket listens on it, or the
			// check will soon fail and so reveal the fault.
			return nil
		}
	}
	faults := faultf(kindNoListener, "is published at %s, and %s", in.endpoint(), reason)
	if others := n.bound[port]; len(others) > 0 {
		faults = faultf(kindOtherListener, "is published at %s, but the port is bound to %s", in.endpoint(), others[0])
	}
	faults[0].Confirmed = misdirected && !n.forwards
	return faults
}

// additionalAddressFaults returns a fault if an instance listens at its main address, but not at
// its address of the other family. Most clients then fall back to the main address.
func (in instance) additionalAddressFaults(n hostNetwork) []Fault {
	port := in.Service.Port
	if isLabelled(in.InstanceState) || !in.passes() || !slices.Contains(n.own, in.additional) || !n.listens(in.addr, port) || n.listens(in.additional, port) {
		return nil
	}
	return faultf(kindOtherListener, "is also published at %s, but the port is bound to %s", netip.AddrPortFrom(in.additional, uint16(port)), n.bound[port][0])
}

// targetFaults returns a fault if a check does not test the address that discovery returns for the
// instance. That is the case if the check targets another host, or fails at an unused port although
// the instance's port has a listener, or if the instance has no port.
func (in instance) targetFaults(c local.CheckDetail, n hostNetwork) []Fault {
	t, ok := targetOf(c.Definition)
	if !ok || !t.addr.IsValid() || !in.addr.IsValid() || isLabelled(in.InstanceState) {
		return nil
	}
	otherHost := t.addr != in.addr && !(n.isOwn(t.addr) && n.isOwn(in.addr))
	published := in.Service.Port
	if slices.ContainsFunc(in.Service.Ports, func(p catalog.NamedPort) bool { return p.Port == t.port }) {
		published = t.port // the check of a named port says nothing about the default port
	}
	missesListener := c.Check.Status == health.Critical && n.isOwn(in.addr) && n.listens(in.addr, published) && !n.listens(t.addr, t.port)
	if otherHost || missesListener || (in.Service.Port == 0 && in.Service.SocketPath == "") {
		return faultf(kindCheckTarget, "is published at %s, but check %q tests %s", in.endpoint(), c.Check.ID, t.text)
	}
	return nil
}

// proxyFaults returns a fault if a failing HTTP check is sent through a proxy. The proxy's errors
// are easily mistaken for errors of the service.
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

// historyFaults returns a fault if a check is flapping, or if it has been critical for so long that
// the instance seems abandoned. replaced says that this agent has a passing instance of the same
// service, in which case the instance counts as abandoned sooner.
func (in instance) historyFaults(c local.CheckDetail, replaced bool) []Fault {
	age := time.Since(c.Since).Round(time.Second)
	switch d := c.Definition; {
	case overview.KindOf(c.Check.ID) == overview.Maintenance:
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
