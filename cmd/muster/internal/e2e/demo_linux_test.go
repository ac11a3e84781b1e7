package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/internal/testenv"
)

// demoLimit exceeds the time that the demo gives its cluster to start.
const demoLimit = 3 * time.Minute

// demoHost runs commands in a directory with bin/muster, and in a network namespace of its own, because
// the demo's ports are fixed. Only the goroutine of the test is in that namespace.
type demoHost struct {
	t         *testing.T
	dir, temp string
}

func newDemoHost(t *testing.T) *demoHost {
	testenv.Long(t)
	t.Parallel()
	h := &demoHost{t, t.TempDir(), t.TempDir()}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(os.Mkdir(h.dir+"/bin", 0o700))
	must(os.Symlink(binary(t), h.dir+"/bin/muster"))
	if err := switchNetwork(t, func() error { return unix.Unshare(unix.CLONE_NEWNET) }); err != nil {
		t.Skipf("creating a network namespace requires root: %v", err)
	}
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	must(err)
	defer unix.Close(socket)
	loopback, err := unix.NewIfreq("lo")
	must(err)
	loopback.SetUint16(unix.IFF_UP)
	must(unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, loopback))
	return h
}

// currentNetwork returns a descriptor of the thread's network namespace, which is open until the test ends.
func currentNetwork(t *testing.T) int {
	t.Helper()
	namespace, err := unix.Open("/proc/thread-self/ns/net", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Close(namespace) })
	return namespace
}

// switchNetwork calls enter to move the test's goroutine to another network namespace until the test ends.
// The thread must outlive the test: its exit would kill the processes that other tests started on it (Pdeathsig).
func switchNetwork(t *testing.T, enter func() error) error {
	t.Helper()
	original := currentNetwork(t)
	runtime.LockOSThread()
	if err := enter(); err != nil {
		runtime.UnlockOSThread()
		return err
	}
	t.Cleanup(func() {
		if err := unix.Setns(original, unix.CLONE_NEWNET); err != nil {
			t.Logf("the thread exits, because it cannot return to its network namespace: %v", err)
			return
		}
		runtime.UnlockOSThread()
	})
	return nil
}

func (h *demoHost) command(line string, environment ...string) *exec.Cmd {
	cmd := exec.Command("sh", "-c", "exec "+line)
	cmd.Dir, cmd.Env = h.dir, append(append(os.Environ(), "TMPDIR="+h.temp), environment...)
	return cmd
}

// start starts the demo, and waits until its output contains until.
func (h *demoHost) start(until string, environment ...string) *proctest.Process {
	h.t.Helper()
	p := proctest.Start(h.t, h.command("bin/muster demo", environment...))
	eventually(h.t, demoLimit, "the demo prints "+until, func(context.Context) error {
		if !strings.Contains(p.Output(), until) {
			return fmt.Errorf("it has printed %q", p.Output())
		}
		return nil
	})
	return p
}

// expect repeats a command until it succeeds and its output is accepted. A command that uses an optional
// program runs in a subtest, which may be skipped, so later commands must not depend on it.
func (h *demoHost) expect(line string, accept func(output string) bool) {
	h.t.Helper()
	programs := optionalProgram.FindAllString(line, -1)
	if len(programs) == 0 {
		h.retry(h.t, line, accept)
		return
	}
	namespace := currentNetwork(h.t)
	if !h.t.Run(strings.NewReplacer("http://", "", "/", " ").Replace(line), func(t *testing.T) {
		requireOnPath(t, programs...)
		if err := switchNetwork(t, func() error { return unix.Setns(namespace, unix.CLONE_NEWNET) }); err != nil {
			t.Fatal(err)
		}
		h.retry(t, line, accept)
	}) {
		h.t.FailNow()
	}
}

func (h *demoHost) retry(t *testing.T, line string, accept func(output string) bool) {
	t.Helper()
	eventually(t, demoLimit, line, func(context.Context) error {
		if out, err := h.command(line).CombinedOutput(); err != nil || !accept(string(out)) {
			return fmt.Errorf("%v:\n%s", err, out)
		}
		return nil
	})
}

func (h *demoHost) expectText(line, want string) {
	h.t.Helper()
	h.expect(line, func(output string) bool { return strings.Contains(output, want) })
}

func (h *demoHost) expectError(line, want string) {
	h.t.Helper()
	if out, err := h.command(line).CombinedOutput(); err == nil || !strings.Contains(string(out), want) {
		h.t.Errorf("%s: %v, %q, want an error with %q", line, err, out, want)
	}
}

// agents returns the processes whose command line names the temporary directory.
func (h *demoHost) agents() (found []string) {
	all, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, file := range all {
		if line, _ := os.ReadFile(file); strings.Contains(string(line), h.temp+"/") {
			found = append(found, file)
		}
	}
	return found
}

