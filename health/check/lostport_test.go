package check

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/internal/sys/errno"
)

func TestLostPort(t *testing.T) {
	target := netip.MustParseAddrPort("192.0.2.1:80")
	failure := func(op, at string, err error) error {
		return &net.OpError{Op: op, Addr: net.TCPAddrFromAddrPort(netip.MustParseAddrPort(at)), Err: err}
	}
	outcomes := map[string]error{
		"up":        nil,
		"refused":   failure("dial", "192.0.2.1:80", errno.Refused),
		"no-host":   failure("dial", "192.0.2.1:80", errno.HostUnreachable),
		"timeout":   failure("dial", "192.0.2.1:80", os.ErrDeadlineExceeded),
		"cut":       failure("read", "192.0.2.1:80", errno.HostUnreachable),
		"nowhere":   &net.OpError{Op: "dial", Err: errno.Refused},
		"elsewhere": failure("dial", "192.0.2.1:81", errno.Refused),
	}
	// Each outcome lasts for 20 s. "known" means that the check has had results before.
	for steps, want := range map[string]bool{
		"up":                                 false,
		"refused":                            false,
		"known refused":                      true,
		"up refused":                         true,
		"up no-host":                         true,
		"up timeout":                         false,
		"up nowhere":                         false,
		"up cut":                             false,
		"up elsewhere":                       false,
		"timeout refused":                    false,
		"up refused timeout timeout timeout": true,
		"up refused up up":                   true,
		"up refused up up up up":             false,
		"up refused up up up up refused":     true,
		"up refused forget":                  false,
		"up refused forget refused":          false,
		"up refused forget up refused":       true,
	} {
		synctest.Test(t, func(t *testing.T) {
			var step atomic.Value
			step.Store("timeout")
			r, err := startCheck(Definition{TCP: target.String(), Interval: time.Second}, Options{
				HasRun: strings.HasPrefix(steps, "known"), Observer: observer{}, Logger: slog.New(slog.DiscardHandler),
				Network: dialFunc(func(context.Context, string, string) (net.Conn, error) {
					if err := outcomes[step.Load().(string)]; err != nil {
						return nil, err
					}
					conn, peer := net.Pipe()
					return conn, peer.Close()
				}),
			})
			if err != nil {
				t.Fatal(err)
			}
			defer r.Stop()
			for next := range strings.FieldsSeq(strings.TrimPrefix(steps, "known")) {
				if next == "forget" {
					r.ForgetLostPort()
					continue
				}
				step.Store(next)
				time.Sleep(20 * time.Second)
			}
			if got := r.LostPort(target); got != want || r.LostPort(netip.AddrPort{}) {
				t.Errorf("%s: got %t, want %t", steps, got, want)
			}
		})
	}
}
