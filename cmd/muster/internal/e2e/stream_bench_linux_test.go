package e2e

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"runtime"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// What the benchmark of streams follows.
const (
	followers         = 5000
	followedInstances = 500
)

// BenchmarkStream changes one instance of a service that many streams follow, and says what
// processor time of the server that takes for each stream, and how many times that of the
// system call alone it is: as many other connections are written as many bytes, one after the
// other. event-bytes is what each stream is sent.
func BenchmarkStream(b *testing.B) {
	const needed = 3*followers + 200 // of other connections, this process has both ends
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil || files.Cur < needed {
		b.Skipf("%d streams need %d open files, and this process may have %d (%v)", followers, needed, files.Cur, err)
	}
	f := startFastCluster(b, 1, 0, fmt.Sprintf(`limits { http_max_conns_per_client = %d }`, followers+100))
	server := f.Servers[0]
	change := func(i, port int) {
		ctx, cancel := context.WithTimeout(context.Background(), askLimit)
		defer cancel()
		status, answer, err := request(ctx, http.DefaultClient, "PUT", "http://"+server.Address()+"/v1/catalog/register", fmt.Sprintf(
			`{"Node": "of-%d", "Address": "10.0.0.1", "Service": {"ID": "web-%[1]d", "Service": "web", "Port": %d}, "Check": {"CheckID": "alive", "Status": "passing", "ServiceID": "web-%[1]d"}}`, i, port))
		if err != nil || status != http.StatusOK {
			b.Fatalf("status %d %s %v", status, answer, err)
		}
	}
	for i := range followedInstances {
		change(i, 1)
	}
	var streams, others audience
	for range followers {
		streams.join(b, server.Address(), getting("/v1/watch?health=web"))
	}
	streams.await(b, followers)
	plain, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	defer plain.Close()
	var conns []net.Conn
	for range followers {
		others.join(b, plain.Addr().String(), nil)
		c, err := plain.Accept()
		if err != nil {
			b.Fatal(err)
		}
		defer c.Close()
		conns = append(conns, c)
	}
	changes, used, floor := 0, time.Duration(0), time.Duration(0)
	for b.Loop() {
		for range 10 {
			changes++
			before := spentBy(b, server.Pid())
			change(changes%followedInstances, 1+changes)
			streams.await(b, int64(followers*(1+changes)))
			used += spentBy(b, server.Pid()) - before
			floor += writeAll(b, conns, append(bytes.Repeat([]byte{'x'}, int(streams.size.Load())-1), '\n'))
			others.await(b, int64(followers*changes))
		}
	}
	each := func(d time.Duration) float64 { return float64(d.Nanoseconds()) / 1000 / float64(changes*followers) }
	b.ReportMetric(each(used), "cpu-µs/stream")
	b.ReportMetric(each(floor), "cpu-µs/write")
	b.ReportMetric(each(used)/each(floor), "writes/stream")
	b.ReportMetric(float64(streams.size.Load()), "event-bytes")
}

// writeAll writes the same to some connections, and returns the processor time of that.
func writeAll(b *testing.B, conns []net.Conn, event []byte) time.Duration {
	b.Helper()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	spent := func() time.Duration {
		var at unix.Timespec
		if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &at); err != nil {
			b.Fatal(err)
		}
		return time.Duration(at.Nano())
	}
	before := spent()
	for _, c := range conns {
		if _, err := c.Write(event); err != nil {
			b.Fatal(err)
		}
	}
	return spent() - before
}

// audience are clients that are told something, line by line.
type audience struct {
	told atomic.Int64 // how many long lines
	size atomic.Int64 // bytes of the last one
}

// join adds a client, which sends a request.
func (a *audience) join(b *testing.B, address string, request []byte) {
	b.Helper()
	c, err := net.Dial("tcp", address)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { c.Close() })
	if _, err := c.Write(request); err != nil {
		b.Fatal(err)
	}
	go func() {
		in := bufio.NewReaderSize(c, 4096)
		for {
			line, err := in.ReadSlice('\n')
			size := len(line)
			for err == bufio.ErrBufferFull {
				line, err = in.ReadSlice('\n')
				size += len(line)
			}
			if err != nil {
				return
			}
			if size > 200 { // neither a header nor an event's first lines
				a.size.Store(int64(size))
				a.told.Add(1)
			}
		}
	}()
}

// await waits until clients were told so many lines.
func (a *audience) await(b *testing.B, count int64) {
	b.Helper()
	end := time.Now().Add(startLimit)
	for a.told.Load() < count {
		if time.Now().After(end) {
			b.Fatalf("%d events of %d came", a.told.Load(), count)
		}
		time.Sleep(time.Millisecond)
	}
}
