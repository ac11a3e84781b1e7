//go:build amd64 || arm64

package dnsserver

import (
	"log/slog"
	"net"
	"runtime"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// goFiltered runs f on a thread of its own, on which a seccomp filter makes the system calls with
// the given numbers fail with errno. It returns a channel that is closed when f has returned.
func goFiltered(t *testing.T, errno unix.Errno, numbers []uint32, f func()) <-chan struct{} {
	t.Helper()
	rules := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // load the call's number
	for _, number := range numbers {
		rules = append(rules,
			unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ, K: number, Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(errno)})
	}
	rules = append(rules, unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW})
	program := &unix.SockFprog{Len: uint16(len(rules)), Filter: &rules[0]}
	installed, done := make(chan unix.Errno), make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()                               // never unlocked, so that no other goroutine runs with the filter
		_ = unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) // if this fails, the next call does too
		_, _, failure := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(program)))
		installed <- failure
		if failure == 0 {
			f()
		}
	}()
	if failure := <-installed; failure != 0 {
		t.Skipf("cannot install a seccomp filter: %v", failure)
	}
	return done
}

func newLoopbackSocket(t *testing.T) *packetSocket {
	t.Helper()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	socket, err := newPacketSocket(conn, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return socket
}

func TestAnyErrorOfAFilterSelectsSinglePackets(t *testing.T) {
	socket := newLoopbackSocket(t)
	for number, wantSingle := range map[uint32]bool{unix.SYS_RECVMMSG: true, unix.SYS_SENDMMSG: true, unix.SYS_ACCT: false} {
		for _, errno := range []unix.Errno{unix.EPERM, unix.ENOSYS, unix.EACCES, unix.EINVAL, unix.EAGAIN} {
			var io batchIO
			<-goFiltered(t, errno, []uint32{number}, func() { io = socket.newBatchIO() })
			if _, single := io.(*singleIO); single != wantSingle {
				t.Errorf("got a %T while system call %d fails with %q", io, number, errno)
			}
			io.close()
		}
	}
}

// While a worker waits for space in the send buffer, a batch must not send its replies itself. The
// send buffer of a loopback socket never fills, so a seccomp filter gives the worker the same error
// instead.
func TestBatchesYieldToAWorkerThatWaitsToSend(t *testing.T) {
	socket := newLoopbackSocket(t)
	io := socket.newBatchIO()
	defer io.close()
	newCountingClient(t, socket.conn.LocalAddr().String()).send("web.service.consul")
	batch, _, err := io.read(true)
	if err != nil {
		t.Fatal(err)
	}
	reply, client := []byte("reply"), batch[0].from
	batch[0].reply = reply

	gaveUp := goFiltered(t, unix.EAGAIN, []uint32{unix.SYS_SENDMSG, unix.SYS_SENDTO}, func() { socket.write(reply, &client) })
	for deadline := time.Now().Add(30 * time.Second); len(io.write(batch)) == 0; runtime.Gosched() {
		if time.Now().After(deadline) {
			t.Fatal("batches are still sent while a worker waits")
		}
	}
	socket.conn.SetWriteDeadline(time.Unix(1, 0))
	<-gaveUp

	socket.conn.SetWriteDeadline(time.Time{})
	socket.write(reply, &client)
	if unsent := io.write(batch); len(unsent) > 0 {
		t.Error("batches are not sent although a worker has found space")
	}
}
