package tcpmss

import "syscall"

// setLimit ignores errors, because the connection works on most networks without the limit.
func setLimit(fd uintptr) {
	_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, maxBytes)
}
