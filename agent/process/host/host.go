// Package host describes the machine that an agent runs on.
package host

import (
	"cmp"
	"fmt"
	"os"
	"runtime"
	"time"

	"github.com/muster-sd/muster/api/apitype"
)

// Describe returns information about the machine, and about the file system that contains path. An
// empty path selects the root directory. Information that cannot be collected is omitted, and the
// result's Errors field says why.
func Describe(path string) apitype.Host {
	began := time.Now()
	out := apitype.Host{CollectionTime: began.UnixNano()}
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
	out.Disk, err = hostDisk(cmp.Or(path, string(os.PathSeparator)))
	if err != nil {
		failed("disk", err)
	}
	return out
}

// hostNames returns the host name, operating system and architecture, which are available on every
// platform.
func hostNames() (*apitype.HostSystem, error) {
	name, err := os.Hostname()
	return &apitype.HostSystem{Hostname: name, OS: runtime.GOOS, Platform: runtime.GOOS, KernelArch: runtime.GOARCH}, err
}

// percent returns part as a percentage of whole, or 0 if whole is 0.
func percent(part, whole uint64) float64 {
	if whole == 0 {
		return 0
	}
	return float64(part) / float64(whole) * 100
}

// number returns f, or zero if f is infinite or NaN, which JSON cannot encode.
func number(f float64) float64 {
	if f-f != 0 { // infinite, or not a number
		return 0
	}
	return f
}

// MachineID is an identifier of the machine. Text is the raw value, and From is the file that it
// was read from.
type MachineID struct{ From, Text string }
