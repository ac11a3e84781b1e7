package errno

import "golang.org/x/sys/windows"

const (
	addressInUse       = windows.WSAEADDRINUSE
	addressUnavailable = windows.WSAEADDRNOTAVAIL
	refused            = windows.WSAECONNREFUSED
	reset              = windows.WSAECONNRESET
	timedOut           = windows.WSAETIMEDOUT
	hostUnreachable    = windows.WSAEHOSTUNREACH
	networkUnreachable = windows.WSAENETUNREACH
	networkDown        = windows.WSAENETDOWN
	messageTooLong     = windows.WSAEMSGSIZE
	brokenConnection   = windows.WSAECONNABORTED
	tooManySockets     = windows.WSAEMFILE
	diskFull           = windows.ERROR_DISK_FULL
	brokenPipe         = windows.ERROR_NO_DATA
)
