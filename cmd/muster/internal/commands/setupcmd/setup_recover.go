package setupcmd

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/auth/access"
	"github.com/muster-sd/muster/agent/process/datadir"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/quorum"
	"github.com/muster-sd/muster/cmd/muster/internal/revival"
	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

// recoveryRecord is the file that names the snapshot and the first server of an unfinished
// recovery. It is written after the first server has received the snapshot and all other servers
// were found to be empty. Any Raft data that appears on them later therefore belongs to the
// recovered cluster.
const recoveryRecord = "cluster.recovery"

// These constants are the exit statuses of probeScript. The script exits with 0 if the server is
// stopped and has no data.
const (
	hostLacksMuster = 10 + iota
	hostPrepared
	hostHasData
	hostRunning
)

// probeScript returns a shell script whose exit status reports the state of a server's host.
func probeScript() string {
	return fmt.Sprintf(`command -v muster >/dev/null || exit %d; `+
		`sudo sh -c 'test ! -e "$1/%s" || exit %d; if ls -A "$1/raft" 2>/dev/null | grep -qvx lost+found; then exit %d; fi' sh %s; `+
		`if systemctl is-active --quiet muster; then exit %d; fi`,
		hostLacksMuster, datadir.RecoveryFile, hostPrepared, hostHasData, dataDir, hostRunning)
}

// resetIndex finds the index in the error of a rejected ACL bootstrap, whose text is part of the API.
var resetIndex = regexp.MustCompile(`\(reset index: (\d+)\)`)

func setupRecoverCommand() *cli.Command {
	return &cli.Command{
		Name:      "recover",
		Summary:   "Recover a secure cluster from a snapshot after the loss of all servers",
		Arguments: "DIR SNAPSHOT",
		MinArgs:   2, MaxArgs: 2,
		Details: `Give the new hosts the names and addresses of the servers in DIR, and install the package
on them. Do not start their agents. The command installs their files as "muster setup
push" does, starts one server from the snapshot, repairs the ACL tokens as described
below, and adds the other servers. It returns once those servers are voters. If the
command fails, run it again with the same snapshot.

The command changes no host if any of the servers is running, has Raft data or cannot be
reached.

To repair the tokens, the command does what "muster setup acl" does after a restore. It
also creates the management token if the snapshot lacks it, and each token whose secret
was generated after the snapshot was taken. If you have revoked one of those tokens
manually, first delete its file in DIR, or the token becomes valid again. The command
does not create other missing tokens. It lists them, with the command that creates them.`,
		Examples: []cli.Example{{Description: "Recover all servers from a snapshot", Line: "muster setup recover cluster backup.snap"}},
		New:      func() cli.Runner { return &setupRecoverRunner{listens: listens, findLeader: findLeader} },
	}
}

type setupRecoverRunner struct {
	skip       cli.ListFlag
	timeout    time.Duration
	listens    func(netip.Addr) bool
	findLeader func(*deployment) (*api.Client, error)
}

func (r *setupRecoverRunner) Define(flags *flag.FlagSet) {
	flags.Var(&r.skip, "skip", "Leave out the server with this `name`, whose host is permanently lost. May be repeated.")
	flags.DurationVar(&r.timeout, "timeout", quorum.DefaultTimeout, "How long to wait for each server.")
}

// listens reports whether the HTTPS port of a server accepts connections.
func listens(address netip.Addr) bool {
	conn, err := net.DialTimeout("tcp", netip.AddrPortFrom(address, httpsPort).String(), listenTimeout)
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}

// findLeader returns a client of a server that has a leader.
func findLeader(d *deployment) (*api.Client, error) {
	client, _, err := d.connect("")
	return client, err
}

// recovery is a run of "setup recover".
type recovery struct {
	*setupRecoverRunner
	*deployment
	streams  cli.Streams
	snapshot []byte
	meta     state.SnapshotFileMeta
	revived  revival.Report
	// first is the server that starts from the snapshot. The servers in others then join it.
	first  string
	others []string
}

func (r *setupRecoverRunner) Run(streams cli.Streams, args []string) error {
	c, err := r.open(streams, args[0], args[1])
	if err != nil {
		return err
	}
	c.revived.Print(streams.Out)
	if err := c.prepare(); err != nil {
		return err
	}
	if err := c.finish(); err != nil {
		return fmt.Errorf("the recovery is unfinished; fix the cause, and run this command again: %w", err)
	}
	fmt.Fprintf(streams.Out, "Recovered the cluster to its state of %s. For the remaining steps, see docs/operations/recovery.md#after-the-recovery.\n",
		c.meta.At.UTC().Format(time.RFC3339))
	return nil
}

