package runcmd

import (
	"context"
	"flag"
	"fmt"
	"strings"
	"time"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/internal/sys/subprocess"
)

func lockCommand() *cli.Command {
	return &cli.Command{
		Name:      "lock",
		Summary:   "Run a command while holding a lock",
		Arguments: "PREFIX COMMAND...",
		MinArgs:   2,
		MaxArgs:   -1,
		Details: `Acquires the key PREFIX/.lock, ignoring leading slashes. With -n greater than 1,
acquires a slot in a semaphore.

COMMAND receives the key in MUSTER_LOCK_KEY and the fencing token in MUSTER_LOCK_FENCE.
Pass them to "muster kv put -lock -fence" to write only while the lock is held.

If the lock is lost, its session cannot be renewed, or a signal such as SIGINT, SIGTERM
or SIGHUP arrives, COMMAND and its descendants receive SIGTERM, then SIGKILL after 5
seconds. The lock is released after they exit. Ctrl-Z is ignored while the lock is held.
On Linux, COMMAND and its descendants are also stopped if this process is killed.

Exits with 1 if the lock was not acquired or was lost, and with 2 if COMMAND fails. If a
signal to this process has stopped COMMAND, exits with 0 unless -child-exit-code is set.`,
		Examples: []cli.Example{
			{Description: "Run one backup at a time across the cluster", Line: "muster lock jobs/backup ./backup.sh"},
			{Description: "Write only while the lock is held", Line: `muster lock jobs/count 'muster kv put -lock=$MUSTER_LOCK_KEY -fence=$MUSTER_LOCK_FENCE jobs/done 41'`},
			{Description: "Wait at most one minute for the lock", Line: "muster lock -timeout=1m jobs/backup ./backup.sh"},
		},
		New: func() cli.Runner { return &lockRunner{} },
	}
}

type lockRunner struct {
	connection    cli.Connection
	holders       int
	name          string
	shell         bool
	passStdin     bool
	timeout       time.Duration
	retries       int
	childExitCode bool
	verbose       bool
	flags         *flag.FlagSet
}

func (r *lockRunner) Define(flags *flag.FlagSet) {
	r.flags = flags
	r.connection.DefineServer(flags)
	flags.IntVar(&r.holders, "n", 1, "The maximum `count` of concurrent holders. All contenders must use the same value.")
	flags.StringVar(&r.name, "name", "", "The `name` of the session. Default: derived from COMMAND.")
	flags.BoolVar(&r.shell, "shell", true, "Run COMMAND with $SHELL, or /bin/sh if that is unset. With -shell=false, execute it directly.")
	flags.BoolVar(&r.passStdin, "pass-stdin", false, "Pass standard input to COMMAND.")
	flags.DurationVar(&r.timeout, "timeout", 0, "How long to wait for the lock. Default: no timeout.")
	flags.DurationVar(&r.timeout, "try", 0, "Deprecated alias of -timeout.")
	flags.IntVar(&r.retries, "monitor-retry", 3, "The `count` of consecutive errors to tolerate while monitoring the held lock.")
	flags.BoolVar(&r.childExitCode, "child-exit-code", false, "Exit with 2 if COMMAND fails. Default: true, unless the binary runs under the name consul.")
	flags.BoolVar(&r.verbose, "verbose", false, "Report waiting for and acquiring the lock.")
}

func (r *lockRunner) Run(streams cli.Streams, args []string) error {
	prefix, args := strings.Trim(args[0], "/"), args[1:]
	switch {
	case prefix == "":
		return fmt.Errorf("PREFIX must not be empty")
	case strings.HasPrefix(args[0], "-"):
		return fmt.Errorf("%q is neither a program nor a flag of this command", args[0])
	case r.holders < 1:
		return fmt.Errorf("-n=%d: must be at least 1", r.holders)
	case r.timeout < 0 || r.retries < 0:
		return fmt.Errorf("-timeout and -monitor-retry must not be negative")
	}
	if r.name == "" {
		r.name = "muster lock: " + strings.Join(args, " ")
		r.name = r.name[:min(len(r.name), maxSessionName)]
	}
	if r.shell {
		args = subprocess.Shell(strings.Join(args, " "))
	}
	clients, err := connect(&r.connection)
	if err != nil {
		return err
	}
	keys, err := r.connection.KV()
	if err != nil {
		return err
	}
	ctx, stop := streams.UntilInterrupted(fatalSignals()...)
	defer stop()
	session, err := openLockSession(ctx, clients, r.name, r.connection.Datacenter != "")
	if err != nil {
		return fmt.Errorf("cannot create a session for the lock: %w", err)
	}
	defer session.close()
	r.notify(streams, "Waiting for the lock %s...", prefix)
	held, err := r.acquire(session, prefix)
	if err != nil {
		return err
	}
	ignoreJobControl()
	r.notify(streams, "Holding the lock %s.", prefix)
	return r.runChild(streams, session, held, keys, args)
}

func (r *lockRunner) notify(streams cli.Streams, format string, args ...any) {
	if r.verbose {
		fmt.Fprintf(streams.Err, format+"\n", args...)
	}
}

// runChild runs the command and waits for it to exit. It terminates the command if the lock is lost
// or might be lost, or if this process receives a fatal signal.
func (r *lockRunner) runChild(streams cli.Streams, session *lockSession, held *heldLock, keys *cli.KVClient, args []string) error {
	pair, err := keys.Get(held.key)
	switch {
	case err != nil:
		return fmt.Errorf("cannot read the lock %s: %w", held.key, err)
	case pair == nil || pair.Session != session.id:
		return fmt.Errorf("the lock %s was lost before the command started", held.key)
	}
	running, cancel := context.WithCancel(session.ctx)
	defer cancel()
	program := newChild(streams, args, "CONSUL_LOCK_HELD=true", "MUSTER_LOCK_KEY="+held.key, "MUSTER_LOCK_FENCE="+keys.Fence)
	go func() {
		defer cancel()
		select {
		case <-held.lost:
		case <-running.Done():
		}
	}()
	go func() {
		defer cancel()
		awaitNewFence(running, keys, held.key)
	}()
	if r.passStdin {
		program.in = streams.In
	}
	code, err := program.runGuarded(running)
	switch lost := session.lost(); {
	case err != nil && running.Err() == nil:
		return fmt.Errorf("cannot run the command: %w", err)
	case lost != nil:
		return lost
	case running.Err() != nil && session.user.Err() == nil:
		return fmt.Errorf("the lock %s was lost; the command was terminated", held.key)
	case (code != 0 || err != nil) && r.reportsFailure(streams, session):
		return cli.ExitStatus(exitChildFailed)
	}
	return nil
}

// reportsFailure reports whether a failure of the command sets the exit code. By default it does,
// with two exceptions. Scripts for Consul expect 0, and a service manager would report a failure
// whenever it has stopped this process.
func (r *lockRunner) reportsFailure(streams cli.Streams, session *lockSession) bool {
	if cli.IsSet(r.flags, "child-exit-code") {
		return r.childExitCode
	}
	return !streams.AsConsul && session.user.Err() == nil
}

// awaitNewFence polls the lock's key until the key's fencing token changes, or ctx is canceled.
//
// A snapshot restore changes the fencing token, although the session still holds the lock. The
// child process has the old token, so the servers would reject its fenced writes. The caller must
// stop the child process, which would otherwise keep other contenders from getting the lock.
func awaitNewFence(ctx context.Context, keys *cli.KVClient, key string) {
	fence := keys.Fence
	for range loop.Ticks(ctx, lockRenewal) {
		if _, err := keys.Get(key); err == nil && keys.Fence != fence && keys.Fence != "" {
			return
		}
	}
}
