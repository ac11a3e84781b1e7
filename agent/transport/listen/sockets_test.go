package listen

import (
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/internal/testenv"
)

// openOne opens one HTTP socket.
func openOne(address string, owner Owner) (net.Listener, error) {
	return (&Sockets{inherited: new(Inherited)}).openHTTP("http", address, owner, slog.New(slog.DiscardHandler))
}

func TestUnixSocketGetsItsMode(t *testing.T) {
	path := testenv.SocketPath(t)
	l, err := openOne("unix://"+path, Owner{Mode: "0640"})
	if err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(path)
	if err != nil || info.Mode() != fs.ModeSocket|0o640 {
		t.Errorf("the socket is %v, %v", info.Mode(), err)
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
	if _, err := os.Lstat(path); !os.IsNotExist(err) {
		t.Errorf("the socket stays: %v", err)
	}
}

func TestUnixSocketOwners(t *testing.T) {
	for _, c := range []struct {
		name  string
		owner Owner
		want  string
	}{
		{"an unknown user", Owner{User: "no-such-user"}, `unix_sockets.user "no-such-user"`},
		{"an unknown group", Owner{Group: "no-such-group"}, `unix_sockets.group "no-such-group"`},
		{"a mode that is no number", Owner{Mode: "rw"}, `unix_sockets.mode "rw"`},
	} {
		t.Run(c.name, func(t *testing.T) {
			path := testenv.SocketPath(t)
			if _, err := openOne("unix://"+path, c.owner); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
			if _, err := os.Lstat(path); !os.IsNotExist(err) {
				t.Errorf("the socket stays: %v", err)
			}
		})
	}
}

// abandon creates a Unix socket file without a listener, like the one that a killed process leaves
// behind.
func abandon(t *testing.T, path string) {
	t.Helper()
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	l.(*net.UnixListener).SetUnlinkOnClose(false)
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestWhatStandsInTheWayOfASocket(t *testing.T) {
	for _, c := range []struct {
		name string
		make func(t *testing.T, path string)
		want string
	}{
		{"nothing", func(*testing.T, string) {}, ""},
		{"a socket that was left behind", abandon, ""},
		{"a socket that somebody listens on", func(t *testing.T, path string) {
			l, err := net.Listen("unix", path)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = l.Close() })
		}, "another process is listening on the socket"},
		{"a file", func(t *testing.T, path string) {
			if err := os.WriteFile(path, []byte("precious"), 0o600); err != nil {
				t.Fatal(err)
			}
		}, "not a socket"},
		{"an empty folder", func(t *testing.T, path string) {
			if err := os.Mkdir(path, 0o700); err != nil {
				t.Fatal(err)
			}
		}, "not a socket"},
		{"a link to a file", func(t *testing.T, path string) {
			if err := os.Symlink("/etc/hostname", path); err != nil {
				t.Fatal(err)
			}
		}, "not a socket"},
	} {
		t.Run(c.name, func(t *testing.T) {
			path := testenv.SocketPath(t)
			c.make(t, path)
			l, err := openOne("unix://"+path, Owner{})
			if err == nil {
				defer l.Close()
			}
			switch {
			case c.want == "" && err != nil:
				t.Error(err)
			case c.want == "":
			case err == nil || !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), "addresses.http"):
				t.Errorf("got %v, want %q", err, c.want)
			default:
				if _, err := os.Lstat(path); err != nil {
					t.Errorf("it was removed: %v", err)
				}
			}
		})
	}
}

func TestErrorsNameTheSettingOfAPortInUse(t *testing.T) {
	taken := listenLocal(t)
	defer taken.Close()
	address := taken.Addr().String()
	for setting, c := range map[string]Config{
		"ports.server": {Server: address},
		"ports.http":   {HTTP: []string{"127.0.0.1:0", address}},
		"ports.dns":    {DNS: []string{"127.0.0.1:0", address}},
	} {
		var s Sockets
		if err := s.open(c); err == nil || !strings.Contains(err.Error(), setting) || !strings.Contains(err.Error(), address) {
			t.Errorf("%s: %v", setting, err)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		for _, l := range slices.Concat(s.HTTP, s.DNSStreams) {
			if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
				t.Errorf("%s: what was opened first is still open: %v", setting, err)
			}
		}
	}
}

func TestDNSGetsOnePortForBothKinds(t *testing.T) {
	var s Sockets
	if err := s.open(Config{DNS: []string{"127.0.0.1:0"}}); err != nil {
		t.Fatal(err)
	}
	if packets, streams := s.DNSPackets[0].LocalAddr().String(), s.DNSStreams[0].Addr().String(); packets != streams {
		t.Errorf("UDP has %s, TCP %s", packets, streams)
	}
	for range 2 {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}
}

func TestSocketsThatWereHandedInAreUsed(t *testing.T) {
	given := Sockets{HTTP: []net.Listener{listenLocal(t)}, Server: listenLocal(t)}
	s := given
	if err := s.open(Config{Server: "127.0.0.1:0", HTTP: []string{"127.0.0.1:0"}, HTTPConnsPerClient: 1}); err != nil {
		t.Fatal(err)
	}
	if len(s.HTTP) != 1 || s.HTTP[0].Addr() != given.HTTP[0].Addr() || s.Server != given.Server {
		t.Errorf("got %+v, handed in %+v", s, given)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if _, err := given.HTTP[0].Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("it is still open: %v", err)
	}
}
