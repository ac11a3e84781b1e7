// Package unit lets an agent communicate with the commands in its systemd unit, through the unit's
// runtime directory.
//
// The agent uses files there to tell the unit whether to restart it immediately after a crash.
//
// The agent also listens on a Unix socket there, so that the unit can reload it and learn the
// result. A signal would return no result, and the HTTP API may be disabled or require a token.
// Each connection requests one reload, and the agent reads nothing from the connection.
package unit

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/muster-sd/muster/agent/config"
)

// socketName is the format of a socket's name, for a process ID.
const socketName = "reload-%d.sock"

type result struct {
	Report config.Report
	Error  string
}

// runtimeDir returns the unit's runtime directory, or "".
func runtimeDir() string {
	dir, _, _ := strings.Cut(os.Getenv("RUNTIME_DIRECTORY"), ":")
	return dir
}

// socketPath returns the path of the reload socket of the agent with the given process ID, or "" if
// the unit has no runtime directory.
func socketPath(pid int) string {
	dir := runtimeDir()
	if dir == "" {
		return ""
	}
	return filepath.Join(dir, fmt.Sprintf(socketName, pid))
}

// ServeReloads calls reload for each request, one at a time, until stop is called. Outside a unit it does nothing.
func ServeReloads(reload func() (config.Report, error)) (stop func(), err error) {
	path := socketPath(os.Getpid())
	if path == "" {
		return func() {}, nil
	}
	removeStaleSockets(filepath.Dir(path))
	listener, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	go func() {
		for {
			switch conn, err := listener.Accept(); {
			case errors.Is(err, net.ErrClosed):
				return
			case err != nil:
				time.Sleep(acceptPause)
			default:
				respond(conn, reload)
			}
		}
	}()
	return func() { _ = listener.Close() }, nil
}

// removeStaleSockets removes the sockets of processes that crashed. Another agent can share the directory if a
// supervisor passes on its own environment, so a socket is kept while its process exists.
func removeStaleSockets(dir string) {
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		var pid int
		if _, err := fmt.Sscanf(entry.Name(), socketName, &pid); err == nil && (pid == os.Getpid() || !exists(pid)) {
			_ = os.Remove(filepath.Join(dir, entry.Name()))
		}
	}
}

func exists(pid int) bool {
	process, err := os.FindProcess(pid)
	if err != nil {
		return false
	}
	defer func() { _ = process.Release() }()
	return !errors.Is(process.Signal(syscall.Signal(0)), os.ErrProcessDone)
}

func respond(conn net.Conn, reload func() (config.Report, error)) {
	defer conn.Close()
	report, err := reload()
	r := result{Report: report}
	if err != nil {
		r.Error = err.Error()
	}
	_ = conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	_ = json.NewEncoder(conn).Encode(r) // the client reports an error if no result arrives
}

// Reload reloads the agent with the given process ID. An agent without a socket, such as one whose
// unit has no runtime directory, gets SIGHUP instead, and the report is nil.
func Reload(pid int) (*config.Report, error) {
	path := socketPath(pid)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		process, err := os.FindProcess(pid)
		if err != nil {
			return nil, err
		}
		return nil, process.Signal(syscall.SIGHUP)
	}
	conn, err := net.DialTimeout("unix", path, reloadTimeout)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	_ = conn.SetReadDeadline(time.Now().Add(reloadTimeout))
	var r result
	if err := json.NewDecoder(io.LimitReader(conn, maxResult)).Decode(&r); err != nil {
		return nil, fmt.Errorf("the agent did not report the result: %w", err)
	}
	if r.Error != "" {
		return nil, errors.New(r.Error)
	}
	return &r.Report, nil
}
