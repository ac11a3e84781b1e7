package dnsserver

import (
	"cmp"
	"encoding/binary"
	"net/netip"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// newBatchIO returns a batchIO that uses recvmmsg and sendmmsg, if the socket allows that.
func (p *packetSocket) newBatchIO() batchIO {
	if p.udp == nil {
		return newSingleIO(p)
	}
	io, err := newMultiIO(p)
	if err != nil {
		p.logger.Warn("Cannot read DNS queries in batches", "error", err)
		return newSingleIO(p)
	}
	return io
}

// receiveBufferSize returns the size of the socket's receive buffer in bytes, or zero if that is
// unknown.
func (p *packetSocket) receiveBufferSize() (size int) {
	if p.udp == nil {
		return 0
	}
	if raw, err := p.udp.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { size, _ = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF) })
	}
	return size
}

// writePostponed sends one reply to a query that a [multiIO] has read. If the send buffer is full,
// it sets sendBufferFull and waits.
//
// It calls sendmsg itself, because package net does not report that a write is waiting. For a client
// with an IPv6 link-local address, that package would also list all interfaces for each reply, to
// find the interface's name.
func (p *packetSocket) writePostponed(reply []byte, to *sender) error {
	raw, err := p.udp.SyscallConn()
	if err != nil {
		return err
	}
	address := socketAddressOf(to)
	p.sending.Lock()
	defer p.sending.Unlock()
	var sendErr error
	err = raw.Write(func(fd uintptr) bool {
		sendErr = unix.Sendmsg(int(fd), reply, to.source, address, unix.MSG_DONTWAIT)
		full := sendErr == unix.EAGAIN
		p.sendBufferFull.Store(full)
		return !full
	})
	return cmp.Or(err, sendErr)
}

// bufferStride is the distance between two packet buffers, so that each begins on a page boundary.
const bufferStride = maxUDPQuery + 1

// multiIO reads a batch of packets with one system call, and sends their replies with another.
//
// It makes the system calls itself, because that has two advantages over ReadBatch and WriteBatch
// of golang.org/x/net. The calls take no lock on the socket, so several goroutines can read at
// once. They also never block, so they can bypass the Go scheduler, which would otherwise wake its
// monitor thread. DESIGN.md has the measurements.
type multiIO struct {
	socket *packetSocket
	raw    syscall.RawConn

	packets [udpBatchSize]packet
	// memory holds a buffer of maxUDPQuery bytes for each packet. It is mapped outside the Go heap,
	// so only the pages that queries have filled use physical memory. On the heap, all buffers
	// would count toward the garbage collector's target.
	memory    []byte
	controls  []byte
	addresses [udpBatchSize]unix.RawSockaddrInet6 // large enough for both families
	sources   replySources

	received, sent [udpBatchSize]messageHeader
	in, out        [udpBatchSize]unix.Iovec

	call messageCall
}

// messageHeader is the kernel's struct mmsghdr.
type messageHeader struct {
	unix.Msghdr
	length uint32
}

func newMultiIO(p *packetSocket) (*multiIO, error) {
	raw, err := p.udp.SyscallConn()
	if err != nil {
		return nil, err
	}
	memory, err := unix.Mmap(-1, 0, udpBatchSize*bufferStride, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, os.NewSyscallError("mmap", err)
	}
	_ = unix.Madvise(memory, unix.MADV_NOHUGEPAGE) // it fails only if the kernel has no huge pages
	m := &multiIO{socket: p, raw: raw, memory: memory, controls: make([]byte, udpBatchSize*p.controlSize)}
	m.call.bind()
	for i := range m.received {
		m.in[i].Base = &memory[i*bufferStride]
		m.in[i].SetLen(maxUDPQuery)
		h := &m.received[i]
		h.Name, h.Iov = (*byte)(unsafe.Pointer(&m.addresses[i])), &m.in[i]
		h.SetIovlen(1)
		if p.controlSize > 0 {
			h.Control = &m.controls[i*p.controlSize]
		}
	}
	// Test whether a seccomp filter forbids recvmmsg or sendmmsg. A call without messages neither
	// reads nor sends anything, and succeeds unless it is forbidden. A filter may return any error.
	for _, number := range []uintptr{unix.SYS_RECVMMSG, unix.SYS_SENDMMSG} {
		if _, err := m.callOnce(number, nil); err != nil {
			m.close()
			return nil, os.NewSyscallError("recvmmsg or sendmmsg", err)
		}
	}
	return m, nil
}

