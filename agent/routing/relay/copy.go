package relay

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/sys/tcpreset"
)

var errServerReset = errors.New("the server has reset the connection")

// pair is a client's connection together with the relay's connection to a server.
//
// If the server fails or resets its connection, the relay resets the client's connection too. An
// orderly close would first deliver the output that the kernel has buffered. As long as a ZooKeeper
// client receives that output, the client relies on its locks, although its session may expire.
type pair struct {
	client   net.Conn
	server   net.Conn
	upstream *upstream
	// halfClosed is set when the client has finished sending.
	halfClosed atomic.Bool
	// wasReset is the result of the last call of serverReset. Only writeClient uses it.
	wasReset bool
}

// sendRequests copies from the client to the server. The caller must cancel ctx once
// sendResponses has returned.
func (p *pair) sendRequests(ctx context.Context) {
	_, err := io.Copy(writerFunc(p.writeServer), p.client)
	// net.ErrClosed means that the agent has closed the client's connection, for example to free its
	// descriptors for another client. Nobody can read a response then, so do not wait for the server.
	if !errors.Is(err, net.ErrClosed) {
		// Pass on the half-close, but keep copying the response. A client such as "echo ruok | nc"
		// closes its sending side, and then waits for the response.
		p.halfClosed.Store(err == nil)
		if half, ok := p.server.(interface{ CloseWrite() error }); ok {
			_ = half.CloseWrite()
		}
		backoff.Sleep(ctx, drainTimeout)
	}
	_, _ = p.client.Close(), p.server.Close()
}

// sendResponses copies from the server to the client.
func (p *pair) sendResponses() {
	_ = p.client.SetWriteDeadline(time.Now().Add(resetCheckInterval))
	// A reset can look like the end of the stream, because the kernel reports the error only once,
	// and may have reported it to sendRequests.
	if _, err := io.Copy(writerFunc(p.writeClient), p.server); err != nil || p.serverReset() {
		tcpreset.Reset(p.client)
	}
}

func (p *pair) writeServer(b []byte) (int, error) {
	p.upstream.bytes.Add(int64(len(b)))
	return p.server.Write(b)
}

// writeClient writes b to the client. A read from the server would reveal a reset only after all
// buffered output, so writeClient checks for a reset whenever the write deadline expires. After a
// reset, it keeps writing for one more interval, so that a fast client gets the server's last reply.
func (p *pair) writeClient(b []byte) (written int, _ error) {
	p.upstream.bytes.Add(int64(len(b)))
	for {
		n, err := p.client.Write(b[written:])
		if written += n; !errors.Is(err, os.ErrDeadlineExceeded) {
			return written, err
		}
		if p.wasReset {
			return written, errServerReset
		}
		p.wasReset = p.serverReset()
		_ = p.client.SetWriteDeadline(time.Now().Add(resetCheckInterval))
	}
}

// serverReset reports whether the server has reset its connection, in which case the socket no
// longer has a peer. The socket also loses its peer when both sides have finished sending, so
// serverReset returns false after the client's half-close.
func (p *pair) serverReset() (reset bool) {
	socket := tcpreset.Socket(p.server)
	if socket == nil {
		return false
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { reset = !hasPeer(syscall.Getpeername, fd) })
	}
	return reset && !p.halfClosed.Load()
}

// hasPeer is generic because the type of a socket's descriptor depends on the operating system.
func hasPeer[FD ~int | ~uintptr](getpeername func(FD) (syscall.Sockaddr, error), fd uintptr) bool {
	_, err := getpeername(FD(fd))
	return err == nil
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }
