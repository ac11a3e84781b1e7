//go:build !linux

package host

import (
	"errors"
	"runtime"
	"time"

	"github.com/muster-sd/muster/api"
)

// errNotHere is returned for information that Muster cannot collect on this operating system.
var errNotHere = errors.New("not implemented on " + runtime.GOOS + " yet")

// MachineIDs returns nil, because reading machine IDs is implemented only on Linux.
func MachineIDs() []MachineID { return nil }

func hostMemory() (*api.HostMemory, error) { return nil, errNotHere }

// hostCPUs returns an entry for each processor. Only their number is known on this operating
// system.
func hostCPUs() ([]api.HostCPU, error) {
	out := make([]api.HostCPU, runtime.NumCPU())
	for i := range out {
		out[i] = api.HostCPU{CPU: i, Cores: 1, Flags: []string{}}
	}
	return out, nil
}

func hostSystem(time.Time) (*api.HostSystem, error) { return hostNames() }

func hostDisk(string) (*api.HostDisk, error) { return nil, errNotHere }
