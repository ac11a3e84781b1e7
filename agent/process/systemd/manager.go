// Package systemd sends readiness, reload and watchdog notifications to the service manager, and exchanges
// sockets with it.
package systemd

import (
	"context"
	"log/slog"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/muster-sd/muster/internal/loop"
)

// Manager sends notifications to the service manager, using the protocol of sd_notify(3). A nil
// Manager stands for an agent that runs without a service manager, and its exported methods do
// nothing.
type Manager struct {
	watchdog time.Duration // watchdog timeout; zero if the watchdog is off
	socket   string        // the address for notifications
	send     func(state string) error
	logger   *slog.Logger

	mu       sync.Mutex
	phase    phase
	unstored []syscall.Conn // sockets to store once the agent is ready
}

// phase is the state that was last reported to the service manager.
type phase int

const (
	phaseStarting phase = iota
	phaseReady
	phaseStopping
)

// notifySocket is the environment variable in which a service manager names its socket.
const notifySocket = "NOTIFY_SOCKET"

// FromEnvironment returns a Manager for the socket in NOTIFY_SOCKET, or nil if that variable is not
// set. It removes the service manager's variables from the environment. Script checks inherit the
// environment, and must not be able to send notifications in the agent's name.
func FromEnvironment(logger *slog.Logger) *Manager {
	watchdog, _ := daemon.SdWatchdogEnabled(true) // zero for an invalid value
	socket := os.Getenv(notifySocket)
	_ = os.Unsetenv(notifySocket)
	if socket == "" {
		return nil
	}
	return &Manager{watchdog: max(watchdog, 0), socket: socket, send: datagramTo(socket), logger: logger}
}

// datagramTo returns a function that sends messages to a Unix socket. A name that begins
// with @ is in the abstract namespace, which has no files.
//
// [daemon.SdNotify] is no substitute. It has no timeout, and needs NOTIFY_SOCKET to stay in the
// environment that scripts inherit.
func datagramTo(socket string) func(string) error {
	return func(state string) error {
		conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: socket, Net: "unixgram"})
		if err != nil {
			return err
		}
		defer conn.Close()
		if err := conn.SetWriteDeadline(time.Now().Add(sendLimit)); err != nil {
			return err
		}
		_, err = conn.Write([]byte(state))
		return err
	}
}

// notify sends a notification, and logs a failure. The caller must hold m.mu, which keeps
// notifications in order.
func (m *Manager) notify(state string) {
	if err := m.send(state); err != nil {
		m.logger.Warn("cannot notify the service manager", "state", strings.ReplaceAll(state, "\n", " "), "error", err)
	}
}

// ExtendStart repeatedly asks the service manager to extend the start timeout, until the agent is
// ready or ctx is canceled. Loading a large state can take longer than the normal timeout.
func (m *Manager) ExtendStart(ctx context.Context) {
	if m == nil {
		return
	}
	for range loop.Ticks(ctx, slowStart) {
		if !m.extendOnce() {
			return
		}
	}
}

// extendOnce asks for more time, and reports whether the agent is still starting.
func (m *Manager) extendOnce() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.phase != phaseStarting {
		return false
	}
	m.notify("EXTEND_TIMEOUT_USEC=" + strconv.FormatInt(startExtension.Microseconds(), 10))
	return true
}

// ready notifies the service manager that the agent is ready, and passes it any sockets that wait
// to be stored. status is a human-readable status text.
func (m *Manager) ready(status string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.phase != phaseStopping {
		m.phase = phaseReady
		m.notify("READY=1\nSTATUS=" + status)
		m.store(m.unstored)
		m.unstored = nil
	}
}

// KeepSockets asks the service manager to keep sockets open for the next agent process.
//
// If hasStore is true, the service manager is known to store sockets, and they are sent at once.
// Otherwise they are sent only when the agent is ready, because a simple supervisor would mistake
// any first message for the readiness notification.
func (m *Manager) KeepSockets(sockets []syscall.Conn, hasStore bool) {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if hasStore || m.phase == phaseReady {
		m.store(sockets)
	} else {
		m.unstored = sockets
	}
}

// Reloading notifies the service manager that a configuration reload has begun. The caller must
// call done when the reload ends, with its error if it failed.
func (m *Manager) Reloading() (done func(error)) {
	if m == nil {
		return func(error) {}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.phase != phaseReady {
		// The agent is starting or stopping. Ending the reload with READY=1 would wrongly report it
		// as ready.
		return func(error) {}
	}
	m.notify("RELOADING=1\n" + strings.TrimSpace(daemon.SdNotifyMonotonicUsec()))
	return func(err error) {
		failure := ""
		if err != nil {
			failure = "The configuration was not reloaded: " + strings.ReplaceAll(err.Error(), "\n", `\n`)
		}
		m.ready(failure)
	}
}

// Stopping notifies the service manager that the agent is stopping. The Manager sends no further
// notifications afterwards.
func (m *Manager) Stopping() {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.phase != phaseStopping {
		m.phase = phaseStopping
		m.notify("STOPPING=1")
	}
}

// alive sends a watchdog keep-alive, if the agent has been reported as ready.
func (m *Manager) alive() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.phase == phaseReady {
		m.notify("WATCHDOG=1")
	}
}

// Watch reports the agent's readiness, and then sends watchdog keep-alives until ctx is canceled.
//
// The agent is ready when settled is closed, which means that it has joined a cluster or is the
// leader. After joinTimeout, Watch reports readiness anyway. The other agents may be started only
// after this one is ready, and the service manager kills a process that never becomes ready.
//
// Before each keep-alive, Watch calls answers, which must block until the agent has answered a
// request.
func (m *Manager) Watch(ctx context.Context, settled <-chan struct{}, answers func(context.Context)) error {
	if m == nil {
		return nil
	}
	patience := time.NewTimer(joinTimeout)
	defer patience.Stop()
	var beat <-chan time.Time
	if m.watchdog > 0 {
		ticker := time.NewTicker(m.watchdog / 2)
		defer ticker.Stop()
		beat = ticker.C
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-settled:
			settled = nil
			patience.Stop()
			m.ready("")
		case <-patience.C:
			m.ready("Running; waiting to join a cluster")
		case <-beat:
			if answers(ctx); ctx.Err() == nil {
				m.alive()
			}
		}
	}
}
