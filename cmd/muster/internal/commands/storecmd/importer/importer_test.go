package importer

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv"
)

func TestMain(m *testing.M) { os.Exit(clitest.Main(m)) }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// store is the etcd or ZooKeeper store of an agent, which serves as a source or a target.
type store struct {
	*agenttest.Agent
	t       *testing.T
	command func() *cli.Command
	address string
}

// eachStore runs a test for both protocols.
func eachStore(t *testing.T, test func(t *testing.T, start func(...agenttest.Option) *store)) {
	t.Parallel()
	for name, command := range map[string]func() *cli.Command{"etcd": EtcdCommand, "zookeeper": ZooKeeperCommand} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, func(options ...agenttest.Option) *store {
				a := agenttest.Start(t, append(options, agenttest.Etcd(), agenttest.ZooKeeper())...)
				return &store{a, t, command, map[string]string{"etcd": a.EtcdAddr(), "zookeeper": a.ZooKeeperAddr()}[name]}
			})
		})
	}
}

func (s *store) runner() *runner { return s.command().New().(*runner) }

func (s *store) open() source {
	opened, err := s.runner().open(&sourceConfig{address: s.address})
	check(s.t, err)
	s.t.Cleanup(opened.close)
	return opened
}

// write creates an item, or deletes it if value is nil.
func write(to source, path string, value []byte) (err error) {
	switch e, isEtcd := to.(*etcdSource); {
	case isEtcd && value == nil:
		return e.call("KV/DeleteRange", &pb.DeleteRangeRequest{Key: []byte(path)}, &pb.DeleteRangeResponse{})
	case isEtcd:
		return e.call("KV/Put", &pb.PutRequest{Key: []byte(path), Value: value}, &pb.PutResponse{})
	case value == nil:
		return to.(*zooKeeperSource).client.Delete(path, -1)
	}
	_, err = to.(*zooKeeperSource).client.Create(path, value, 0, zk.WorldACL(zk.PermAll))
	return err
}

// fill creates items with a value that no output may contain.
func (s *store) fill(paths ...string) source {
	opened := s.open()
	for _, path := range paths {
		check(s.t, write(opened, path, []byte("secret")))
	}
	return opened
}

func (s *store) target() *target {
	return &target{run: "test", call: func(method string, parameters url.Values, body, result any) error {
		text, _ := json.Marshal(body)
		status, response, err := s.Do(s.t.Context(), method, s.runner().path+"?"+parameters.Encode(), bytes.NewReader(text))
		if status != http.StatusOK {
			return fmt.Errorf("%d %s: %v", status, response, err)
		}
		return json.Unmarshal([]byte(response), result)
	}}
}

func (s *store) list() *inventory {
	in, err := s.target().list()
	check(s.t, err)
	return in
}

// expect runs the import command against the store.
func (s *store) expect(code int, want string, flags ...string) {
	s.t.Helper()
	got := clitest.Run(cli.Root([]*cli.Command{s.command()}), "", append([]string{"import", "-http-addr=" + s.HTTP}, flags...)...)
	if text := got.Out + got.Err; got.Code != code || !strings.Contains(text, want) || strings.Contains(text, "secret") {
		s.t.Fatalf("import %q: got %+v, want exit code %d and %q", flags, got, code, want)
	}
}

// hookedSource is a source that calls hook before it reports each item. The argument of hook is the
// number of the current scan.
type hookedSource struct {
	source
	scans int
	hook  func(scan int) error
}

func (s *hookedSource) scan(visit func(record) error) error {
	s.scans++
	return s.source.scan(func(r record) error { return errors.Join(s.hook(s.scans), visit(r)) })
}

func TestFinishWaitsForTheQuietPeriod(t *testing.T) {
	testenv.Long(t)
	eachStore(t, func(t *testing.T, start func(...agenttest.Option) *store) {
		from, to := start(), start()
		from.fill("/a")
		began := time.Now()
		if to.expect(0, "verified", "-from="+from.address, "-finish", "-quiet-period=1s"); time.Since(began) < time.Second {
			t.Errorf("the import finished after %v", time.Since(began))
		}
	})
}

func TestBadSourceChangesNothing(t *testing.T) {
	eachStore(t, func(t *testing.T, start func(...agenttest.Option) *store) {
		from, other, to := start(), start(), start()
		live := from.fill("/a", "/a/b", "/c")
		to.expect(0, "rejects clients", "-from="+from.address)
		before := to.list().items

		to.expect(1, "source is empty", "-from="+other.address, "-finish")
		other.fill("/x", "/y", "/z", "/a")
		to.expect(1, "different source", "-from="+other.address, "-finish")
		other.expect(1, "not empty", "-from="+from.address, "-finish")
		other.expect(1, "nothing was deleted", "-abort")
		to.expect(1, "chroot", "-from="+from.address+"/app")
		to.expect(1, "must not contain credentials", "-from=http://u:secret@"+from.address)

		broken := &hookedSource{source: from.open()}
		broken.hook = func(scan int) error { return map[int]error{2: io.ErrUnexpectedEOF}[scan] }
		if _, err := (&job{source: broken, target: to.target()}).run(to.list(), true); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("a scan that breaks off: %v", err)
		}
		if after := to.list(); after.state == nil || !reflect.DeepEqual(after.items, before) {
			t.Errorf("the store changed from %v to %+v", before, after)
		}

		j := &job{source: from.open(), target: to.target()}
		state, err := j.source.state()
		check(t, errors.Join(err, j.copy(state), write(live, "/c", nil)))
		if err := j.finish(state); err != errChanged {
			t.Errorf("finishing after a write: %v", err)
		}
		to.expect(0, "empty and open", "-abort")
		to.expect(0, "No import", "-abort")
		to.expect(0, "verified", "-from="+other.address, "-finish", "-quiet-period=0")
	})
}

