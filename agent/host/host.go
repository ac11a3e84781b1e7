// Package host describes the machine that an agent runs on.
package host

import (
	"fmt"
	"os"
	"runtime"
	"time"

	"github.com/muster-sd/muster/api"
)

// Describe describes the machine, and the file system that path is on; if path is empty,
// the root. What cannot be found out is left out, and Errors says so.
func Describe(path string) api.Host {
	began := time.Now()
	out := api.Host{CollectionTime: began.UnixNano()}
	failed := func(what string, err error) {
		out.Errors = append(out.Errors, fmt.Sprintf("cannot collect information about the %s: %v", what, err))
	}
	var err error
	out.Memory, err = hostMemory()
	if err != nil {
		failed("memory", err)
	}
	out.CPU, err = hostCPUs()
	if err != nil {
		failed("processors", err)
	}
	out.Host, err = hostSystem(began)
	if err != nil {
		failed("system", err)
	}
	if path == "" {
		path = string(os.PathSeparator)
	}
	out.Disk, err = hostDisk(path)
	if err != nil {
		failed("disk", err)
	}
	return out
}

// hostNames is what every system tells of itself.
func hostNames() (*api.HostSystem, error) {
	name, err := os.Hostname()
	return &api.HostSystem{Hostname: name, OS: runtime.GOOS, Platform: runtime.GOOS, KernelArch: runtime.GOARCH}, err
}

// percent is a share of a whole, from 0 to 100.
func percent(part, whole uint64) float64 {
	if whole == 0 {
		return 0
	}
	return float64(part) / float64(whole) * 100
}

// number returns zero for a value that JSON cannot hold.
func number(f float64) float64 {
	if f-f != 0 { // infinite, or not a number
		return 0
	}
	return f
}

// MachineID is an ID of the machine as it was read, and where.
type MachineID struct{ From, Text string }
