package httpconns

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// readInput asks the kernel whether and when the client has closed its sending side of a socket.
func readInput(socket syscall.RawConn) (in input) {
	_ = socket.Control(func(fd uintptr) { // after an error, the input counts as open
		state := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
		for {
			if _, err := unix.Poll(state, 0); err != unix.EINTR {
				break
			}
		}
		in.gone = state[0].Revents&unix.POLLHUP != 0
		if state[0].Revents&unix.POLLRDHUP == 0 {
			return
		}
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		// If the agent has sent data since the request arrived, the request was only queued behind
		// earlier pipelined requests. Leave the durations at zero, so that this delay does not make
		// the request count as abandoned.
		if err != nil || info.Last_data_sent < info.Last_data_recv {
			return
		}
		in.waited = time.Duration(info.Last_data_recv) * time.Millisecond
		in.closedAfter = in.waited - time.Duration(info.Last_ack_recv)*time.Millisecond // the last ACK received is the one on the FIN
	})
	return in
}
