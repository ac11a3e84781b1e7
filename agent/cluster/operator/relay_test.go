package operator

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/internal/mvcc"
)

// An operation is sent to the leader again only if it certainly was not executed, or if it is
// idempotent.
func TestRelayOfOperations(t *testing.T) {
	broken := errors.New("the connection broke")
	for _, c := range []struct {
		name   string
		err    error
		change mvcc.Code // the error code for an operation that changes something; zero if a retry succeeds
		tells  mvcc.Code // the same for an operation that only reads
	}{
		{"no leader", &mvcc.Error{Code: mvcc.NoLeader}, 0, 0},
		{"not ready", &mvcc.Error{Code: mvcc.NotReady}, 0, 0},
		{"a stopping leader", &mvcc.Error{Code: mvcc.ShuttingDown, Text: "the server is shutting down"}, mvcc.Timeout, 0},
		{"a broken connection", broken, mvcc.Timeout, 0},
		{"not confirmed", &mvcc.Error{Code: mvcc.Timeout}, mvcc.Timeout, 0},
		{"not possible", &mvcc.Error{Code: mvcc.Unknown}, mvcc.Unknown, mvcc.Unknown},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				asked := 0
				follower, _, stop := newFollower(t, func(_ context.Context, _ []byte, each func(rpc.Reply) error) error {
					if asked++; asked == 1 {
						return c.err
					}
					return each(rpc.Reply{Body: []byte(`{"Servers":[]}`)})
				})
				defer stop()
				expect := func(what string, want mvcc.Code, err error) {
					t.Helper()
					times := 2
					if want != 0 {
						times = 1
					}
					if mvcc.CodeOf(err) != want || asked != times {
						t.Errorf("%s came to %v after %d tries, want the code %d", what, err, asked, want)
					}
					if want == mvcc.Timeout && c.err == broken && !strings.Contains(err.Error(), "may still take effect") {
						t.Errorf("%s: %v", what, err)
					}
					asked = 0
				}
				expect("a transfer", c.change, follower.TransferLeader(t.Context(), mvcc.WriteOptions{}, ""))
				expect("a removal", c.change, follower.RemovePeer(t.Context(), mvcc.WriteOptions{}, apitype.PeerName{ID: "b"}))
				_, err := follower.RaftConfiguration(t.Context(), mvcc.ReadOptions{})
				expect("the configuration", c.tells, err)
			})
		})
	}
}

// A follower waits for an unresponsive leader as long as that server is the leader, and for
// leaderGrace afterwards.
func TestRelayEndsWithTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		follower, leader, stop := newFollower(t, func(ctx context.Context, _ []byte, _ func(rpc.Reply) error) error {
			<-ctx.Done()
			return ctx.Err()
		})
		defer stop()
		done := make(chan error)
		go func() { done <- follower.RemovePeer(t.Context(), mvcc.WriteOptions{}, apitype.PeerName{ID: "x"}) }()
		time.Sleep(time.Minute) // in virtual time
		select {
		case err := <-done:
			t.Fatalf("it ended while the leader led: %v", err)
		default:
		}
		if err := leader.Stop(); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if err := <-done; mvcc.CodeOf(err) != mvcc.Timeout || !strings.Contains(err.Error(), "may still take effect") || time.Since(began) > leaderGrace+10*time.Second {
			t.Errorf("it ended %v after the leader with %v", time.Since(began), err)
		}
	})
}
