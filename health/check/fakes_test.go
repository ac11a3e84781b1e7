package check

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/netip"
	"time"

	"github.com/muster-sd/muster/health"
)

// startCheck is like [Start], with fakes for the dependencies that o lacks.
func startCheck(d Definition, o Options) (*Runner, error) {
	o.Ports, o.Prober = cmp.Or[PortWatcher](o.Ports, steadyPorts{}), cmp.Or[PortProber](o.Prober, steadyPorts{})
	return Start(d, o)
}

// steadyPorts reports no change of any port.
type steadyPorts struct{}

func (steadyPorts) Watch([]netip.AddrPort, bool, func(PortChange)) func() { return func() {} }
func (steadyPorts) Probe(PortProbe) func()                                { return func() {} }

// observer is an [Observer] that confirms every failure, and calls those of its functions that are set.
type observer struct {
	ran               func(health.Status, time.Duration)
	notify, tolerated func(health.Status, string)
	causeChanged      func()
}

func (o observer) Confirm(context.Context, bool) bool { return true }

func (o observer) Ran(status health.Status, took time.Duration) {
	if o.ran != nil {
		o.ran(status, took)
	}
}

func (o observer) Notify(status health.Status, output string, tolerated bool) {
	if tolerated && o.tolerated != nil {
		o.tolerated(status, output)
	} else if o.notify != nil {
		o.notify(status, output)
	}
}

func (o observer) CauseChanged() {
	if o.causeChanged != nil {
		o.causeChanged()
	}
}

// Each of these functions implements an interface of [Options].
type (
	dialFunc   func(ctx context.Context, network, address string) (net.Conn, error)
	permitFunc func(Destination) error
	queueFunc  func(context.Context, func(context.Context) bool) func()
	certsFunc  func() *tls.Config
)

func (f dialFunc) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return f(ctx, network, address)
}

func (f permitFunc) Permit(to Destination) error { return f(to) }
func (f queueFunc) Add(ctx context.Context, run func(context.Context) bool) func() {
	return f(ctx, run)
}
func (f certsFunc) Checks() *tls.Config { return f() }
