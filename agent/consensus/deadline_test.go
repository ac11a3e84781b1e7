package consensus

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
	"github.com/muster-sd/muster/internal/testenv"
)

// Every read and write on a Raft connection has a deadline, except the wait for the next request.
func TestConnectionDeadlines(t *testing.T) {
	t.Parallel()
	read := func(conn net.Conn) error { _, err := conn.Read(make([]byte, 9)); return err }
	write := func(conn net.Conn, size int) error { _, err := conn.Write(make([]byte, size)); return err }
	take := func(other net.Conn, size int) { _, _ = io.CopyN(io.Discard, other, int64(size)) }
	for _, c := range []struct {
		name string
		wait func(conn, other net.Conn) error
		want time.Duration
	}{
		{"a call that nobody takes", func(conn, _ net.Conn) error { return write(chunkedConn{conn}, 9) }, transportTimeout},
		{"a call of which a piece is taken", func(conn, other net.Conn) error {
			go take(other, chunkBytes)
			return write(chunkedConn{conn}, 2*chunkBytes)
		}, transportTimeout},
		{"the answer to nothing", func(conn, _ net.Conn) error { return read(&callConn{Conn: conn}) }, transportTimeout},
		{"the answer to a large call", func(conn, other net.Conn) error {
			go take(other, 1<<20)
			calls := &callConn{Conn: conn}
			return errors.Join(write(calls, 1<<20), read(calls))
		}, 15 * time.Second},
		{"the rest of a call", func(conn, other net.Conn) error {
			go func() { _ = write(other, 5) }()
			served := &servedConn{Conn: conn}
			return errors.Join(read(served), read(served))
		}, transportTimeout},
		{"an answer that nobody takes", func(conn, _ net.Conn) error { return write(&servedConn{Conn: conn}, 9) }, transportTimeout},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				conn, other := net.Pipe()
				defer conn.Close()
				defer other.Close()
				start := time.Now()
				if err := c.wait(conn, other); !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(start) != c.want {
					t.Errorf("%v after %v, want the deadline after %v", err, time.Since(start), c.want)
				}
			})
		})
	}
	t.Run("the next call", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			conn, other := net.Pipe()
			defer conn.Close()
			defer other.Close()
			served := &servedConn{Conn: conn}
			for range 2 {
				time.AfterFunc(24*time.Hour, func() { _ = write(other, 9) })
				if err := read(served); err != nil {
					t.Fatal(err)
				}
				go take(other, 9)
				if err := write(served, 9); err != nil {
					t.Fatal(err)
				}
			}
		})
	})
}

// A leader that stalls in the middle of sending a snapshot does not keep the follower from
// processing other requests.
func TestSnapshotStalls(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		wires := memnet.New(1, 0)
		cfg := alone("", new(counter))
		cfg.Stream = wires.Peer("a")
		n := open(t, cfg)
		defer stop(t, n)
		peer := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{Stream: newStreamLayer(wires.Peer("x"), "x"), MaxPool: 1, Logger: newLogger(n.cfg.Logger)})
		defer peer.Close()
		header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("x"), Addr: []byte("x")}
		half, rest := io.Pipe()
		defer rest.Close()
		go func() { _, _ = rest.Write(make([]byte, 1<<20)) }()
		sending := begin(func() error {
			return peer.InstallSnapshot("a", "a", &raft.InstallSnapshotRequest{
				RPCHeader: header, SnapshotVersion: raft.SnapshotVersionMax, Term: 1, LastLogIndex: 9, LastLogTerm: 1, Size: 2 << 20,
				Configuration: raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: "x", Address: "x"}}}), ConfigurationIndex: 1,
			}, new(raft.InstallSnapshotResponse), half)
		})
		synctest.Wait()
		start := time.Now()
		for {
			var answer raft.AppendEntriesResponse
			err := peer.AppendEntries("a", "a", &raft.AppendEntriesRequest{RPCHeader: header, Term: 2, LeaderCommitIndex: 1}, &answer)
			if err == nil && answer.Success {
				break
			}
			if time.Since(start) > time.Minute {
				t.Fatalf("it hears nobody: %v", err)
			}
		}
		if took := time.Since(start); took > transportTimeout {
			t.Errorf("it was deaf for %v", took)
		}
		_ = rest.Close()
		<-sending
	})
}

// Requests to a server with a hung disk time out on both sides, so goroutines do not pile up
// however long the hang lasts.
func TestCallsToHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, leader := trio(t)
		defer m.stop()
		release := m.others(leader)[0].disk.block()
		defer release()
		apply(t, leader.Node, 1)
		time.Sleep(time.Minute)
		synctest.Wait()
		before := runtime.NumGoroutine()
		time.Sleep(2 * time.Minute)
		synctest.Wait()
		if after := runtime.NumGoroutine(); after > before+5 {
			t.Errorf("%d goroutines became %d", before, after)
		}
	})
}

// A follower behind a slow link receives large values in requests that are small enough for their
// deadlines, and receives each value only once.
func TestSlowLink(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, leader := trio(t)
		defer m.stop()
		behind := m.others(leader)[0]
		const values, size, rate = 24, 512 << 10, 150 << 10
		write := func() {
			for range values {
				if _, err := leader.Apply(t.Context(), append(number(1), bytes.Repeat([]byte("x"), size)...), ApplyOptions{}); err != nil {
					t.Fatal(err)
				}
			}
		}
		catchUp := func(count uint64) {
			start, before := time.Now(), m.net.Received(behind.cfg.ID)
			for ; ; time.Sleep(time.Second) {
				if _, have := behind.machine.state(); have == count {
					break
				}
				if time.Since(start) > 2*values*size/rate*time.Second {
					_, have := behind.machine.state()
					t.Fatalf("after %v it has %d of %d values", time.Since(start), have, count)
				}
			}
			if sent := m.net.Received(behind.cfg.ID) - before; sent > values*size*5/4 {
				t.Errorf("%d bytes were sent for %d", sent, values*size)
			}
		}
		m.net.Isolate(behind.cfg.ID)
		write()
		m.net.Throttle(behind.cfg.ID, rate)
		m.net.Heal()
		catchUp(1 + values)
		write() // more writes, after the follower has caught up
		catchUp(1 + 2*values)
	})
}

func TestBatch(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		sizes []int
		want  int
	}{
		{nil, 0},
		{[]int{0, 1, 2}, 3},
		{[]int{batchBytes, 1}, 1},
		{[]int{MaxCommandBytes, 1}, 1},
		{[]int{1, MaxCommandBytes}, 1},
		{[]int{batchBytes / 2, batchBytes / 2, 1}, 2},
	} {
		var entries []*raft.Log
		for _, size := range c.sizes {
			entries = append(entries, &raft.Log{Data: []byte(strings.Repeat("x", size))})
		}
		if got := batch(entries); got != c.want {
			t.Errorf("of %v bytes %d are sent at once, want %d", c.sizes, got, c.want)
		}
	}
}
