package systemd

import (
	"cmp"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/activation"
)

// storeName is the name of the agent's sockets in systemd's file descriptor store. The unit file
// refers to the same name.
const storeName = "muster"

// TakeSockets returns the sockets that the previous agent process left in systemd's file descriptor
// store, and the sockets of socket units. It must be called before [FromEnvironment].
//
// It empties the store, so that closing a stored socket frees its address. Child processes inherit
// neither the sockets nor the variables that describe them.
//
// The two kinds of socket are told apart by the name that systemd passes with each. The caller must
// never store the sockets of a socket unit. It must not close them during a slow start either,
// because the agent may be unable to bind their addresses itself.
func TakeSockets() (stored, activated []*os.File) {
	_ = os.Unsetenv("LISTEN_PIDFDID") // package activation removes the other variables
	for _, file := range activation.Files(true) {
		if file.Name() == storeName {
			stored = append(stored, file)
		} else {
			activated = append(activated, file)
		}
	}
	if len(stored) > 0 {
		// If this fails, systemd keeps its copies open, and they may block an address that the
		// configuration has changed. The start then fails, and the unit's ExecStopPost command
		// empties the store.
		_ = emptyStore(os.Getenv(notifySocket))
	}
	return stored, activated
}

// emptyStore removes the agent's sockets from the store, and waits until the service manager has done so.
//
// systemd may close its own copies asynchronously, so after a restart the agent briefly retries
// binding an address that is still in use.
func emptyStore(socket string) error {
	if err := datagramTo(socket)("FDSTOREREMOVE=1\nFDNAME=" + storeName); err != nil {
		return err
	}
	// Wait with a barrier: the service manager closes the pipe after it has handled the earlier
	// messages. That also works with a service manager that does not know barriers, because it
	// closes every descriptor that it does not store.
	done, barrier, err := os.Pipe()
	if err != nil {
		return err
	}
	defer done.Close()
	if err := errors.Join(sendDescriptor(socket, "BARRIER=1", barrier), barrier.Close(), done.SetReadDeadline(time.Now().Add(sendLimit))); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, done)
	return err
}

// store passes sockets to the descriptor store.
func (m *Manager) store(sockets []syscall.Conn) {
	for _, socket := range sockets {
		if err := sendDescriptor(m.socket, "FDSTORE=1\nFDNAME="+storeName, socket); err != nil {
			m.logger.Warn("cannot pass a socket to the service manager, so its port will be closed during a restart", "error", err)
			return
		}
	}
}

// sendDescriptor sends a message with a descriptor. It avoids [os.File.Fd], which can make a socket blocking
// in every process that shares it.
func sendDescriptor(socket, state string, file syscall.Conn) error {
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		return err
	}
	defer conn.Close()
	to, toErr := conn.SyscallConn()
	passed, passedErr := file.SyscallConn()
	if err := cmp.Or(toErr, passedErr, conn.SetWriteDeadline(time.Now().Add(sendLimit))); err != nil {
		return err
	}
	var waitErr, sendErr error
	err = passed.Control(func(descriptor uintptr) {
		waitErr = to.Write(func(fd uintptr) bool {
			sendErr = syscall.Sendmsg(int(fd), []byte(state), syscall.UnixRights(int(descriptor)), nil, 0)
			return sendErr != syscall.EAGAIN
		})
	})
	return cmp.Or(err, waitErr, sendErr)
}