// stop sends a signal, after which the demo must succeed and leave nothing behind.
func (h *demoHost) stop(p *proctest.Process, sig os.Signal) {
	h.t.Helper()
	_ = p.Cmd.Process.Signal(sig)
	select {
	case <-p.Done:
	case <-time.After(demoLimit):
		h.t.Fatalf("the demo continues after the signal %v", sig)
	}
	files, _ := os.ReadDir(h.temp)
	if agents := h.agents(); !p.Cmd.ProcessState.Success() || len(files)+len(agents) > 0 {
		h.t.Errorf("after the signal %v: %v, with the files %v and the agents %v", sig, p.Cmd.ProcessState, files, agents)
	}
}

// demoVariables matches what differs between runs: the directory, the version and which server leads.
var demoVariables = regexp.MustCompile(`/\S*/muster-demo-\d+|server-\d|:180[123]\d|0\.\d+\.\d+\S*\n`)

// sameLines reports whether two outputs are equal, ignoring the order of lines and the text that
// demoVariables matches.
func sameLines(a, b string) bool {
	lines := func(text string) []string {
		return slices.Sorted(strings.Lines(demoVariables.ReplaceAllString(text, "\n")))
	}
	return slices.Equal(lines(a), lines(b))
}

// TestDemo runs the commands in docs/start/getting-started.md, and the commands that the demo prints.
func TestDemo(t *testing.T) {
	h := newDemoHost(t)
	demo := h.start("Press Ctrl-C")
	steps := regexp.MustCompile("(?m)^\\$ (.*)\n((?:[^$`\n].*\n|\n)*)").FindAllStringSubmatch(readPage(t, sourceTop+"/docs/start/getting-started.md"), -1)
	if len(steps) < 2 || !sameLines(steps[0][2], demo.Output()) {
		t.Fatalf("the page does not begin with this output:\n%s", demo.Output())
	}
	h.expectText("bin/muster status", "Nothing needs attention")
	for _, step := range steps[1:] {
		h.expect(step[1], func(output string) bool { return sameLines(output, step[2]) })
	}
	printed := regexp.MustCompile(`(?m)^  ((?:bin/muster|dig|curl) .*)$`).FindAllStringSubmatch(demo.Output(), -1)
	if len(printed) == 0 {
		t.Error("the demo suggests no commands")
	}
	for _, line := range printed {
		if line[1] == "bin/muster status" { // it reports the broken instance with an exit code too
			h.expectText("sh -c '"+line[1]+"; [ $? = 2 ]'", "2 of 3")
			continue
		}
		h.expectText(line[1], "")
	}
	h.expectText("dig @127.0.0.1 -p 8600 +short mine.service.consul SRV", " 3000 ")
	h.expectText("curl -s http://127.0.0.1:8500/ui/", "Muster")
	h.expectText("curl -s http://127.0.0.1:2379/version", "etcdserver")
	eventually(t, demoLimit, "ZooKeeper responds", func(context.Context) error {
		conn, err := net.Dial("tcp", "127.0.0.1:2181")
		if err != nil {
			return err
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(tourLimit))
		_, _ = io.WriteString(conn, "ruok")
		if reply, err := io.ReadAll(conn); string(reply) != "imok" {
			return fmt.Errorf("got %q, %v", reply, err)
		}
		return nil
	})

	h.expectError("bin/muster demo", "port 8500")
	h.expectError("bin/muster demo kill nobody", "use one of: leader, app-1")
	h.stop(demo, os.Interrupt)
	h.expectError("bin/muster demo repair", "no demo responds")
}

// The demo ignores the user's settings for another cluster, and its agents end with it.
func TestDemoIsContained(t *testing.T) {
	h := newDemoHost(t)
	busy, err := net.ListenPacket("udp", "127.0.0.1:8600")
	if err != nil {
		t.Fatal(err)
	}
	h.expectError("bin/muster demo", "port 8600")
	_ = busy.Close()

	h.stop(h.start("Starting"), syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) {
		h.stop(h.start("Starting"), syscall.SIGHUP)
	}

	demo := h.start("Press Ctrl-C", "MUSTER_HTTP_ADDR=127.0.0.1:1", "CONSUL_HTTP_SSL=true", `CONSUL_LOCAL_CONFIG={"client_addr": "0.0.0.0"}`)
	if !strings.Contains(demo.Output(), "unset CONSUL_HTTP_SSL MUSTER_HTTP_ADDR\n") {
		t.Errorf("the demo does not name the variables that would redirect its commands")
	}
	for _, table := range []string{"tcp", "udp", "tcp6", "udp6"} {
		sockets, _ := os.ReadFile("/proc/thread-self/net/" + table)
		for line := range strings.Lines(string(sockets)) {
			if local := strings.Fields(line)[1]; local != "local_address" && !strings.HasPrefix(local, "0100007F:") {
				t.Errorf("a %s socket has the address %s", table, local)
			}
		}
	}
	if agents := h.agents(); len(agents) != 5 {
		t.Errorf("the agents are %v, want five", agents)
	}
	_ = demo.Cmd.Process.Kill()
	eventually(t, demoLimit, "the agents end after SIGKILL", func(context.Context) error {
		if agents := h.agents(); len(agents) > 0 {
			return fmt.Errorf("these remain: %v", agents)
		}
		return nil
	})
}
