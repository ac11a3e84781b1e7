package snapshots

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/netip"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/routing/forward"
	"github.com/muster-sd/muster/agent/routing/forward/forwardtest"
	"github.com/muster-sd/muster/agent/routing/route"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/mvcc"
)

// testHold is how long a request waits for a leader.
const testHold = 7 * time.Second

// twoServers is a pool of the servers a and b, which are alive.
type twoServers struct{}

func (twoServers) Servers() []gossip.Member {
	var out []gossip.Member
	for _, id := range []string{"a", "b"} {
		out = append(out, gossip.Member{
			Name: id, ID: id, Addr: netip.MustParseAddr("192.0.2.1"), Status: gossip.Alive,
			Tags: map[string]string{"role": gossip.RoleServer, "dc": "dc1"},
		})
	}
	return out
}

func (twoServers) RTT(string) (time.Duration, bool) { return 0, false }

func (twoServers) Leaving() bool         { return false }
func (twoServers) Expects(string) bool   { return false }
func (twoServers) FollowsRecovery() bool { return false }

// perServer is a fake RPC client whose responses come from the test's query function.
type perServer struct {
	query func(ctx context.Context, to string, query []byte, each func(rpc.Reply) error) error
}

func (perServer) Apply(context.Context, string, *rpc.ApplyRequest) ([]byte, error) {
	return nil, errors.New("no test of archives changes the state")
}

func (perServer) Reachable(string) bool { return true }

func (p perServer) Query(ctx context.Context, to string, r *rpc.QueryRequest, each func(rpc.Reply) error) error {
	return p.query(ctx, to, r.Query, each)
}

// newClient returns the Manager of a client agent that sends its requests to the servers a and b.
func newClient(query func(ctx context.Context, to string, query []byte, each func(rpc.Reply) error) error) *Manager {
	return New(Config{Servers: forwardtest.New(forward.Config{
		ID: "c", Datacenter: "dc1", Pool: twoServers{}, Calls: perServer{query}, Hold: testHold,
	})})
}

// A save continues at another server if the first one fails before it has sent any data. If it
// fails later, the save fails.
func TestSaveAtAnotherServer(t *testing.T) {
	broken := errors.New("the connection broke")
	for _, c := range []struct {
		name string
		fail func(ctx context.Context, each func(rpc.Reply) error) error
		// failures is how many requests fail, and asks is how many requests the servers must
		// receive. after is how long the save must take.
		failures, asks int
		err            error
		got            string
		after          time.Duration
	}{
		{"nothing is wrong", nil, 0, 1, nil, "archive", 0},
		{"it stops", func(context.Context, func(rpc.Reply) error) error { return &mvcc.Error{Code: mvcc.ShuttingDown} }, 1, 2, nil, "archive", 0},
		{"it has no leader, nor has the other at first", func(context.Context, func(rpc.Reply) error) error { return &mvcc.Error{Code: mvcc.NoLeader} }, 3, 4, nil, "archive", 50 * time.Millisecond},
		{"the connection breaks", func(context.Context, func(rpc.Reply) error) error { return broken }, 1, 2, nil, "archive", 0},
		{"it says nothing", func(ctx context.Context, _ func(rpc.Reply) error) error {
			<-ctx.Done()
			return ctx.Err()
		}, 1, 2, nil, "archive", testHold + 2*time.Second},
		{"it refuses", func(context.Context, func(rpc.Reply) error) error { return &mvcc.Error{Code: mvcc.Invalid} }, 1, 1, &mvcc.Error{Code: mvcc.Invalid}, "", 0},
		{"it breaks after the first piece", func(_ context.Context, each func(rpc.Reply) error) error {
			return errors.Join(each(rpc.Reply{Body: []byte("arch")}), broken)
		}, 1, 1, broken, "arch", 0},
		{"it is silent after the first piece", func(ctx context.Context, each func(rpc.Reply) error) error {
			if err := each(rpc.Reply{Body: []byte("arch")}); err != nil {
				return err
			}
			<-ctx.Done()
			return ctx.Err()
		}, 1, 1, route.ErrSilent, "arch", route.ChunkTimeout},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				asks := 0
				a := newClient(func(ctx context.Context, _ string, _ []byte, each func(rpc.Reply) error) error {
					if asks++; asks <= c.failures {
						return c.fail(ctx, each)
					}
					return errors.Join(each(rpc.Reply{Body: []byte("arch")}), each(rpc.Reply{Body: []byte("ive")}))
				})
				var got bytes.Buffer
				begun, began := 0, time.Now()
				err := a.Save(t.Context(), mvcc.ReadOptions{}, func(mvcc.Meta) io.Writer {
					begun++
					return &got
				})
				if !errors.Is(err, c.err) || (err == nil) != (c.err == nil) || got.String() != c.got || asks != c.asks || begun > 1 || time.Since(began) != c.after {
					t.Errorf("got %q and %v, after %v and %d questions, begun %d times", got.String(), err, time.Since(began), asks, begun)
				}
			})
		})
	}
}

