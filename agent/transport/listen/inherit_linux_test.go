package listen

import (
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// passed returns a listening socket as a file, as a service manager would pass it, together with
// its port.
func passed(t *testing.T, address string) (*os.File, string) {
	t.Helper()
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	file, err := l.(*net.TCPListener).File()
	if err != nil {
		t.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(l.Addr().String())
	return file, port
}

func inode(t *testing.T, socket syscall.Conn) uint64 {
	t.Helper()
	var stat syscall.Stat_t
	raw, err := socket.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) { _ = syscall.Fstat(int(fd), &stat) })
	}
	if err != nil || stat.Ino == 0 {
		t.Fatal("cannot identify a socket:", err)
	}
	return stat.Ino
}

func TestInheritedSockets(t *testing.T) {
	for _, c := range []struct {
		name, had, wants           string
		activated, released        bool
		adopted, lasting, complain bool
	}{
		{name: "unchanged", had: "127.0.0.1", wants: "127.0.0.1", adopted: true, lasting: true},
		{name: "wildcard", had: "", wants: "0.0.0.0", adopted: true, lasting: true},
		{name: "to the wildcard", had: "127.0.0.1", wants: "0.0.0.0", lasting: true},
		{name: "from the wildcard", had: "", wants: "127.0.0.1", lasting: true},
		{name: "slow start", had: "127.0.0.1", wants: "127.0.0.1", released: true, lasting: true},
		{name: "socket unit", had: "127.0.0.1", wants: "127.0.0.1", activated: true, adopted: true},
		{name: "socket unit and slow start", had: "127.0.0.1", wants: "127.0.0.1", activated: true, released: true, adopted: true},
		{name: "socket unit with another address", had: "127.0.0.1", wants: "127.0.0.2", activated: true, lasting: true, complain: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			file, port := passed(t, c.had+":0")
			before, files := inode(t, file), []*os.File{file}
			var in *Inherited
			if c.activated {
				in = Inherit(nil, files)
			} else {
				in = Inherit(files, nil)
			}
			if c.released {
				in.Release()
			}
			var log strings.Builder
			var s Sockets
			defer s.Close()
			if err := s.open(Config{HTTP: []string{c.wants + ":" + port}, Inherited: in, Logger: slog.New(slog.NewTextHandler(&log, nil))}); err != nil {
				t.Fatal(err)
			}
			if adopted := inode(t, s.HTTP[0].(syscall.Conn)) == before; adopted != c.adopted {
				t.Errorf("adopted: %t, want %t", adopted, c.adopted)
			}
			if lasting := len(s.Lasting()) == 1; lasting != c.lasting {
				t.Errorf("%d sockets are to be stored", len(s.Lasting()))
			}
			if strings.Contains(log.String(), "WARN") != c.complain || strings.Contains(log.String(), "slow start") != (c.released && !c.activated) {
				t.Errorf("the log: %s", &log)
			}
		})
	}
}

// Only HTTP and DNS sockets with a fixed port are stored for the next process. After a restart, the
// server port can take over an address that one of them had.
func TestWhichSocketsLast(t *testing.T) {
	var previous Sockets
	if err := previous.open(Config{DNS: []string{"127.0.0.1:0"}}); err != nil {
		t.Fatal(err)
	}
	dns := previous.DNSStreams[0].Addr().String()
	packets, packetsErr := previous.DNSPackets[0].(*net.UDPConn).File()
	streams, streamsErr := previous.DNSStreams[0].(*admitListener).Listener.(*net.TCPListener).File()
	if err := errors.Join(packetsErr, streamsErr, previous.Close()); err != nil {
		t.Fatal(err)
	}
	former, server := passed(t, "127.0.0.1:0")
	before := inode(t, packets)
	c := Config{
		Server: "127.0.0.1:" + server, HTTP: []string{"127.0.0.1:0", "unix://" + filepath.Join(t.TempDir(), "s")},
		Inherited: Inherit([]*os.File{packets, streams, former}, nil), Logger: slog.New(slog.DiscardHandler),
		DNS: []string{dns},
	}
	var s Sockets
	defer s.Close()
	if err := s.open(c); err != nil {
		t.Fatal(err)
	}
	if lasting := s.Lasting(); len(lasting) != 2 || inode(t, lasting[0]) != before {
		t.Errorf("got %v, want the inherited sockets of DNS", lasting)
	}
}

func TestBindWaitsOnlyAfterARestart(t *testing.T) {
	for _, c := range []struct {
		in   *Inherited
		err  error
		want time.Duration
	}{
		{&Inherited{}, syscall.EADDRINUSE, 0},
		{&Inherited{restarted: true}, syscall.EACCES, 0},
		{&Inherited{restarted: true}, syscall.EADDRINUSE, rebindTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			_, err := bind(c.in, func(string, string) (net.Listener, error) { return nil, c.err }, "tcp", "")
			if err != c.err || time.Since(began) != c.want {
				t.Errorf("%+v: got %v after %v", c, err, time.Since(began))
			}
		})
	}
}

func TestUnixSocketOfASocketUnit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	unit, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
	if err != nil {
		t.Fatal(err)
	}
	defer unit.Close()
	file, err := unit.File()
	if err != nil {
		t.Fatal(err)
	}
	var s Sockets
	err = s.open(Config{HTTP: []string{"unix://" + path}, Inherited: Inherit(nil, []*os.File{file}), Logger: slog.New(slog.DiscardHandler)})
	if err = errors.Join(err, s.Close()); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(path); err != nil {
		t.Errorf("the agent has removed the unit's socket: %v", err)
	}
}
