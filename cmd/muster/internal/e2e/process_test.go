package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

const (
	// readyLimit bounds the start of a program. It allows for a busy machine.
	readyLimit = time.Minute
	// settleLimit bounds the wait for a change to become visible.
	settleLimit = 45 * time.Second
	// pollInterval is the pause between two attempts.
	pollInterval = 20 * time.Millisecond
)

var eventually = proctest.Eventually

// launch starts an agent without waiting for it.
func launch(t testing.TB, c *proctest.Config, flags ...string) *proctest.Agent {
	t.Helper()
	binary(t)
	a := &proctest.Agent{Config: c}
	a.Start(t, flags...)
	return a
}

// startServer starts an agent and waits until it knows a leader.
func startServer(t testing.TB, c *proctest.Config, flags ...string) *proctest.Agent {
	t.Helper()
	a := launch(t, c, flags...)
	a.AwaitLeader(t)
	return a
}

// writeDevConfig replaces a configuration with one for -dev, which sets only the ports.
func writeDevConfig(t testing.TB, c *proctest.Config) {
	t.Helper()
	if err := os.WriteFile(c.File(), []byte(c.Ports.HCL()), 0o600); err != nil {
		t.Fatal(err)
	}
}

// muster runs a command of the binary against an agent, with the token of its configuration.
func muster(t testing.TB, a *proctest.Agent, args ...string) clitest.Result {
	t.Helper()
	command := exec.Command(binary(t), args...)
	command.Env = append(os.Environ(), "MUSTER_HTTP_ADDR="+a.Address())
	if a.Token != "" {
		command.Env = append(command.Env, "MUSTER_HTTP_TOKEN="+a.Token)
	}
	return resultOf(t, command)
}

// startMuster starts a command of the binary in the background.
func startMuster(t testing.TB, args ...string) *proctest.Process {
	t.Helper()
	return proctest.Start(t, exec.Command(binary(t), args...))
}

// runMuster runs the binary and waits for it to exit.
func runMuster(t testing.TB, args ...string) clitest.Result {
	t.Helper()
	return resultOf(t, exec.Command(binary(t), args...))
}

func resultOf(t testing.TB, command *exec.Cmd) clitest.Result {
	t.Helper()
	var out, errs bytes.Buffer
	command.Stdout, command.Stderr = &out, &errs
	err := command.Run()
	if _, ok := err.(*exec.ExitError); err != nil && !ok {
		t.Fatal(err)
	}
	return clitest.Result{Out: out.String(), Err: errs.String(), Code: command.ProcessState.ExitCode()}
}

// lookupDNS sends a DNS query to an agent over UDP.
func lookupDNS(ctx context.Context, p *proctest.Agent, name string, kind uint16) (*dns.Msg, error) {
	question := new(dns.Msg)
	question.SetQuestion(name, kind)
	client := &dns.Client{Timeout: time.Second}
	reply, _, err := client.ExchangeContext(ctx, question, p.DNSAddress())
	return reply, err
}

// expectPorts waits until the SRV records of name have exactly the ports in want. If want is empty,
// it waits for NXDOMAIN.
func expectPorts(t testing.TB, p *proctest.Agent, name string, want ...uint16) {
	t.Helper()
	eventually(t, settleLimit, fmt.Sprintf("%s has the ports %v", name, want), func(ctx context.Context) error {
		reply, err := lookupDNS(ctx, p, name, dns.TypeSRV)
		if err != nil {
			return err
		}
		wantCode := dns.RcodeSuccess
		if len(want) == 0 {
			wantCode = dns.RcodeNameError
		}
		if reply.Rcode != wantCode || len(reply.Answer) != len(want) {
			return fmt.Errorf("got %s with %d answers", dns.RcodeToString[reply.Rcode], len(reply.Answer))
		}
		for _, record := range reply.Answer {
			srv, ok := record.(*dns.SRV)
			if !ok || !slices.Contains(want, srv.Port) {
				return fmt.Errorf("got %s", record)
			}
		}
		return nil
	})
}

// expectAddress waits until the A records of a name are this address.
func expectAddress(t testing.TB, p *proctest.Agent, name string, want netip.Addr) {
	t.Helper()
	eventually(t, settleLimit, fmt.Sprintf("%s has the address %s", name, want), func(ctx context.Context) error {
		reply, err := lookupDNS(ctx, p, name, dns.TypeA)
		if err != nil {
			return err
		}
		if len(reply.Answer) != 1 || !strings.HasSuffix(reply.Answer[0].String(), want.String()) {
			return fmt.Errorf("got %s with %v", dns.RcodeToString[reply.Rcode], reply.Answer)
		}
		return nil
	})
}

// launchBinary is like launch, but runs another build, such as a release.
func launchBinary(t testing.TB, path string, c *proctest.Config, flags ...string) *proctest.Agent {
	t.Helper()
	other := *c
	other.Binary = path
	return launch(t, &other, flags...)
}

// awaitOutput waits until a process has printed a text.
func awaitOutput(t testing.TB, p *proctest.Process, want string) {
	t.Helper()
	eventually(t, readyLimit, fmt.Sprintf("%s prints %q", p.Cmd, want), func(context.Context) error {
		if !strings.Contains(p.Output(), want) {
			return errors.New("it has not")
		}
		return nil
	})
}
