package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv"
)

// lockTour is an agent against which a test runs "muster lock".
type lockTour struct {
	*proctest.Agent
	t *testing.T
}

func newLockTour(t *testing.T) *lockTour {
	p := startServer(t, proctest.NewConfig(t, ""))
	eventually(t, readyLimit, "the node is registered", func(ctx context.Context) error {
		checks, _, err := p.Client.Health().State(api.HealthPassing, (&api.QueryOptions{}).WithContext(ctx))
		if err == nil && len(checks) == 0 {
			err = fmt.Errorf("it has no check yet")
		}
		return err
	})
	return &lockTour{p, t}
}

// lock runs "muster lock" in a separate process, so that the output of its child command can be
// captured.
func (l *lockTour) lock(args ...string) clitest.Result {
	return runMuster(l.t, append([]string{"lock", "-http-addr=" + l.Address()}, args...)...)
}

// holder waits until a session holds the lock on key, and returns the session's ID.
func (l *lockTour) holder(key string) string {
	l.t.Helper()
	var session string
	eventually(l.t, readyLimit, "somebody holds "+key, func(ctx context.Context) error {
		pair, _, err := l.Client.KV().Get(key, (&api.QueryOptions{}).WithContext(ctx))
		if err == nil && (pair == nil || pair.Session == "") {
			err = fmt.Errorf("nobody does")
		}
		if err == nil {
			session = pair.Session
		}
		return err
	})
	return session
}

// TestE2ELock runs commands under a lock, one after the other.
func TestE2ELock(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	l := newLockTour(t)
	guarded := binary(t) + " kv put -http-addr=" + l.Address() + ` -lock="$MUSTER_LOCK_KEY" -fence="$MUSTER_LOCK_FENCE" done 41`
	for _, c := range []struct {
		name string
		args []string
		code int
		out  string
		err  string
	}{
		{"what it is told", []string{"jobs", `echo "$CONSUL_LOCK_HELD $MUSTER_LOCK_KEY"`}, 0, "true jobs/.lock\n", ""},
		{"a leading slash", []string{"/jobs/a", "echo $MUSTER_LOCK_KEY"}, 0, "jobs/a/.lock\n", ""},
		{"a guarded write", []string{"jobs/", guarded}, 0, "Success! Data written to: done\n", ""},
		{"without a shell", []string{"-shell=false", "jobs", "echo", "$HOME"}, 0, "$HOME\n", ""},
		{"a command that fails", []string{"jobs", "exit 7"}, 2, "", ""},
		{"a command that fails, and tells", []string{"-child-exit-code", "jobs", "exit 7"}, 2, "", ""},
		{"a command that is not there", []string{"-shell=false", "jobs", "/nowhere/x"}, 1, "", "cannot run"},
		{"one of two", []string{"-n=2", "both", guarded}, 0, "Success! Data written to: done\n", ""},
		{"one of three, where others say two", []string{"-n=3", "jobs/.lock", "true"}, 0, "", ""},
		{"no prefix", []string{"/", "true"}, 1, "", "PREFIX must not be empty"},
		{"flags on both sides of the command", []string{"jobs", "-shell=false", "echo", "$HOME", "-n=2"}, 0, "$HOME -n=2\n", ""},
		{"a mistyped flag", []string{"jobs", "-m=2", "true"}, 1, "", `"-m=2" is neither a program nor a flag`},
		{"nobody may hold it", []string{"-n=0", "jobs", "true"}, 1, "", "at least 1"},
	} {
		if got := l.lock(c.args...); got.Code != c.code || got.Out != c.out || !strings.Contains(got.Err, c.err) {
			t.Errorf("%s: exit code %d, output %q, errors %q, want %d, %q, %q", c.name, got.Code, got.Out, got.Err, c.code, c.out, c.err)
		}
	}
	if keys, _, err := l.Client.KV().Keys("", "", nil); err != nil || strings.Join(keys, " ") != "done" {
		t.Errorf("left are the keys %q, %v", keys, err)
	}
	if sessions, _, err := l.Client.Session().List(nil); err != nil || len(sessions) != 0 {
		t.Errorf("left are the sessions %+v, %v", sessions, err)
	}
}

