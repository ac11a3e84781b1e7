package local

import "syscall"

// bootID returns a string that changes at each boot of the host. It is empty if the host provides
// none. Unlike the boot time, the session's UUID does not change when the clock is set.
func bootID() string {
	id, _ := syscall.Sysctl("kern.bootsessionuuid")
	return id
}
