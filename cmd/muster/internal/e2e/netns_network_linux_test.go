package e2e

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/internal/testenv"
)

// tunNetwork connects network namespaces. Each has a TUN device whose packets this process forwards,
// delays or drops, so that faults need no kernel modules.
type tunNetwork struct {
	mu     sync.Mutex
	links  map[netip.Addr]*tunLink
	cuts   map[[2]string]bool // by the names of sender and receiver
	loss   float64
	delay  time.Duration
	random *rand.Rand
}

// tunLink connects one namespace to the network.
type tunLink struct {
	name, namespace, datacenter string

	tun             *os.File
	queue, wanQueue chan packet // packets from other datacenters take siteDelay longer
}

type packet struct {
	due  time.Time
	data []byte
}

const (
	// linkQueue is the number of packets that may wait for a namespace. More are dropped.
	linkQueue = 4096
	// maxPacket is the size of the largest packet in bytes.
	maxPacket = 1500
)

// namespaceCount makes the names of this process's namespaces and devices unique.
var namespaceCount atomic.Int32

// newTUNNetwork returns a network, or skips the test if it cannot create one.
func newTUNNetwork(t *testing.T) (network *tunNetwork, seed uint64) {
	t.Helper()
	if !*netnsTests {
		t.Skip("requires -netns")
	}
	if os.Getuid() != 0 {
		t.Skip("network namespaces can only be made by root here")
	}
	if _, err := exec.LookPath("ip"); err != nil {
		t.Skipf("network namespaces need iproute2: %v", err)
	}
	if _, err := os.Stat("/dev/net/tun"); err != nil {
		t.Skipf("the network between namespaces needs a TUN device: %v", err)
	}
	if out, err := exec.Command("unshare", "--net", "true").CombinedOutput(); err != nil {
		t.Skipf("network namespaces cannot be made here: %v: %s", err, out)
	}
	seed = cmp.Or(*faultSeed, testenv.Seed(t))
	t.Logf("to repeat: -faults.seed=%d", seed)
	return &tunNetwork{links: map[netip.Addr]*tunLink{}, cuts: map[[2]string]bool{}, random: rand.New(rand.NewPCG(seed, seed))}, seed
}

func ip(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
		t.Fatalf("ip %s: %v: %s", strings.Join(args, " "), err, out)
	}
}

// attach creates a namespace that is connected to the network, but has no address yet.
func (f *tunNetwork) attach(t *testing.T, name, datacenter string) *tunLink {
	t.Helper()
	device := fmt.Sprintf("mu%d-%d", os.Getpid(), namespaceCount.Add(1))
	p := &tunLink{name: name, namespace: device, datacenter: datacenter, queue: make(chan packet, linkQueue), wanQueue: make(chan packet, linkQueue)}
	ip(t, "netns", "add", p.namespace)
	t.Cleanup(func() { ip(t, "netns", "delete", p.namespace) })
	tun, err := openTUN(device)
	if err != nil {
		t.Skipf("cannot make a TUN device here: %v", err)
	}
	p.tun = tun
	var group sync.WaitGroup
	done := make(chan struct{})
	t.Cleanup(func() { // which removes the device
		close(done)
		_ = tun.Close()
		group.Wait()
	})
	ip(t, "link", "set", device, "netns", p.namespace)
	ip(t, "-n", p.namespace, "link", "set", device, "name", "eth0")
	ip(t, "-n", p.namespace, "link", "set", "lo", "up")
	ip(t, "-n", p.namespace, "link", "set", "eth0", "up")
	group.Go(func() { f.forward(p) })
	group.Go(func() { p.deliver(p.queue, done) })
	group.Go(func() { p.deliver(p.wanQueue, done) })
	return p
}

// openTUN creates a TUN device.
func openTUN(name string) (*os.File, error) {
	fd, err := syscall.Open("/dev/net/tun", syscall.O_RDWR|syscall.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	var request struct {
		name  [16]byte
		flags uint16
		_     [22]byte
	}
	copy(request.name[:15], name)
	request.flags = syscall.IFF_TUN | syscall.IFF_NO_PI
	if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, uintptr(fd), syscall.TUNSETIFF, uintptr(unsafe.Pointer(&request))); errno != 0 {
		return nil, errors.Join(errno, syscall.Close(fd))
	}
	if err := syscall.SetNonblock(fd, true); err != nil {
		return nil, errors.Join(err, syscall.Close(fd))
	}
	return os.NewFile(uintptr(fd), name), nil
}

// dial connects to an address from inside the namespace, so that no fault affects the connection.
func (p *tunLink) dial(address string) (net.Conn, error) {
	inside, err := os.Open("/var/run/netns/" + p.namespace)
	if err != nil {
		return nil, err
	}
	defer inside.Close()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	outside, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return nil, err
	}
	defer outside.Close()
	if err := unix.Setns(int(inside.Fd()), unix.CLONE_NEWNET); err != nil {
		return nil, err
	}
	conn, err := net.Dial("tcp", address)
	if err := unix.Setns(int(outside.Fd()), unix.CLONE_NEWNET); err != nil {
		panic(err) // other goroutines would run in the wrong namespace
	}
	return conn, err
}

// move replaces the address of a link. An invalid address leaves it without one.
func (f *tunNetwork) move(t *testing.T, p *tunLink, at netip.Addr) {
	t.Helper()
	f.mu.Lock()
	for a, q := range f.links {
		if q == p {
			delete(f.links, a)
		}
	}
	if at.IsValid() {
		f.links[at] = p
	}
	f.mu.Unlock()
	ip(t, "-n", p.namespace, "addr", "flush", "dev", "eth0")
	if at.IsValid() {
		ip(t, "-n", p.namespace, "addr", "add", at.String()+"/24", "dev", "eth0")
	}
}

// forward routes the packets that a namespace sends.
func (f *tunNetwork) forward(from *tunLink) {
	b := make([]byte, 1<<16)
	for {
		n, err := from.tun.Read(b)
		if err != nil {
			return // closed
		}
		if n < 20 || n > maxPacket || b[0]>>4 != 4 {
			continue
		}
		destination := netip.AddrFrom4([4]byte(b[16:20]))
		f.mu.Lock()
		to := f.links[destination]
		lost := to == nil || f.cuts[[2]string{from.name, to.name}] || f.random.Float64() < f.loss
		due := time.Now().Add(f.delay)
		f.mu.Unlock()
		if lost {
			continue
		}
		queue := to.queue
		if from.datacenter != to.datacenter {
			queue, due = to.wanQueue, due.Add(siteDelay)
		}
		select {
		case queue <- packet{due, slices.Clone(b[:n])}:
		default:
		}
	}
}

// deliver writes queued packets to the namespace when they are due.
func (p *tunLink) deliver(queue <-chan packet, done <-chan struct{}) {
	for {
		select {
		case f := <-queue:
			timer := time.NewTimer(time.Until(f.due))
			select {
			case <-timer.C:
			case <-done:
				timer.Stop()
				return
			}
			_, _ = p.tun.Write(f.data) // a device that is down loses it
		case <-done:
			return
		}
	}
}

func (f *tunNetwork) cut(from, to string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.cuts[[2]string{from, to}] = true
}

// partition drops all packets between two groups of agents.
func (f *tunNetwork) partition(some, others []*proctest.Agent) {
	for _, a := range some {
		for _, b := range others {
			f.cut(a.Name, b.Name)
			f.cut(b.Name, a.Name)
		}
	}
}

func (f *tunNetwork) set(loss float64, delay time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.loss, f.delay = loss, delay
}

func (f *tunNetwork) heal() {
	f.set(0, 0)
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.cuts)
}