// TestE2ELockIsLost checks that "muster lock" stops its command when the lock is lost: when its
// session is destroyed, when a snapshot restore replaces its fencing token, and when the agent is
// killed.
func TestE2ELockIsLost(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	l := newLockTour(t)
	// begin starts "muster lock" with a command that runs until it gets SIGTERM, and returns once
	// that command is running.
	begin := func(prefix string) (ended chan clitest.Result, mark string) {
		mark = filepath.Join(t.TempDir(), "ended")
		ended = make(chan clitest.Result, 1)
		go func() {
			ended <- l.lock(prefix, "trap 'echo x >"+mark+"; exit' TERM; echo x >"+mark+".not; while :; do sleep 0.05; done")
		}()
		eventually(t, tourLimit, "the command runs", func(context.Context) error {
			_, err := os.Stat(mark + ".not")
			return err
		})
		return ended, mark
	}
	first, mark := begin("jobs")
	session := l.holder("jobs/.lock")
	if got := l.lock("-timeout=100ms", "jobs", "echo never"); got.Code != 1 || !strings.Contains(got.Err, "timed out after 100ms") {
		t.Errorf("a second one: %+v", got)
	}
	if _, err := l.Client.Session().Destroy(session, nil); err != nil {
		t.Fatal(err)
	}
	if got := <-first; got.Code != 1 || !strings.Contains(got.Err, "lost") {
		t.Errorf("after its session: %+v", got)
	}
	if _, err := os.Stat(mark); err != nil {
		t.Errorf("the command was not asked to end: %v", err)
	}

	// A restore keeps the lock but replaces the fencing token that the command was given.
	restored, _ := begin("restored")
	archive := filepath.Join(t.TempDir(), "backup.snap")
	for _, verb := range []string{"save", "restore"} {
		if got := runMuster(t, "snapshot", verb, "-http-addr="+l.Address(), archive); got.Code != 0 {
			t.Fatalf("snapshot %s: %+v", verb, got)
		}
	}
	if got := <-restored; got.Code != 1 || !strings.Contains(got.Err, "lost") {
		t.Errorf("after a restore: %+v", got)
	}

	last, _ := begin("others")
	began := time.Now()
	l.Kill(t)
	if got := <-last; got.Code != 1 || !strings.Contains(got.Err, "lost") {
		t.Errorf("without an agent: %+v", got)
	}
	if took := time.Since(began); took > lockTTL {
		t.Errorf("the command ended after %v, and another could hold the lock after %v", took, lockTTL)
	}
}

// TestE2ELockIsInterrupted interrupts a "muster lock" process that holds the lock, and one that
// waits for it.
func TestE2ELockIsInterrupted(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	l := newLockTour(t)
	begin := func(command string) *proctest.Process {
		return startMuster(t, "lock", "-verbose", "-child-exit-code", "-http-addr="+l.Address(), "jobs", command)
	}
	end := func(p *proctest.Process, code int, want string) {
		t.Helper()
		if got := p.Stop(t, os.Interrupt); got != code || !strings.Contains(p.Stderr.String(), want) {
			t.Errorf("exit code %d, errors %q, want %d, %q", got, p.Stderr, code, want)
		}
	}
	holds := begin("echo running; exec sleep 600")
	l.holder("jobs/.lock")
	awaitOutput(t, holds, "running")
	waits := begin("true")
	eventually(t, tourLimit, "a second one waits", func(ctx context.Context) error {
		sessions, _, err := l.Client.Session().List((&api.QueryOptions{}).WithContext(ctx))
		if err == nil && len(sessions) != 2 {
			err = fmt.Errorf("there are %d sessions", len(sessions))
		}
		if err == nil && !strings.Contains(waits.Stderr.String(), "Waiting for the lock") {
			err = fmt.Errorf("it has not received its session: %s", waits.Stderr)
		}
		return err
	})
	end(waits, 1, "the command did not run")
	end(holds, exitChildFailed, "Holding the lock")
}

// "muster lock" reports an error if the lock is already in use with a different number of holders
// (-n).
func TestE2ELockForOthers(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	l := newLockTour(t)
	self := binary(t) + " lock -http-addr=" + l.Address()
	got := l.lock("-n=2", "jobs", self+" jobs true; "+self+" -n=3 jobs true")
	if n := strings.Count(got.Err, "in use with a different -n"); n != 2 {
		t.Errorf("%d of 2 say why they do not get the lock: %s", n, got.Err)
	}
}

// TestE2ELeaderScript runs two candidates with the sample leader election script, and makes the
// first one resign.
func TestE2ELeaderScript(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	l := newLockTour(t)
	folder := t.TempDir()
	if err := os.Symlink(binary(t), filepath.Join(folder, "muster")); err != nil {
		t.Fatal(err)
	}
	run := func(name string) *proctest.Process {
		c := exec.Command(filepath.Join(sourceTop, "configs", "leader.sh"), name)
		c.Env = append(os.Environ(), "PATH="+folder+":"+os.Getenv("PATH"), "MUSTER_HTTP_ADDR="+l.Address())
		return proctest.Start(t, c)
	}
	leads := func(name string) {
		t.Helper()
		eventually(t, tourLimit, name+" leads", func(ctx context.Context) error {
			pair, _, err := l.Client.KV().Get("election/leader", (&api.QueryOptions{}).WithContext(ctx))
			if err == nil && (pair == nil || string(pair.Value) != name) {
				err = fmt.Errorf("the leader is %+v", pair)
			}
			return err
		})
	}
	first := run("first")
	leads("first")
	second := run("second")
	for _, c := range []*proctest.Process{first, second} {
		if c == second {
			leads("second")
		}
		if code := c.Stop(t, syscall.SIGTERM); code != 0 {
			t.Errorf("%s exited with code %d", c.Cmd, code)
		}
	}
}
