//go:build !linux

package host

import (
	"errors"
	"runtime"
	"time"

	"github.com/muster-sd/muster/api/apitype"
)

// errNotHere is returned for information that Muster cannot collect on this operating system.
var errNotHere = errors.New("not implemented on " + runtime.GOOS + " yet")

// MachineIDs returns nil, because reading machine IDs is implemented only on Linux.
func MachineIDs() []MachineID { return nil }

func hostMemory() (*apitype.HostMemory, error) { return nil, errNotHere }

// hostCPUs returns an entry for each processor. Only their number is known on this operating
// system.
func hostCPUs() ([]apitype.HostCPU, error) {
	out := make([]apitype.HostCPU, runtime.NumCPU())
	for i := range out {
		out[i] = apitype.HostCPU{CPU: i, Cores: 1, Flags: []string{}}
	}
	return out, nil
}

func hostSystem(time.Time) (*apitype.HostSystem, error) { return hostNames() }

func hostDisk(string) (*apitype.HostDisk, error) { return nil, errNotHere }
