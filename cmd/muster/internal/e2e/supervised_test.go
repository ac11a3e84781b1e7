package e2e

import (
	"context"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/internal/testenv"
)

// listenAsSupervisor opens a systemd notification socket. It returns the environment that points an
// agent to the socket, and a function that returns the next notification.
func listenAsSupervisor(t *testing.T, watchdog string) (env []string, next func() string) {
	t.Helper()
	testenv.RequireLinux(t, "systemd's notification protocol")
	path := filepath.Join(t.TempDir(), "notify")
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { socket.Close() })
	return []string{"NOTIFY_SOCKET=" + path, "WATCHDOG_USEC=" + watchdog}, func() string {
		t.Helper()
		if err := socket.SetReadDeadline(time.Now().Add(readyLimit)); err != nil {
			t.Fatal(err)
		}
		message := make([]byte, 999)
		n, err := socket.Read(message)
		if err != nil {
			t.Fatal(err)
		}
		return string(message[:n])
	}
}

// A server notifies systemd of each stage of its lifecycle, as a unit with Type=notify requires.
func TestE2ESupervised(t *testing.T) {
	t.Parallel()
	env, next := listenAsSupervisor(t, "200000")
	// await waits for a notification. It skips watchdog keep-alives, requests for a longer start
	// timeout, and messages that store sockets. The latter must not arrive before the agent is
	// ready.
	ready := false
	await := func(want string) {
		t.Helper()
		for {
			got := next()
			if strings.HasPrefix(got, want) {
				ready = true
				return
			}
			if got != "WATCHDOG=1" && (!ready || got != "FDSTORE=1\nFDNAME=muster") && !strings.HasPrefix(got, "EXTEND_TIMEOUT_USEC=") {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
	}
	s := proctest.NewConfig(t, "")
	s.Env = env
	p := launch(t, s)
	await("READY=1\nSTATUS=")
	if leader, err := p.Client.Status().Leader(); err != nil || leader == "" {
		t.Errorf("it is ready, and its leader is %q, %v", leader, err)
	}
	await("WATCHDOG=1")
	for _, text := range []string{"", "nonsense = 1"} {
		s.HCL = text
		s.Write(t)
		p.Signal(t, syscall.SIGHUP)
		await("RELOADING=1\nMONOTONIC_USEC=")
		await("READY=1\nSTATUS=" + map[bool]string{true: "The configuration was not reloaded: "}[text != ""])
	}
	p.Signal(t, syscall.SIGTERM)
	await("STOPPING=1")
	p.Wait(t)
}

// A script check does not inherit the agent's systemd notification variables, so it cannot send
// notifications in the agent's name.
func TestE2EChecksAreNotSupervised(t *testing.T) {
	t.Parallel()
	env, _ := listenAsSupervisor(t, "60000000")
	seen := filepath.Join(t.TempDir(), "environment")
	s := proctest.NewConfig(t, `enable_local_script_checks = true
check { name = "env" interval = "1s" args = ["/bin/sh", "-c", "env > `+seen+`.new && mv `+seen+`.new `+seen+`"] }`)
	s.Env = env
	startServer(t, s)
	eventually(t, settleLimit, "the check ran", func(context.Context) error { _, err := os.Stat(seen); return err })
	content, err := os.ReadFile(seen)
	if err != nil || !strings.Contains(string(content), "PATH=") || strings.Contains(string(content), "NOTIFY_SOCKET") || strings.Contains(string(content), "WATCHDOG") {
		t.Errorf("%v; the check ran with\n%s", err, content)
	}
}

// A load balancer that polls a starting agent gets the first result of a check, not its initial status.
func TestE2EHealthWaitsForTheFirstResult(t *testing.T) {
	t.Parallel()
	testenv.RequireLinux(t, "the sleep command")
	p := launch(t, proctest.NewConfig(t, `enable_local_script_checks = true
service { name = "web" check { interval = "1m" args = ["sleep", "1"] } }`))
	var status int
	eventually(t, readyLimit, "the agent responds", func(ctx context.Context) (err error) {
		status, _, err = request(ctx, http.DefaultClient, "GET", "http://"+p.Address()+"/v1/agent/health/service/name/web", "")
		return err
	})
	if status != http.StatusOK {
		t.Errorf("got the status %d", status)
	}
}