// open validates the cluster directory and the snapshot file, and returns a recovery that uses
// them.
func (r *setupRecoverRunner) open(streams cli.Streams, dir, snapshot string) (*recovery, error) {
	d, err := openDeployment(dir, r.skip...)
	if err != nil {
		return nil, err
	}
	servers := without(d.servers(), r.skip...)
	if len(servers) == 0 {
		return nil, fmt.Errorf("%s has no server that -skip does not name", dir)
	}
	c := &recovery{setupRecoverRunner: r, deployment: d, streams: streams, first: servers[0], others: servers[1:]}
	file, err := os.Open(snapshot)
	if err != nil {
		return nil, fmt.Errorf("cannot read the snapshot: %w", err)
	}
	defer file.Close()
	c.snapshot, err = cli.ReadLimited(file, maxSnapshot)
	if err == nil {
		c.meta, err = c.revived.Read(bytes.NewReader(c.snapshot))
	}
	if err != nil {
		return nil, fmt.Errorf("cannot use the snapshot %s: %w", snapshot, err)
	}
	if !strings.EqualFold(c.meta.Datacenter, d.Datacenter) {
		return nil, fmt.Errorf("the snapshot %s is from the datacenter %q, but %s is for %q", snapshot, c.meta.Datacenter, dir, d.Datacenter)
	}
	return c, nil
}

// prepare gives the first server the snapshot, unless an interrupted run has done so.
func (c *recovery) prepare() error {
	record := fmt.Appendf(nil, "%s %s %s\n", c.first, c.meta.ID, c.meta.StateHash)
	saved, err := readOptional(c.path(recoveryRecord))
	if err != nil {
		return err
	}
	resumed, err := c.checkHosts(bytes.Equal(saved, record))
	if err != nil {
		return err
	}
	servers := append([]string{c.first}, c.others...)
	unreached, err := c.preflight(c.streams, servers)
	for _, name := range servers {
		err = errors.Join(err, unreached[name])
	}
	if err != nil || resumed {
		return err
	}
	if err := os.RemoveAll(c.path(recoveryRecord)); err != nil { // the old record describes a different attempt
		return err
	}
	const script = installScript + `sudo muster operator raft recover -snapshot="$dir/snapshot" -write ` + dataDir + " >/dev/null"
	if err := c.push(c.streams, c.first, script, file{"snapshot", c.snapshot}); err != nil {
		return fmt.Errorf("cannot prepare %s: %w", c.first, err)
	}
	return atomicfile.Replace(c.path(recoveryRecord), unfinishedFile, record, 0o600)
}

// checkHosts returns an error if any server might hold or serve data other than the snapshot's.
// recorded says that recoveryRecord matches this recovery. resumed is true if, in addition, the
// first server still has the data from that earlier run.
func (c *recovery) checkHosts(recorded bool) (resumed bool, err error) {
	for _, name := range append([]string{c.first}, c.others...) {
		status, err := c.probe(name)
		if err != nil {
			return false, err
		}
		if name == c.first {
			resumed = recorded && (status == hostPrepared || status == hostHasData)
		}
		switch {
		case status == hostLacksMuster:
			return false, fmt.Errorf("Muster is not installed on %s; install this release's package there", name)
		case status == hostPrepared && name != c.first:
			return false, fmt.Errorf("%s is prepared for another recovery, and would lead a second cluster; delete %s/%s there", name, dataDir, datadir.RecoveryFile)
		case resumed:
		case status == hostHasData:
			return false, cli.WithAdvice(fmt.Errorf("%s has Raft data, which may be newer than the snapshot, so no host was changed", name),
				"If the cluster has no leader, see docs/operations/recovery.md#recovering-from-a-surviving-server.\n"+
					"To give that data up, run \"sudo systemctl disable --now muster\" there, and move "+dataDir+"/raft away.\n")
		case status == hostRunning:
			return false, fmt.Errorf(`an agent is running on %s, so no host was changed; run "sudo systemctl disable --now muster" there`, name)
		}
	}
	// Also test the servers' IP addresses. SSH may already resolve a server's name to a new host
	// while the old host is still running.
	for _, name := range c.servers() {
		if (!resumed || slices.Contains(c.skip, name)) && c.listens(c.Servers[name]) {
			return false, fmt.Errorf("the server %s still answers at %s, so no host was changed; stop it first", name, httpsURL(c.Servers[name]))
		}
	}
	return resumed, nil
}

