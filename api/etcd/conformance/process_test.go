package conformance

import (
	"context"
	"flag"
	"fmt"
	"log"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

var binDir = flag.String("bin", "", "`directory` with muster, etcd and etcdctl; by default they are built")

// timeout bounds every wait. It allows for a busy machine.
const timeout = 3 * time.Minute

func TestMain(m *testing.M) {
	flag.Parse()
	if *binDir == "" {
		dir, err := os.MkdirTemp("", "conformance")
		if err != nil {
			log.Fatal(err)
		}
		defer os.RemoveAll(dir)
		*binDir = dir
		if os.Getenv("MUSTER_TEST_BINARY") == "" {
			build("muster", "../../..", "./cmd/muster")
		}
		build("etcd", ".", "go.etcd.io/etcd/server/v3")
		build("etcdctl", ".", "go.etcd.io/etcd/etcdctl/v3")
	}
	m.Run()
}

func build(name, module, pkg string) {
	if output, err := exec.Command("go", "build", "-C", module, "-ldflags=-w", "-o", binary(name), pkg).CombinedOutput(); err != nil {
		log.Panicf("building %s: %v\n%s", name, err, output)
	}
}

func binary(name string) string {
	if path := os.Getenv("MUSTER_TEST_BINARY"); name == "muster" && path != "" {
		return path
	}
	return filepath.Join(*binDir, name)
}

// process is a background program that is killed when its test ends.
type process struct {
	*exec.Cmd
	log string
}

func start(t testing.TB, path string, args ...string) *process {
	t.Helper()
	p := &process{Cmd: exec.Command(path, args...), log: filepath.Join(t.TempDir(), "log")}
	file, err := os.Create(p.log)
	check(t, err)
	defer file.Close()
	p.Stdout, p.Stderr = file, file
	p.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // a test timeout skips cleanups
	check(t, p.Start())
	t.Cleanup(func() {
		p.kill()
		if output := p.output(); t.Failed() {
			t.Logf("last output of %s:\n%s", path, output[max(0, len(output)-2000):])
		}
	})
	return p
}

func (p *process) kill() {
	_ = p.Process.Kill() // it may have exited
	_ = p.Wait()
}

func (p *process) output() string {
	data, _ := os.ReadFile(p.log)
	return string(data)
}

func (p *process) awaitOutput(t testing.TB, want string) {
	t.Helper()
	eventually(t, func(context.Context) error {
		if !strings.Contains(p.output(), want) {
			return fmt.Errorf("%s has not printed %q", p, want)
		}
		return nil
	})
}

var portsTried atomic.Int64

// freePort returns a port below the ranges of the kernel and of agenttest.Ports, so that it stays free
// until a server binds it.
func freePort(t testing.TB) int {
	t.Helper()
	const first, count = 4000, 8000
	for range count {
		port := first + (os.Getpid()*997+int(portsTried.Add(1)))%count
		// Listening would leak the socket into a concurrent fork until its exec.
		conn, err := net.Dial("tcp", loopback(port))
		if err != nil {
			return port
		}
		conn.Close()
	}
	t.Fatal("no free port")
	return 0
}

func loopback(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

func writeFile(t testing.TB, name string, data []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	check(t, os.WriteFile(path, data, 0o600))
	return path
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func testContext(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	return ctx
}

// eventually repeats try until it succeeds.
func eventually(t testing.TB, try func(context.Context) error) {
	t.Helper()
	ctx, tick := testContext(t), time.Tick(50*time.Millisecond)
	for err := try(ctx); err != nil; err = try(ctx) {
		select {
		case <-tick:
		case <-ctx.Done():
			t.Fatalf("after %v: %v", timeout, err)
		}
	}
}