// An import can resume after any request. Each round drops the response to a later request than the
// round before, as if the command had been killed there.
func TestResumesAfterAnyRequest(t *testing.T) {
	eachStore(t, func(t *testing.T, start func(...agenttest.Option) *store) {
		from, to := start(), start()
		live := from.fill("/keep", "/0")
		for round := 1; round == 1 || to.list().state != nil; round++ {
			check(t, errors.Join(write(live, fmt.Sprint("/", round), []byte{}), write(live, fmt.Sprint("/", round-1), nil)))
			j, requests := &job{source: live, target: to.target()}, 0
			j.target.call = func(method string, parameters url.Values, body, result any) error {
				check(t, to.target().call(method, parameters, body, result))
				if requests++; requests == round {
					return io.ErrClosedPipe
				}
				return nil
			}
			if _, err := j.run(to.list(), true); !errors.Is(err, io.ErrClosedPipe) {
				t.Fatalf("round %d: %v", round, err)
			}
		}
		to.expect(0, "already finished", "-from="+from.address, "-finish")
		if got, want := to.list(), from.list(); !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
		to.fill("/new")
	})
}

func TestSourceCredentials(t *testing.T) {
	eachStore(t, func(t *testing.T, start func(...agenttest.Option) *store) {
		const root = "11111111-2222-4333-8444-000000000001"
		ca := certstest.NewAuthority(t, "ca")
		pair, auth := ca.Issue(t, "server"), filepath.Join(t.TempDir(), "auth")
		check(t, os.WriteFile(auth, []byte("\ufeffmuster:"+root+"\r\n"), 0o600))
		secure := fmt.Sprintf(`{ enabled = true verify_incoming = true ca_file = %q cert_file = %q key_file = %q }`, ca.Cert, pair.Cert, pair.Key)
		from, to := start(agenttest.Token(root), agenttest.HCL(fmt.Sprintf(`
			acl { enabled = true default_policy = "deny" tokens { initial_management = %q agent = %[1]q } }
			tls { etcd %s zookeeper %[2]s }`, root, secure))), start()
		flags := []string{"-from=" + from.address, "-from-client-cert=" + pair.Cert, "-from-client-key=" + pair.Key, "-from-ca-file=" + ca.Cert, "-from-auth-file=" + auth}
		to.expect(1, "certificate", flags[:3]...)
		to.expect(1, "permission denied", flags[:4]...)
		to.expect(1, "source is empty", flags...)
	})
}

func TestImportThroughClientAgent(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	const root = "11111111-2222-4333-8444-000000000001"
	client := agenttest.StartCluster(t, 1, 1, agenttest.Etcd(), agenttest.ZooKeeper(), agenttest.Token(root), agenttest.HCL(fmt.Sprintf(
		`acl { enabled = true default_policy = "deny" tokens { initial_management = %q agent = %[1]q } }`, root))).Clients[0]
	a := agenttest.Start(t, agenttest.Etcd(), agenttest.ZooKeeper())
	for _, from := range []*store{{a, t, EtcdCommand, a.EtcdAddr()}, {a, t, ZooKeeperCommand, a.ZooKeeperAddr()}} {
		from.fill("/a")
		to := &store{Agent: client, t: t, command: from.command}
		to.expect(1, "global-management", "-from="+from.address)
		to.expect(0, "verified", "-from="+from.address, "-finish", "-quiet-period=0", "-token="+root)
	}
}

func TestWrongPort(t *testing.T) {
	eachStore(t, func(t *testing.T, start func(...agenttest.Option) *store) {
		other := httptest.NewUnstartedServer(nil)
		other.Config.ConnState = func(c net.Conn, _ http.ConnState) { c.Close() }
		other.Start()
		defer other.Close()
		start().expect(1, "must name the client port", "-from="+other.URL)
	})
}

func FuzzZooKeeperSocket(f *testing.F) {
	f.Add([]byte("HTTP/1.1 400 Bad Request\r\n"))
	f.Add(bytes.Repeat([]byte("\x00\x00\x00\x100123456789abcdef"), 2))
	f.Fuzz(func(t *testing.T, data []byte) {
		s := &zooKeeperSocket{reader: bufio.NewReader(bytes.NewReader(data))}
		got, _ := io.ReadAll(s)
		if !bytes.HasPrefix(data, got) || len(got) > 0 && got[0] > maxResponse>>24 || s.failure.Load() == nil {
			t.Errorf("passed %q of %q", got, data)
		}
	})
}
