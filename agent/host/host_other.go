//go:build !linux

package host

import (
	"errors"
	"runtime"
	"time"

	"github.com/muster-sd/muster/api"
)

// errNotHere says that Muster cannot ask this system.
var errNotHere = errors.New("not implemented on " + runtime.GOOS + " yet")

// MachineIDs returns nothing: Muster cannot ask this system for them.
func MachineIDs() []MachineID { return nil }

func hostMemory() (*api.HostMemory, error) { return nil, errNotHere }

// hostCPUs counts the processors, which is all that is known.
func hostCPUs() ([]api.HostCPU, error) {
	out := make([]api.HostCPU, runtime.NumCPU())
	for i := range out {
		out[i] = api.HostCPU{CPU: i, Cores: 1, Flags: []string{}}
	}
	return out, nil
}

func hostSystem(time.Time) (*api.HostSystem, error) { return hostNames() }

func hostDisk(string) (*api.HostDisk, error) { return nil, errNotHere }