// A restore is sent to another server, or again, only if it certainly did not begin.
func TestRestoreBeginsOnce(t *testing.T) {
	broken := errors.New("the connection broke")
	for _, c := range []struct {
		name     string
		call     byte // the RPC method that fails on its first call
		err      error
		code     mvcc.Code
		restores int
	}{
		{"nothing is wrong", 0, nil, 0, 1},
		{"the leader breaks off what is sent", method.Upload.Number, broken, 0, 1},
		{"it stops while it is sent", method.Upload.Number, &mvcc.Error{Code: mvcc.ShuttingDown}, 0, 1},
		{"it does not lead any more", method.Upload.Number, &mvcc.Error{Code: mvcc.NoLeader}, 0, 1},
		{"it refuses what is sent", method.Upload.Number, &mvcc.Error{Code: mvcc.TooLarge}, mvcc.TooLarge, 0},
		{"it leads no more when it has all", method.Restore.Number, &mvcc.Error{Code: mvcc.NoLeader}, 0, 2},
		{"it was started anew", method.Restore.Number, errNoUpload, 0, 2},
		{"it stops while it restores", method.Restore.Number, &mvcc.Error{Code: mvcc.ShuttingDown}, mvcc.Timeout, 1},
		{"it is lost while it restores", method.Restore.Number, broken, mvcc.Timeout, 1},
		{"it does not know whether it restored", method.Restore.Number, &mvcc.Error{Code: mvcc.Timeout}, mvcc.Timeout, 1},
		{"it finds it wrong", method.Restore.Number, &mvcc.Error{Code: mvcc.Invalid}, mvcc.Invalid, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				content := bytes.Repeat([]byte("x"), method.PieceSize+1)
				leader, failed, restores := "a", false, 0
				sent := map[string]int{} // the bytes sent to each server, by upload ID
				a := newClient(func(_ context.Context, to string, query []byte, each func(rpc.Reply) error) error {
					if query[0] == c.call && !failed {
						failed, leader = true, "b"
						if c.call == method.Restore.Number {
							restores++
						}
						return c.err
					}
					switch query[0] {
					case method.Stats.Number:
						return each(rpc.Reply{Body: []byte(`{"Leader":"` + leader + `"}`)})
					case method.Upload.Number:
						sent[to+string(query[1:1+uploadIDLength])] += len(query) - 1 - uploadIDLength
					case method.Restore.Number:
						restores++
						if to != leader || sent[to+string(query[1:])] != len(content) {
							t.Errorf("%s restores %d bytes", to, sent[to+string(query[1:])])
						}
					}
					return each(rpc.Reply{})
				})
				f, err := os.CreateTemp(t.TempDir(), "")
				if err != nil {
					t.Fatal(err)
				}
				defer f.Close()
				if _, err := f.Write(content); err != nil {
					t.Fatal(err)
				}
				_, err = a.restoreOnLeader(t.Context(), spooled{f}, request{})
				if mvcc.CodeOf(err) != c.code || restores != c.restores {
					t.Errorf("got %v after %d restores", err, restores)
				}
				if c.err == broken && c.code == mvcc.Timeout && !strings.Contains(err.Error(), "may still take effect") {
					t.Errorf("it does not say what that means: %v", err)
				}
			})
		})
	}
}

// Snapshot uploads are limited in number, total size and idle time.
func TestUploadsAreBounded(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	synctest.Test(t, func(t *testing.T) {
		u := &uploads{tempFile: func() (*os.File, error) { return os.CreateTemp("", "") }}
		token := func(i byte) string { return strings.Repeat(string('a'+rune(i)), uploadIDLength) }
		put := func(i byte, piece string) error {
			_, err := u.appendChunk(token(i), []byte(piece))
			return err
		}
		expect := func(what string, files, held int, bytes int64) {
			t.Helper()
			synctest.Wait()
			entries, err := os.ReadDir(dir)
			if err != nil || len(entries) != files || u.held != held || u.bytes != bytes {
				t.Errorf("%s: %d files, %d archives with %d bytes: %v", what, len(entries), u.held, u.bytes, err)
			}
		}
		for i := range byte(maxUploads) {
			if err := put(i, "12345"); err != nil {
				t.Fatal(err)
			}
		}
		expect("as many as there may be", maxUploads, maxUploads, 5*maxUploads)
		if err := put(maxUploads, "x"); mvcc.CodeOf(err) != mvcc.TooLarge || !strings.Contains(err.Error(), "4 snapshot uploads") {
			t.Errorf("one too many: %v", err)
		}
		time.Sleep(uploadIdleTimeout - time.Second)
		if err := put(0, "678"); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Second)
		expect("after the time of all but one", 1, 1, 8)
		it := u.claim(token(0))
		if it == nil || u.claim(token(0)) != nil {
			t.Fatal("it can be claimed twice, or not at all")
		}
		time.Sleep(time.Hour)
		expect("what is claimed is left alone", 1, 1, 8)
		u.release(it)
		expect("what is released", 0, 0, 0)

		u.bytes = maxUploadBytes
		if err := put(1, "x"); mvcc.CodeOf(err) != mvcc.TooLarge || !strings.Contains(err.Error(), "the limit is") {
			t.Errorf("too many bytes: %v", err)
		}
		u.bytes = 0
		if err := put(1, "12345"); err != nil {
			t.Fatal(err)
		}
		u.open[token(1)].size = maxUploadBytes
		u.bytes = maxUploadBytes
		if err := put(1, "x"); mvcc.CodeOf(err) != mvcc.TooLarge {
			t.Errorf("an archive that is too large: %v", err)
		}
		expect("what was too large", 0, 0, 0)
		if err := put(2, "12345"); err != nil {
			t.Fatal(err)
		}
		if err := u.close(); err != nil {
			t.Fatal(err)
		}
		expect("after the end", 0, 0, 0)
		if err := put(3, "x"); mvcc.CodeOf(err) != mvcc.ShuttingDown {
			t.Errorf("after the end: %v", err)
		}
	})
}
