package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// holdLimit bounds one attempt to block a leader's Raft loop, which takes about one election timeout.
const holdLimit = 5 * time.Second

// A leader that was suspended while another was elected serves no stale read when it resumes, even
// if Raft has not stepped down. Only the lease prevents such reads, so a build whose lease never
// expires must fail the same scenario.
//
// The test needs a way to block the Raft loop. Both builds therefore wait for a stalled log, which
// the released binary does not do.
func TestFaultsOfLease(t *testing.T) {
	if *faultTime == 0 {
		t.Skip("it builds a broken binary: give -faults")
	}
	t.Parallel()
	t.Run("as it is", func(t *testing.T) {
		if err := readFromDeposedLeader(t, buildEdited(t, blockingLog)); err != nil {
			t.Error(err)
		}
	})
	t.Run("without the check", func(t *testing.T) {
		err := readFromDeposedLeader(t, buildEdited(t, blockingLog, endlessLease))
		if err == nil || !strings.Contains(err.Error(), "not linearizable") {
			t.Errorf("the history check returned %v, want a history that is not linearizable", err)
		}
	})
}

// readFromDeposedLeader blocks the leader's Raft loop, suspends the process until a new leader has
// overwritten all keys, and then reads them from the old leader. It returns the result of the history check.
func readFromDeposedLeader(t *testing.T, path string) error {
	t.Helper()
	f := newFastCluster(t, 3, 0, "enable_debug = true")
	f.Binary = path
	logs := map[*proctest.Agent]*logPipe{}
	for _, v := range f.Servers {
		logs[v] = newLogPipe(t)
		v.Log = logs[v].in
	}
	f.Start(t)
	x := &trial{Cluster: f, load: agenttest.StartLoad("h", 1, faultClients, loadTargets(f))}
	defer x.load.Stop()
	x.awaitProgress(t, x.Agents()...)

	old := x.suspendLeader(t, logs)
	eventually(t, progressLimit, "a new leader overwrites all keys", func(context.Context) error {
		return x.load.WriteAll(x.Leader(t, old).Name)
	})
	old.Signal(t, syscall.SIGCONT)
	x.load.ReadAll(old.Name, agenttest.Default)
	if err := checkRaftBlocked(t.Context(), old); err != nil {
		t.Errorf("the reads did not test the lease: %v", err)
	}

	logs[old].resume(t)
	f.AwaitHealthy(t)
	x.awaitProgress(t, x.Agents()...)
	x.load.Stop()
	err := x.load.Finish()
	t.Log(x.load.History.Summary())
	return err
}

// suspendLeader suspends the leader's process while its lease is valid and its Raft loop is blocked
// on writing a log message. The loop stays blocked until the caller resumes the leader's logPipe.
//
// The loop must block before the process is suspended. Otherwise the loop could find a request from
// the new leader when the process resumes, and step down without logging first. suspendLeader
// therefore suspends one follower, and the loop blocks when it logs a warning about that follower.
// Heartbeats to the other follower still renew the lease.
func (x *trial) suspendLeader(t *testing.T, logs map[*proctest.Agent]*logPipe) (leader *proctest.Agent) {
	t.Helper()
	x.load.Pause() // a disk write that spans the suspension would count as a hung disk
	defer x.load.Resume()
	// An attempt fails if a busy machine causes an election.
	eventually(t, recoverLimit, "the leader's Raft loop blocks", func(ctx context.Context) error {
		leader = x.Leader(t)
		follower := x.Followers(leader)[0]
		logs[leader].block(t)
		follower.Signal(t, syscall.SIGSTOP)
		defer follower.Signal(t, syscall.SIGCONT)
		if err := awaitBlockedLeader(ctx, leader); err != nil {
			logs[leader].resume(t)
			return err
		}
		leader.Signal(t, syscall.SIGSTOP)
		return nil
	})
	return leader
}