func (m *multiIO) read(wait bool) (_ []packet, full bool, err error) {
	for i := range m.received { // the kernel overwrites these sizes with the lengths that it has used
		m.received[i].Namelen = unix.SizeofSockaddrInet6
		m.received[i].SetControllen(m.socket.controlSize)
	}
	c := &m.call
	c.number, c.messages = unix.SYS_RECVMMSG, m.received[:]
	if wait {
		err = m.raw.Read(c.untilReady)
	} else {
		err = m.raw.Control(c.once)
	}
	switch {
	case err != nil:
		return nil, false, err
	case c.errno == unix.EAGAIN:
		return nil, false, nil
	case c.errno != 0:
		return nil, false, os.NewSyscallError("recvmmsg", c.errno)
	}
	for i := range c.count {
		h, p := &m.received[i], &m.packets[i]
		p.query = m.memory[i*bufferStride:][:h.length:h.length]
		p.from.batched = true
		p.from.address, p.from.scope = addressOf(&m.addresses[i])
		p.from.source = m.sources.of(m.controls[i*m.socket.controlSize:][:h.Controllen])
	}
	return m.packets[:c.count], c.count == udpBatchSize, nil
}

func (m *multiIO) write(batch []packet) []packet {
	// Linux accepts a packet as soon as the send buffer has any space, but wakes a waiting writer
	// only when the buffer is half empty. If batches kept taking each bit of space, the workers would
	// never send a reply.
	if m.socket.sendBufferFull.Load() {
		return batch
	}
	var positions [udpBatchSize]int // the position in the batch of each message
	messages := m.sent[:0]
	for i := range batch {
		p := &batch[i]
		if len(p.reply) == 0 {
			continue
		}
		m.out[i].Base = &p.reply[0]
		m.out[i].SetLen(len(p.reply))
		h := unix.Msghdr{Name: m.received[i].Name, Namelen: m.received[i].Namelen, Iov: &m.out[i], Control: unsafe.SliceData(p.from.source)}
		h.SetIovlen(1)
		h.SetControllen(len(p.from.source))
		positions[len(messages)] = i
		messages = append(messages, messageHeader{Msghdr: h})
	}
	for next := 0; next < len(messages); {
		n, err := m.callOnce(unix.SYS_SENDMMSG, messages[next:])
		switch {
		case err == unix.EAGAIN:
			return batch[positions[next]:]
		case err != nil: // the error concerns only the first message, which a firewall may have rejected
			m.socket.logWriteError(err)
			next++
		default:
			next += n
		}
	}
	return nil
}

// callOnce calls recvmmsg or sendmmsg without waiting, and returns the number of messages that the
// kernel has processed.
func (m *multiIO) callOnce(number uintptr, messages []messageHeader) (int, error) {
	c := &m.call
	c.number, c.messages = number, messages
	if err := m.raw.Control(c.once); err != nil {
		return 0, err
	}
	if c.errno != 0 {
		return 0, c.errno
	}
	return c.count, nil
}

func (m *multiIO) close() { _ = unix.Munmap(m.memory) }

// messageCall holds the arguments and results of a call of recvmmsg or sendmmsg.
type messageCall struct {
	number   uintptr
	messages []messageHeader
	count    int
	errno    syscall.Errno

	// These callbacks make the system call. They are passed to the methods Control and Read of
	// [syscall.RawConn], respectively. They are stored in fields, because a new function value for
	// each call would be allocated on the heap.
	once       func(fd uintptr)
	untilReady func(fd uintptr) bool
}

func (c *messageCall) bind() {
	c.once = func(fd uintptr) {
		n, _, errno := unix.RawSyscall6(c.number, fd, uintptr(unsafe.Pointer(unsafe.SliceData(c.messages))), uintptr(len(c.messages)), unix.MSG_DONTWAIT, 0, 0)
		c.count, c.errno = int(n), errno
	}
	c.untilReady = func(fd uintptr) bool {
		c.once(fd)
		return c.errno != unix.EAGAIN
	}
}

// addressOf converts a socket address of either family. scope is the interface index of a link-local
// address, and otherwise zero.
func addressOf(raw *unix.RawSockaddrInet6) (_ netip.AddrPort, scope uint32) {
	port := binary.BigEndian.Uint16((*[2]byte)(unsafe.Pointer(&raw.Port))[:])
	if raw.Family == unix.AF_INET {
		return netip.AddrPortFrom(netip.AddrFrom4((*unix.RawSockaddrInet4)(unsafe.Pointer(raw)).Addr), port), 0
	}
	return netip.AddrPortFrom(netip.AddrFrom16(raw.Addr), port), raw.Scope_id
}

// socketAddressOf is the inverse of [addressOf].
func socketAddressOf(s *sender) unix.Sockaddr {
	ip, port := s.address.Addr(), int(s.address.Port())
	if ip.Is4() {
		return &unix.SockaddrInet4{Addr: ip.As4(), Port: port}
	}
	return &unix.SockaddrInet6{Addr: ip.As16(), Port: port, ZoneId: s.scope}
}
