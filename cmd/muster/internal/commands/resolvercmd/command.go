// Package resolvercmd implements "muster setup resolver", which configures systemd-resolved to
// forward queries for the agent's DNS domain to the agent. All other names must keep resolving
// while the agent is down.
//
// systemd-resolved selects DNS servers by domain only per network interface, and treats all global
// DNS= servers as equivalent. If the agent were a global server, as in configs/resolved.conf, it
// would also receive every query that matches no other routing domain, whatever Domains= says. The
// command therefore installs muster-resolver.service, which creates the dummy interface muster0.
// The agent is that interface's only DNS server, and the agent's domain is its only routing domain.
// The unit needs neither a particular network manager nor a running agent.
//
// With -docker, the command also makes systemd-resolved listen on the address of muster0, and sets
// that address as the DNS server in Docker's configuration. Docker must then be restarted, which
// stops its containers, so the command requires -restart-docker while any container runs.
//
// Docker must never be configured with an address where nothing listens. The command therefore
// activates each file before it writes the next: first the unit, then the listener, and Docker's
// configuration only after names resolve. -undo uses the reverse order. A failed or interrupted
// installation is reverted. A failed -undo only stops, because each of its intermediate states is
// safe.
//
// A loopback address as an interface's DNS server is reliable from systemd 252.3, which has the fix
// https://github.com/systemd/systemd/pull/25438. The setting DNSStubListenerExtra=, which creates
// the listener for containers, requires systemd 247.
package resolvercmd

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"os/signal"
	"regexp"
	"strings"
	"syscall"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// Command returns the command "resolver" of the group "setup".
func Command() *cli.Command {
	return &cli.Command{
		Name:    "resolver",
		Summary: "Resolve .consul names in all programs on this host",
		Details: `Run the command as root on a host with systemd-resolved and a running agent. It installs
muster-resolver.service, which makes the system resolver forward queries for the agent's
domain to the agent. Other names are not forwarded, so they still resolve while the agent
is down.

The command prints each change. It then tests the result by comparing the system
resolver's answer with the agent's answer. If the answers differ, it reverts its changes.`,
		Examples: []cli.Example{
			{Description: "Configure this host", Line: "muster setup resolver"},
			{Description: "Preview the changes for this host and its Docker containers", Line: "muster setup resolver -docker -dry-run"},
			{Description: "Remove the configuration", Line: "muster setup resolver -undo"},
		},
		New: func() cli.Runner { return &runner{root: "/", run: runProgram, lookup: lookup} },
	}
}

type runner struct {
	host
	out                                        io.Writer
	agent, domain                              string
	docker, restartDocker, dryRun, check, undo bool
}

func (r *runner) Define(flags *flag.FlagSet) {
	flags.StringVar(&r.agent, "dns-addr", "127.0.0.1:8600", "The loopback `address` and port on which the agent serves DNS.")
	flags.StringVar(&r.domain, "domain", "consul", "The agent's DNS `domain`.")
	flags.BoolVar(&r.docker, "docker", false, "Also make the names resolve inside Docker containers. This restarts Docker. Docker installed as a snap package is not supported.")
	flags.BoolVar(&r.restartDocker, "restart-docker", false, "Allow a restart of Docker while containers are running.")
	flags.BoolVar(&r.dryRun, "dry-run", false, "Print the changes without making them.")
	flags.BoolVar(&r.check, "check", false, "Only compare the system resolver's answer with the agent's.")
	flags.BoolVar(&r.undo, "undo", false, "Remove the configuration, including Docker's.")
}

func (r *runner) Run(streams cli.Streams, _ []string) error {
	r.out = streams.Out
	// A signal cancels the context. The current step then fails, and an installation in progress is
	// reverted.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	// Catch SIGPIPE. Otherwise a closed standard output could kill the process after it has changed
	// a file, but before the restart that activates the change.
	pipe := make(chan os.Signal, 1)
	signal.Notify(pipe, syscall.SIGPIPE)
	defer signal.Stop(pipe)
	return r.perform(ctx)
}

func (r *runner) perform(ctx context.Context) error {
	if err := r.validate(); err != nil {
		return err
	}
	action, done := r.install, fmt.Sprintf("The system resolver forwards .%s names to the agent.", r.domain)
	switch {
	case r.check:
		action = r.compare
	case r.undo:
		action, done = r.remove, "The resolver configuration is removed."
	}
	err := r.checkSnap(ctx)
	if err == nil {
		err = action(ctx)
	}
	switch {
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w; run this command as root", err)
	case err != nil:
		return err
	case r.dryRun:
		done = "Nothing was changed, because -dry-run is set."
	}
	fmt.Fprintln(r.out, done)
	return nil
}

// validate checks the flags. The values of -dns-addr and -domain are written into the unit file, so
// the checks also prevent them from injecting unit syntax.
func (r *runner) validate() error {
	if r.check && (r.undo || r.dryRun) {
		return errors.New("-check cannot be combined with -undo or -dry-run")
	}
	at, err := netip.ParseAddrPort(r.agent)
	if err != nil || !at.Addr().Is4() || !at.Addr().IsLoopback() || at.Port() == 0 {
		return fmt.Errorf("-dns-addr must be an IPv4 loopback address with a port, such as 127.0.0.1:8600, not %q", r.agent)
	}
	domain := strings.Trim(r.domain, ".")
	if len(domain) > maxDomain || !regexp.MustCompile(`^([\w-]{1,63}\.)+$`).MatchString(domain+".") {
		return fmt.Errorf("-domain must be a DNS name of at most %d bytes, not %q", maxDomain, r.domain)
	}
	r.domain = domain
	return nil
}