// awaitBlockedLeader waits until a server's Raft loop is blocked while its lease is valid.
func awaitBlockedLeader(ctx context.Context, a *proctest.Agent) error {
	ctx, cancel := context.WithTimeout(ctx, holdLimit)
	defer cancel()
	for tick := time.Tick(pollInterval); ; {
		err := checkRaftBlocked(ctx, a)
		if err == nil && !a.IsLeader(ctx) {
			err = fmt.Errorf("%s has no valid lease", a.Name)
		}
		if err == nil {
			return nil
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return err
		}
	}
}

// checkRaftBlocked returns an error unless a goroutine dump shows that the server's Raft loop is in
// the leader state and is writing a log message.
func checkRaftBlocked(ctx context.Context, a *proctest.Agent) error {
	ctx, cancel := context.WithTimeout(ctx, progressLimit)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+a.Address()+"/debug/pprof/goroutine?debug=2", nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	stacks, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	for stack := range strings.SplitSeq(string(stacks), "\n\n") {
		if strings.Contains(stack, "raft.(*Raft).checkLeaderLease(") && strings.Contains(stack, "consensus.(*logger).Warn(") {
			return nil
		}
	}
	return fmt.Errorf("the Raft loop of %s is not blocked on a warning in checkLeaderLease", a.Name)
}

// sourceEdit replaces a text in a source file, whose path is relative to the repository.
type sourceEdit struct{ path, old, new string }

var (
	// blockingLog makes each log call wait until its line is written.
	blockingLog = sourceEdit{"agent/process/logging/queue.go", "maxWait - q.overrun - time.Since(q.writing.began)", "time.Hour"}
	// endlessLease makes a lease never end once it has begun.
	endlessLease = sourceEdit{
		"agent/consensus/lease.go",
		"func (l *lease) holds() bool {\n",
		"func (l *lease) holds() bool {\n\tif l.until.Load() > 0 {\n\t\treturn true\n\t}\n",
	}
)

// buildEdited builds the binary with the given edits, at most one for each file.
func buildEdited(t *testing.T, edits ...sourceEdit) string {
	t.Helper()
	replaced := map[string]string{}
	for _, edit := range edits {
		source, err := filepath.Abs(filepath.Join(sourceTop, edit.path))
		if err != nil {
			t.Fatal(err)
		}
		text, err := os.ReadFile(source)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(text), edit.old) {
			t.Fatalf("%s does not contain %q", source, edit.old)
		}
		replaced[source] = strings.Replace(string(text), edit.old, edit.new, 1)
	}
	return buildWith(t, replaced)
}

// logPipe is a pipe for an agent's log that can block the agent's writes.
type logPipe struct {
	in, out *os.File
	reading sync.WaitGroup
	text    proctest.Buffer
}

func newLogPipe(t *testing.T) *logPipe {
	out, in, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	p := &logPipe{in: in, out: out}
	p.resume(t)
	t.Cleanup(func() {
		in.Close()
		p.reading.Wait()
		if out.Close(); t.Failed() {
			t.Logf("log of an agent:\n%s", strings.ReplaceAll(p.text.String(), "\x00", ""))
		}
	})
	return p
}

// resume starts to read the pipe.
func (p *logPipe) resume(t *testing.T) {
	if err := p.out.SetReadDeadline(time.Time{}); err != nil {
		t.Fatal(err)
	}
	p.reading.Go(func() { _, _ = io.Copy(&p.text, p.out) })
}

// block stops reading and fills the pipe, so that the agent's next write blocks.
func (p *logPipe) block(t *testing.T) {
	if err := p.out.SetReadDeadline(time.Now()); err != nil {
		t.Fatal(err)
	}
	p.reading.Wait()
	// Open the pipe again in non-blocking mode. Changing the mode of p.in would also affect the
	// agent, which shares that descriptor's flags.
	fd, err := syscall.Open(fmt.Sprint("/proc/self/fd/", p.in.Fd()), syscall.O_WRONLY|syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(fd)
	for err == nil {
		_, err = syscall.Write(fd, []byte{0})
	}
	if !errors.Is(err, syscall.EAGAIN) {
		t.Fatalf("cannot fill the log pipe: %v", err)
	}
}
