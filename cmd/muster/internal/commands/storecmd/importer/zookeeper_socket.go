package importer

import (
	"bufio"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"net"
	"sync/atomic"
	"time"
)

// zooKeeperSocket is a connection that inspects the frames that the ZooKeeper client library reads.
// It records the server's zxid and the cause of a connection failure, neither of which the library
// exposes. It also validates frame lengths, because the library trusts the length of a handshake
// response.
type zooKeeperSocket struct {
	net.Conn
	reader *bufio.Reader
	left   int // unread bytes of the current frame

	connected atomic.Bool
	zxid      atomic.Int64
	failure   atomic.Pointer[error]
}

func dialZooKeeper(c *sourceConfig) (*zooKeeperSocket, error) {
	plain := &net.Dialer{Timeout: sourceTimeout}
	dial := plain.Dial
	if c.tls != nil {
		dial = (&tls.Dialer{NetDialer: plain, Config: c.tls}).Dial
	}
	conn, err := dial("tcp", c.address)
	if err != nil {
		return nil, err
	}
	if c.sasl != "" {
		session, err := logIn(conn, c.sasl)
		if err != nil {
			conn.Close()
			return nil, err
		}
		conn = session
	}
	return &zooKeeperSocket{Conn: conn, reader: bufio.NewReaderSize(conn, 64<<10)}, nil
}

// SetReadDeadline replaces the library's deadlines, which allow minutes for the handshake.
func (s *zooKeeperSocket) SetReadDeadline(time.Time) error {
	return s.Conn.SetReadDeadline(time.Now().Add(sourceTimeout))
}

func (s *zooKeeperSocket) Read(p []byte) (n int, err error) {
	if s.left == 0 {
		err = s.nextFrame()
	}
	if err == nil {
		n, err = s.reader.Read(p[:min(len(p), s.left)])
		s.left -= n
	}
	if err != nil {
		s.failure.CompareAndSwap(nil, new(err))
	}
	return n, err
}

func (s *zooKeeperSocket) nextFrame() error {
	// A frame starts with a 4-byte length, followed by a 16-byte header with the xid, the zxid and
	// the error code.
	const prefix, header = 4, 16
	head, err := s.reader.Peek(prefix + header)
	if err != nil {
		return err
	}
	length := binary.BigEndian.Uint32(head)
	if length < header || length > maxResponse {
		return fmt.Errorf("this may not be a ZooKeeper client port: a response claims %d bytes, but must have %d to %d", length, header, maxResponse)
	}
	if s.connected.Swap(true) {
		s.zxid.Store(max(s.zxid.Load(), int64(binary.BigEndian.Uint64(head[prefix+4:]))))
	}
	s.left = prefix + int(length)
	return nil
}
