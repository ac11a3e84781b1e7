package runcmd

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/health/check"
)

func lockCommand() *cli.Command {
	return &cli.Command{
		Name:      "lock",
		Summary:   "Run a command while holding a lock",
		Arguments: "PREFIX COMMAND...",
		MinArgs:   2,
		MaxArgs:   -1,
		Details: `The lock is the key PREFIX/.lock. With -n above 1, so many may hold it at once.

COMMAND finds the key in MUSTER_LOCK_KEY and its fence in MUSTER_LOCK_FENCE: with them,
"muster kv put -lock -fence" writes only while the lock is held. If the lock is lost, or may
be because no server answers, COMMAND is ended before anybody else can hold it. It gets
5 seconds after SIGTERM. The exit code is 1 then, and if the lock could not be had. If
COMMAND itself fails, it is 0, or 2 with -child-exit-code.`,
		Examples: []cli.Example{
			{Description: "One backup at a time in the whole cluster", Line: "muster lock jobs/backup ./backup.sh"},
			{Description: "Write only while the lock is held", Line: `muster lock jobs/count 'muster kv put -lock=$MUSTER_LOCK_KEY -fence=$MUSTER_LOCK_FENCE jobs/done 41'`},
			{Description: "Give up if others hold it for a minute", Line: "muster lock -timeout=1m jobs/backup ./backup.sh"},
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
}

func (r *lockRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	r.connection.DefineServer(flags)
	flags.IntVar(&r.holders, "n", 1, "How `many` may hold the lock at once. All must say the same.")
	flags.StringVar(&r.name, "name", "", "The `name` of the session. By default it is the command.")
	flags.BoolVar(&r.shell, "shell", true, "Have a shell run COMMAND, as one line. With -shell=false it is run as it stands.")
	flags.BoolVar(&r.passStdin, "pass-stdin", false, "Let COMMAND read the standard input.")
	flags.DurationVar(&r.timeout, "timeout", 0, "How `long` to wait for the lock. By default, until it is free.")
	flags.DurationVar(&r.timeout, "try", 0, "Old name of -timeout.")
	flags.IntVar(&r.retries, "monitor-retry", 3, "How `often` in a row a look at the held lock may fail before it counts as lost.")
	flags.BoolVar(&r.childExitCode, "child-exit-code", false, "Exit with 2 if COMMAND fails.")
	flags.BoolVar(&r.verbose, "verbose", false, "Tell what happens to the lock.")
}

func (r *lockRunner) Run(streams cli.Streams, args []string) error {
	prefix, args := strings.Trim(args[0], "/"), args[1:]
	switch {
	case prefix == "":
		return fmt.Errorf("PREFIX must not be empty")
	case strings.HasPrefix(args[0], "-"):
		return fmt.Errorf("the flag %s must stand before PREFIX, not after it", args[0])
	case r.holders < 1:
		return fmt.Errorf("-n=%d: at least 1 must be able to hold the lock", r.holders)
	case r.timeout < 0 || r.retries < 0:
		return fmt.Errorf("-timeout and -monitor-retry must not be negative")
	}
	if r.name == "" {
		r.name = "muster lock: " + strings.Join(args, " ")
		r.name = r.name[:min(len(r.name), maxSessionName)]
	}
	if r.shell {
		args = check.Shell(strings.Join(args, " "))
	}
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	keys, err := r.connection.KV()
	if err != nil {
		return err
	}
	ctx, stop := streams.UntilInterrupted(fatalSignals()...)
	defer stop()
	session, err := openLockSession(ctx, client, r.name)
	if err != nil {
		return fmt.Errorf("cannot create a session for the lock: %w", err)
	}
	var held *heldLock
	defer func() { session.close(held) }()
	r.tell(streams, "Waiting for the lock %s...", prefix)
	if held, err = r.acquire(session, prefix); err != nil {
		return err
	}
	keepRunning()
	r.tell(streams, "Holding the lock %s.", prefix)
	return r.runChild(streams, session, held, keys, args)
}

func (r *lockRunner) tell(streams cli.Streams, format string, args ...any) {
	if r.verbose {
		fmt.Fprintf(streams.Err, format+"\n", args...)
	}
}

// heldLock is a lock that the session has, or a place among those who hold it.
type heldLock struct {
	key     string
	lost    <-chan struct{}
	release func()
}

// acquire waits for the lock.
func (r *lockRunner) acquire(session *lockSession, prefix string) (*heldLock, error) {
	held := &heldLock{}
	var wait func(stop <-chan struct{}) (<-chan struct{}, error)
	var err error
	if r.holders == 1 {
		held.key = prefix + "/" + api.DefaultSemaphoreKey
		var lock *api.Lock
		lock, err = session.client.LockOpts(&api.LockOptions{Key: held.key, Session: session.id, MonitorRetries: r.retries, MonitorRetryTime: lockRenewal})
		// That somebody else has it already is no error: the key is then not removed.
		held.release = func() { _ = errors.Join(lock.Unlock(), lock.Destroy()) }
		wait = func(stop <-chan struct{}) (<-chan struct{}, error) { return lock.Lock(stop) }
	} else {
		held.key = prefix + "/" + session.id
		var semaphore *api.Semaphore
		semaphore, err = session.client.SemaphoreOpts(&api.SemaphoreOptions{Prefix: prefix, Limit: r.holders, Session: session.id, MonitorRetries: r.retries, MonitorRetryTime: lockRenewal})
		held.release = func() { _ = errors.Join(semaphore.Release(), semaphore.Destroy()) }
		wait = func(stop <-chan struct{}) (<-chan struct{}, error) { return semaphore.Acquire(stop) }
	}
	if err != nil {
		return nil, fmt.Errorf("cannot use the lock %s: %w", prefix, err)
	}
	ctx, cancel := session.ctx, context.CancelFunc(func() {})
	if r.timeout > 0 {
		ctx, cancel = context.WithTimeout(ctx, r.timeout)
	}
	defer cancel()
	// The library answers late when it is told to stop, so nobody waits for that: the lock goes
	// with the session.
	ended := make(chan error, 1)
	go func() {
		var err error
		held.lost, err = wait(ctx.Done())
		ended <- err
	}()
	select {
	case err = <-ended:
	case <-ctx.Done():
	}
	switch {
	case ctx.Err() == nil && usedOtherwise(err):
		return nil, fmt.Errorf("cannot get the lock %s: others use it with another -n, or for something else: %w", prefix, err)
	case ctx.Err() == nil && err != nil:
		return nil, fmt.Errorf("cannot get the lock %s: %w", prefix, err)
	case ctx.Err() == nil:
		return held, nil
	case session.ctx.Err() == nil:
		return nil, fmt.Errorf("did not get the lock %s: others hold it for longer than %v", prefix, r.timeout)
	}
	if err := session.lost(); err != nil {
		return nil, err
	}
	return nil, fmt.Errorf("did not get the lock %s: interrupted, and the command did not run", prefix)
}

// usedOtherwise reports whether the keys of a lock are not those of one for so many.
func usedOtherwise(err error) bool {
	return errors.Is(err, api.ErrLockConflict) || errors.Is(err, api.ErrSemaphoreConflict) ||
		err != nil && strings.HasPrefix(err.Error(), "semaphore limit conflict")
}

// child runs the command until it ends, or until the lock may be lost.
func (r *lockRunner) runChild(streams cli.Streams, session *lockSession, held *heldLock, keys *cli.KVClient, args []string) error {
	pair, err := keys.Get(held.key)
	switch {
	case err != nil:
		return fmt.Errorf("cannot read the lock %s: %w", held.key, err)
	case pair == nil || pair.Session != session.id:
		return fmt.Errorf("the lock %s was lost before the command began", held.key)
	}
	running, cancel := context.WithCancel(session.ctx)
	defer cancel()
	go func() {
		select {
		case <-held.lost:
			cancel()
		case <-running.Done():
		}
	}()
	program := newChild(streams, args, "CONSUL_LOCK_HELD=true", "MUSTER_LOCK_KEY="+held.key, "MUSTER_LOCK_FENCE="+keys.Fence)
	if r.passStdin {
		program.in = streams.In
	}
	code, err := program.run(running)
	switch {
	case err != nil && running.Err() == nil:
		return fmt.Errorf("cannot run the command: %w", err)
	case session.ctx.Err() != nil && session.lost() != nil:
		return session.lost()
	case running.Err() != nil && session.user.Err() == nil:
		return fmt.Errorf("the lock %s was lost, and the command ended", held.key)
	case (code != 0 || err != nil) && r.childExitCode:
		return cli.ExitStatus(exitChildFailed)
	}
	return nil
}
