package httpconns

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// readInput asks the kernel whether and when the client has ended the input of a socket.
func readInput(socket syscall.RawConn) (in input) {
	_ = socket.Control(func(fd uintptr) { // after an error, the input counts as open
		state := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
		for {
			if _, err := unix.Poll(state, 0); err != unix.EINTR {
				break
			}
		}
		if in.gone = state[0].Revents&unix.POLLHUP != 0; state[0].Revents&unix.POLLRDHUP == 0 {
			return
		}
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err != nil {
			return
		}
		in.waited = time.Duration(info.Last_data_recv) * time.Millisecond
		// The FIN carries the last acknowledgment, unless the agent has sent an earlier response since the request arrived.
		if info.Last_data_sent >= info.Last_data_recv {
			in.closedAfter = in.waited - time.Duration(info.Last_ack_recv)*time.Millisecond
		}
	})
	return in
}
