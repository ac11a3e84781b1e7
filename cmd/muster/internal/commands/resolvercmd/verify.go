package resolvercmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
)

// probePrefix starts the DNS name that the command uses as a test. The name encodes probeAddress in
// hexadecimal, so an agent can answer it without a server, a token or a registered service.
const (
	probePrefix  = "c0000201.addr.dc1."
	probeAddress = "192.0.2.1"
)

func (r *runner) query(ctx context.Context, server string) error {
	name := probePrefix + r.domain
	found, err := r.lookup(ctx, server, name)
	if err == nil && (len(found) != 1 || found[0].Unmap().String() != probeAddress) {
		err = fmt.Errorf("got %v, want %s", found, probeAddress)
	}
	if err != nil {
		return fmt.Errorf("%s does not resolve the test name %s: %w", server, name, err)
	}
	return nil
}

func (r *runner) checkAgent(ctx context.Context) error {
	if err := r.query(ctx, r.agent); err != nil {
		return fmt.Errorf("%w; start the agent, or set -dns-addr and -domain", err)
	}
	return nil
}

// compare verifies that the system resolver gives the same answer for the test name as the agent.
// With -docker, it also verifies the DNS server that containers use.
func (r *runner) compare(ctx context.Context) error {
	if err := r.checkAgent(ctx); err != nil {
		return err
	}
	name := probePrefix + r.domain
	if out, _ := r.run(ctx, "getent ahostsv4 "+name); !strings.HasPrefix(out, probeAddress+" ") {
		return fmt.Errorf("the agent resolves the test name %s, but the system resolver does not; forwarding requires %s, "+
			"systemd 252.3 or later, and the name server 127.0.0.53 in /etc/resolv.conf", name, unitName)
	}
	if r.docker {
		return r.query(ctx, linkAddress+":53")
	}
	return nil
}

// verify retries compare for up to settleTimeout, because systemd-resolved takes time to apply new
// settings.
func (r *runner) verify(ctx context.Context) error {
	if r.dryRun {
		return nil
	}
	for deadline := time.Now().Add(settleTimeout); ctx.Err() == nil; backoff.Sleep(ctx, settlePause) {
		if err := r.compare(ctx); err == nil || time.Now().After(deadline) {
			return err
		}
	}
	return context.Cause(ctx)
}
