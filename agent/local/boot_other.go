//go:build !darwin && !windows

package local

import (
	"os"
	"strings"
)

// bootID returns a string that changes at each boot of the host. It is empty if the host provides
// none.
func bootID() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(id))
}
