package winservice

import (
	"errors"
	"io"
	"os"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"
	"golang.org/x/sys/windows/svc"
	"golang.org/x/sys/windows/svc/eventlog"
)

// source is the name under which errors appear in the event log Application.
const source = "Muster"

// transitionTime is how long tools such as "net start" wait for a start or a stop. A server loads
// its data during the start, and a stop can include a graceful leave.
const transitionTime = 2 * time.Minute

// Run runs a command, and returns its exit code. If the service manager has started this process,
// the command's standard output is discarded, and its standard error goes to the event log.
func Run(command Command) int {
	if startedByManager() {
		err := svc.Run(source, service{command})
		if err == nil {
			return 0 // the manager already has the command's exit code
		}
		if !errors.Is(err, windows.ERROR_FAILED_SERVICE_CONTROLLER_CONNECT) {
			_, _ = io.WriteString(eventLog{}, "cannot run as a service: "+err.Error())
			return 1
		}
	}
	return command(os.Stdout, os.Stderr)
}

// startedByManager reports whether the parent of this process is the service manager.
// [svc.IsWindowsService] also requires session 0, and is therefore false under Wine.
func startedByManager() bool {
	processes, err := windows.CreateToolhelp32Snapshot(windows.TH32CS_SNAPPROCESS, 0)
	if err != nil {
		return false
	}
	defer windows.CloseHandle(processes)
	var process windows.ProcessEntry32
	process.Size = uint32(unsafe.Sizeof(process))
	parent := uint32(os.Getppid())
	for err := windows.Process32First(processes, &process); err == nil; err = windows.Process32Next(processes, &process) {
		if process.ProcessID == parent {
			return strings.EqualFold(windows.UTF16ToString(process.ExeFile[:]), "services.exe")
		}
	}
	return false
}

type service struct{ command Command }

// Execute runs the command, and keeps the service manager informed. The service counts as running
// only after [Started], so that "net start" fails if the agent cannot start.
func (s service) Execute(_ []string, requests <-chan svc.ChangeRequest, status chan<- svc.Status) (ownCode bool, code uint32) {
	hint := uint32(transitionTime.Milliseconds())
	status <- svc.Status{State: svc.StartPending, WaitHint: hint}
	exited := make(chan int, 1)
	go func() { exited <- s.command(io.Discard, eventLog{}) }()
	var signals chan<- os.Signal
	stopping := false
	for {
		select {
		case signals = <-started:
			// At a shutdown of the host, the notice PreShutdown arrives while the network still works.
			status <- svc.Status{State: svc.Running, Accepts: svc.AcceptStop | svc.AcceptPreShutdown | svc.AcceptParamChange}
		case request := <-requests:
			switch {
			case request.Cmd == svc.Interrogate:
				status <- request.CurrentStatus
			case stopping: // a second signal would abort the leave
			case request.Cmd == svc.ParamChange:
				signals <- syscall.SIGHUP
			case request.Cmd == svc.Stop, request.Cmd == svc.PreShutdown:
				stopping = true
				status <- svc.Status{State: svc.StopPending, WaitHint: hint}
				signals <- syscall.SIGTERM
			}
		case exitCode := <-exited:
			// A server exits with 1 after SIGTERM. Windows would take that for a failure, and could
			// restart the service that an operator has just stopped.
			if stopping {
				exitCode = 0
			}
			return exitCode != 0, uint32(exitCode)
		}
	}
}

// eventLog writes each message as an error event.
type eventLog struct{}

func (eventLog) Write(message []byte) (int, error) {
	log, err := eventlog.Open(source)
	if err != nil {
		return 0, err
	}
	defer log.Close()
	return len(message), log.Error(1, strings.TrimSpace(string(message)))
}
