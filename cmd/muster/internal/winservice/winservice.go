// Package winservice runs the agent as a Windows service. It translates the requests of the service
// manager into the signals that the agent handles on all systems, and sends errors to the event log.
package winservice

import (
	"io"
	"os"
)

// Command runs a command line with the given standard output and standard error, and returns its
// exit code.
type Command func(out, errs io.Writer) int

// started passes the argument of [Started] to [Run]. Like its signals, a service exists once per
// process.
var started = make(chan chan<- os.Signal, 1)

// Started reports that the agent is running. If the process is a Windows service, signals then
// receives SIGTERM for a request to stop, and SIGHUP for a change of parameters.
func Started(signals chan<- os.Signal) {
	select {
	case started <- signals:
	default:
	}
}