// probe returns the exit status of probeScript on a host.
func (c *recovery) probe(name string) (int, error) {
	err := runOn(c.streams, name, probeScript(), nil)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() >= hostLacksMuster && exit.ExitCode() <= hostRunning {
		return exit.ExitCode(), nil
	}
	if err != nil {
		return 0, cli.WithAdvice(fmt.Errorf("cannot examine the server %s: %w", name, err),
			fmt.Sprintf("If its host is permanently lost and has no replacement yet, pass -skip=%s.\n", name))
	}
	return 0, nil
}

// finish starts the servers. It starts the other servers only after the first server is the leader,
// so that they join its cluster instead of bootstrapping a second cluster.
func (c *recovery) finish() error {
	if err := c.startServer(c.first); err != nil {
		return err
	}
	var client *api.Client
	leaderless := quorum.Await(c.streams.Err, c.timeout, func(context.Context) (err error) {
		client, err = c.findLeader(c.deployment)
		return err
	})
	// Verify that the server has loaded the snapshot. A server whose data_dir is elsewhere starts
	// empty, and can still become the leader if it expects no other servers.
	switch status, err := c.probe(c.first); {
	case err != nil:
		return errors.Join(leaderless, err)
	case status != hostHasData:
		return fmt.Errorf(`%s has not loaded the snapshot; its data_dir must be %s, and "journalctl -u muster" there shows any other cause`, c.first, dataDir)
	case leaderless != nil:
		return cli.WithAdvice(leaderless, notReadyAdvice)
	}
	if c.ACL {
		if err := c.repairTokens(client); err != nil {
			return err
		}
	}
	for _, name := range c.others {
		if err := c.startServer(name); err != nil {
			return err
		}
	}
	for _, name := range c.others {
		votes := func(ctx context.Context) error { return (&setupAddRunner{server: true}).joined(ctx, client, name) }
		if err := quorum.Await(c.streams.Err, c.timeout, votes); err != nil {
			return cli.WithAdvice(err, notReadyAdvice)
		}
	}
	return os.Remove(c.path(recoveryRecord))
}

func (c *recovery) startServer(name string) error {
	if err := c.push(c.streams, name, installScript+"sudo systemctl enable --now "+c.units(name)); err != nil {
		return fmt.Errorf("cannot start %s: %w", name, err)
	}
	return nil
}

// repairTokens creates the tokens that are newer than the snapshot, and deletes the revoked ones.
func (c *recovery) repairTokens(client *api.Client) error {
	newer, err := c.tokensSince(c.meta.At)
	if err != nil {
		return err
	}
	if err := c.repairRoot(client); err != nil {
		return err
	}
	return (&setupACLRunner{restore: newer, timeout: c.timeout}).Run(c.streams, []string{c.dir})
}

// tokensSince returns the names of the tokens whose secrets were generated after at, and were not
// revoked. Only those tokens are safe to create again. If a snapshot taken at that time lacks an
// older token, that token was revoked before the snapshot. The same may be true of a token whose
// generation time was not recorded.
func (d *deployment) tokensSince(at time.Time) (names []string, err error) {
	tokens, err := new(setupACLRunner).plan(d.dir, d.cluster)
	if err != nil {
		return nil, err
	}
	revoked, err := readRevocations(d.dir)
	if err != nil {
		return nil, err
	}
	generated, err := readGenerated(d.dir)
	if err != nil {
		return nil, err
	}
	for _, t := range tokens {
		if generated[secretDigest(t.token.SecretID)].After(at) && !revoked.has(t.token.SecretID) {
			names = append(names, t.name)
		}
	}
	return names, nil
}

// repairRoot creates the directory's management token if the restored state lacks it. If the
// snapshot's ACL system was already bootstrapped with a different token, repairRoot first resets
// the bootstrap on the leader.
func (c *recovery) repairRoot(client *api.Client) error {
	_, err := createRoot(c.streams, client.ACL(), c.path(rootToken))
	index := resetIndex.FindStringSubmatch(fmt.Sprint(err))
	if index == nil {
		return err
	}
	leader, err := client.Status().Leader()
	if err != nil {
		return err
	}
	address, _ := netip.ParseAddrPort(leader)
	i := slices.IndexFunc(c.servers(), func(name string) bool { return c.Servers[name] == address.Addr() })
	if i < 0 {
		return fmt.Errorf("cannot reset the ACL bootstrap: the leader %q is not a server in %s", leader, c.dir)
	}
	script := fmt.Sprintf(`sudo sh -ec 'umask 022; rm -f "$1"; set -C; echo %s >"$1"' sh %s/%s`, index[1], dataDir, access.ResetFileName)
	if err := runOn(c.streams, c.servers()[i], script, nil); err != nil {
		return fmt.Errorf("cannot reset the ACL bootstrap: %w", err)
	}
	_, err = createRoot(c.streams, client.ACL(), c.path(rootToken))
	return err
}
