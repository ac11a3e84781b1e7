package dnsserver

import (
	"encoding/binary"
	"net/netip"
	"os"
	"strconv"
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

// multiIO reads a batch of packets with one system call, and sends their replies with another.
//
// It makes the system calls itself, because it needs two things that ReadBatch and WriteBatch of
// golang.org/x/net lack. Its calls take no lock on the socket, so several readers can work at once.
// And its calls never block, so they need not wake the runtime's monitor thread. DESIGN.md has the
// measurements.
type multiIO struct {
	socket *packetSocket
	raw    syscall.RawConn

	packets [udpBatchSize]packet
	// memory holds a buffer of maxUDPQuery bytes for each packet. It is mapped outside the Go heap,
	// so only the pages that queries have filled use physical memory.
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
	memory, err := unix.Mmap(-1, 0, udpBatchSize*maxUDPQuery, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, os.NewSyscallError("mmap", err)
	}
	_ = unix.Madvise(memory, unix.MADV_NOHUGEPAGE) // it fails only if the kernel has no huge pages
	m := &multiIO{socket: p, raw: raw, memory: memory, controls: make([]byte, udpBatchSize*p.controlSize)}
	m.call.bind()
	for i := range m.received {
		m.in[i].Base = &memory[i*maxUDPQuery]
		m.in[i].SetLen(maxUDPQuery)
		h := &m.received[i]
		h.Name, h.Iov = (*byte)(unsafe.Pointer(&m.addresses[i])), &m.in[i]
		h.SetIovlen(1)
		if p.controlSize > 0 {
			h.Control = &m.controls[i*p.controlSize]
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
		p.query = m.memory[i*maxUDPQuery:][:h.length:h.length]
		p.from.address = addressOf(&m.addresses[i])
		p.from.source = m.sources.of(m.controls[i*m.socket.controlSize:][:h.Controllen])
	}
	return m.packets[:c.count], c.count == udpBatchSize, nil
}

func (m *multiIO) write(batch []packet) {
	unsent := m.sent[:0]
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
		unsent = append(unsent, messageHeader{Msghdr: h})
	}
	for len(unsent) > 0 {
		n, err := m.send(unsent)
		if err != nil { // the error concerns only the first reply, which a firewall may have rejected
			m.socket.logWriteError(err)
			n = 1
		}
		unsent = unsent[n:]
	}
}

// send sends the first few messages, and returns their number. It waits only if the socket's send
// buffer is full.
func (m *multiIO) send(messages []messageHeader) (int, error) {
	c := &m.call
	c.number, c.messages = unix.SYS_SENDMMSG, messages
	err := m.raw.Control(c.once)
	if err == nil && c.errno == unix.EAGAIN {
		err = m.raw.Write(c.untilReady)
	}
	if err == nil && c.errno != 0 {
		err = os.NewSyscallError("sendmmsg", c.errno)
	}
	return c.count, err
}

func (m *multiIO) close() { _ = unix.Munmap(m.memory) }

// messageCall holds the arguments and results of a call of recvmmsg or sendmmsg.
type messageCall struct {
	number   uintptr
	messages []messageHeader
	count    int
	errno    syscall.Errno

	// once and untilReady make the call for the methods of [syscall.RawConn]. They are fields,
	// because a new function value for each call would be allocated on the heap.
	once       func(fd uintptr)
	untilReady func(fd uintptr) bool
}

func (c *messageCall) bind() {
	c.once = func(fd uintptr) {
		n, _, errno := unix.RawSyscall6(c.number, fd, uintptr(unsafe.Pointer(&c.messages[0])), uintptr(len(c.messages)), unix.MSG_DONTWAIT, 0, 0)
		c.count, c.errno = int(n), errno
	}
	c.untilReady = func(fd uintptr) bool {
		c.once(fd)
		return c.errno != unix.EAGAIN
	}
}

// addressOf converts a socket address of either family. The zone of a link-local address is the
// index of its interface, which package net accepts in place of the name.
func addressOf(raw *unix.RawSockaddrInet6) netip.AddrPort {
	port := binary.BigEndian.Uint16((*[2]byte)(unsafe.Pointer(&raw.Port))[:])
	if raw.Family == unix.AF_INET {
		return netip.AddrPortFrom(netip.AddrFrom4((*unix.RawSockaddrInet4)(unsafe.Pointer(raw)).Addr), port)
	}
	ip := netip.AddrFrom16(raw.Addr)
	if raw.Scope_id != 0 {
		ip = ip.WithZone(strconv.FormatUint(uint64(raw.Scope_id), 10))
	}
	return netip.AddrPortFrom(ip, port)
}
