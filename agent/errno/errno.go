// Package errno matches system errors on every operating system. On Windows, the POSIX constants of
// package syscall are invented values that no call returns.
package errno

import (
	"errors"
	"runtime"
	"slices"
	"strings"
	"syscall"
)

// Is is like [errors.Is], but a POSIX constant also matches its equivalents on Windows.
func Is(err, target error) bool {
	return errors.Is(err, target) || (runtime.GOOS == "windows" && isOnWindows(err, target))
}

func isOnWindows(err, target error) bool {
	code, _ := errors.AsType[syscall.Errno](err)
	equivalent, ok := posix[code]
	return ok && equivalent == target
}

// posix maps the error codes of Windows to POSIX constants.
var posix = map[syscall.Errno]syscall.Errno{
	39:    syscall.ENOSPC,        // ERROR_HANDLE_DISK_FULL
	64:    syscall.ECONNRESET,    // ERROR_NETNAME_DELETED
	109:   syscall.EPIPE,         // ERROR_BROKEN_PIPE
	112:   syscall.ENOSPC,        // ERROR_DISK_FULL
	232:   syscall.EPIPE,         // ERROR_NO_DATA
	1225:  syscall.ECONNREFUSED,  // ERROR_CONNECTION_REFUSED
	1295:  syscall.EDQUOT,        // ERROR_DISK_QUOTA_EXCEEDED
	10024: syscall.EMFILE,        // WSAEMFILE
	10040: syscall.EMSGSIZE,      // WSAEMSGSIZE
	10048: syscall.EADDRINUSE,    // WSAEADDRINUSE
	10049: syscall.EADDRNOTAVAIL, // WSAEADDRNOTAVAIL
	10051: syscall.ENETUNREACH,   // WSAENETUNREACH
	10053: syscall.EPIPE,         // WSAECONNABORTED
	10054: syscall.ECONNRESET,    // WSAECONNRESET
	10060: syscall.ETIMEDOUT,     // WSAETIMEDOUT
	10061: syscall.ECONNREFUSED,  // WSAECONNREFUSED
	10065: syscall.EHOSTUNREACH,  // WSAEHOSTUNREACH
}

// Mentions is like [strings.Contains], but the Unix text of a system error also matches its equivalents on Windows.
// It is for errors that arrive only as text, from a library or from another host.
func Mentions(text, phrase string) bool {
	contains := func(part string) bool { return strings.Contains(text, part) }
	return contains(phrase) || slices.ContainsFunc(windowsTexts[phrase], contains)
}

// windowsTexts maps the message of a Unix error to substrings of the equivalent Windows messages.
// Go asks Windows for messages in English, so they do not depend on the locale.
var windowsTexts = map[string][]string{
	"broken pipe":                     {"connection was aborted", "pipe is being closed"},
	"cannot assign requested address": {"address is not valid in its context"},
	"connection refused":              {"actively refused", "refused the network connection"},
	"connection reset":                {"forcibly closed", "network name is no longer available"},
	"connection timed out":            {"did not properly respond"},
	"network is unreachable":          {"unreachable network"},
	"no route to host":                {"unreachable host"},
	"no space left on device":         {"not enough space on the disk", "The disk is full"},
	"too many open files":             {"Too many open sockets"},
}
