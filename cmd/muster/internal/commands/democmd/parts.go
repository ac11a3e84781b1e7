package democmd

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/muster-sd/muster/cmd/muster/internal/commands/agentcmd"
)

// part is a started component of the demo: an agent process or an HTTP server.
type part struct {
	kill  func() error
	ended chan struct{} // closed when the part has exited and freed its ports
}

func newPart(kill, wait func() error) *part {
	p := &part{kill: kill, ended: make(chan struct{})}
	go func() {
		_ = wait() // an agent writes the cause of a failure to its log
		close(p.ended)
	}()
	return p
}

// alive reports whether the part is running.
func (p *part) alive() bool {
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

// stop ends the part without warning, like a crash.
func (p *part) stop() {
	_ = p.kill() // fails if the part has already exited
	<-p.ended
}

// serve starts an HTTP server.
func serve(port int, handler http.Handler) (*part, error) {
	listener, err := net.Listen("tcp", address(port))
	if err != nil {
		return nil, err
	}
	server := &http.Server{Handler: handler, ReadTimeout: readTimeout}
	return newPart(server.Close, func() error { return server.Serve(listener) }), nil
}

func (i instance) start() (*part, error) {
	return serve(i.port, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, "Hello from %s (%s) on %s\n", i.id, i.tag, i.node)
	}))
}

// start runs the agent in a child process, with its configuration, log and data in dir.
func (n node) start(dir string) (*part, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	config, err := json.MarshalIndent(n.config(dir), "", "  ")
	if err != nil {
		return nil, err
	}
	file := filepath.Join(dir, n.name+".json")
	if err := os.WriteFile(file, config, 0o600); err != nil {
		return nil, err
	}
	log, err := os.OpenFile(n.logFile(dir), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd := exec.Command(program, "agent", "-config-file", file)
	cmd.Env = append(slices.DeleteFunc(os.Environ(), configuresAgent), agentcmd.EnvExitWithInput+"=1")
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, ownGroup()
	// Give the agent a pipe as standard input, which cmd keeps open. When the demo process ends for
	// any reason, the operating system closes the pipe, and the agent exits.
	if _, err := cmd.StdinPipe(); err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return newPart(cmd.Process.Kill, cmd.Wait), nil
}

func (n node) logFile(dir string) string { return filepath.Join(dir, n.name+".log") }

// lastLines returns the end of the agent's log.
func (n node) lastLines(dir string) string {
	text, _ := os.ReadFile(n.logFile(dir)) // ignore errors: the log only adds detail to an error
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return strings.Join(lines[max(0, len(lines)-logLines):], "\n")
}

// configuresAgent reports whether an environment setting could connect an agent to another cluster or to a
// service manager.
func configuresAgent(setting string) bool {
	return hasPrefix(setting, "MUSTER_", "CONSUL_", "NOTIFY_SOCKET=", "RUNTIME_DIRECTORY=")
}

// hasPrefix reports whether an environment setting starts with one of the upper-case prefixes. It
// ignores the setting's case, as Windows does for variable names.
func hasPrefix(setting string, prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(strings.ToUpper(setting), p) })
}
