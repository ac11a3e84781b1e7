package leader

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestPrevailingHash(t *testing.T) {
	// Each letter of a key is the state hash of one server, starting with the leader. A question
	// mark stands for a server that does not respond, and an uppercase letter for a non-voter.
	for hashes, want := range map[string]byte{
		"a": 'a', "aaa": 'a', "aa?": 'a', "aab": 'a', "abb": 'b', "abbb?": 'b', "aBbb": 'b',
		"ab": 0, "abc": 0, "abbcd": 0, "ab?": 0, "a??": 0, "aabb?": 0, "a??B": 0,
	} {
		var servers []consensus.Peer
		responses := map[string]mvcc.Hash{}
		for i, h := range []byte(hashes) {
			id := string(rune('1' + i))
			servers = append(servers, consensus.Peer{ID: id, Voter: h != 'B'})
			if h != '?' {
				responses[id] = mvcc.Hash{Lo: uint64(h | 0x20)}
			}
		}
		if got, decided := prevailing(servers, responses); decided != (want != 0) || decided && got.Lo != uint64(want) {
			t.Errorf("%s: got %c, decided %t", hashes, got.Lo, decided)
		}
	}
}

// A server repairs its state only after it applies a hash entry. The leader must therefore write
// one when a server diverges, even if the hash is unchanged.
func TestUnchangedHashIsLoggedOnlyAfterDissent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var diverged atomic.Bool
		var logged atomic.Int64
		common := mvcc.Hash{Lo: 1}
		w := newWorld(t)
		w.servers = &servers{voters: map[string]bool{"s1": true, "s2": true, "s3": true}}
		d := w.deps()
		w.check = func() *state.CheckHash { return &state.CheckHash{Hash: common} }
		w.hashAt = func(_ context.Context, id string, _ uint64) (mvcc.Hash, error) {
			if id == "s3" && diverged.Load() {
				return mvcc.Hash{Lo: 2}, nil
			}
			return common, nil
		}
		w.propose = func(context.Context, any) error {
			logged.Add(1)
			return nil
		}
		go d.writeHashes(t.Context())

		time.Sleep(3*HashInterval + time.Second)
		if n := logged.Swap(0); n != 1 {
			t.Errorf("%d hashes were logged while the servers agreed, want 1", n)
		}
		diverged.Store(true)
		time.Sleep(HashInterval)
		if n := logged.Load(); n != 1 {
			t.Errorf("%d hashes were logged after a server diverged, want 1", n)
		}
	})
}

func TestHashIsLoggedOnceNothingPreventsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// In each of the first two rounds, something else keeps the leader from logging the hash.
		// These constants number the rounds.
		const diverged, writeFails, none = 1, 2, 3
		began := time.Now()
		round := func() int64 { return int64(time.Since(began) / HashInterval) }
		var loggedIn atomic.Int64
		w := newWorld(t)
		w.servers = &servers{voters: map[string]bool{"s1": true}}
		d := w.deps()
		w.check = func() *state.CheckHash { return &state.CheckHash{Hash: mvcc.Hash{Lo: 1}} }
		w.mismatch = func() *state.Mismatch {
			if round() == diverged {
				return new(state.Mismatch)
			}
			return nil
		}
		w.propose = func(context.Context, any) error {
			if round() == writeFails {
				return errors.New("no quorum")
			}
			loggedIn.Store(round())
			return nil
		}
		go d.writeHashes(t.Context())
		time.Sleep(2 * none * HashInterval)
		if got := loggedIn.Load(); got != none {
			t.Errorf("the hash was logged in round %d, want %d", got, none)
		}
	})
}

func TestDisputeLastsUntilAQuorumAgrees(t *testing.T) {
	w := newWorld(t)
	w.servers = &servers{voters: map[string]bool{"0": true, "1": true, "2": true}}
	d := w.deps()
	w.check = func() *state.CheckHash { return &state.CheckHash{Hash: mvcc.Hash{Lo: 'a'}} }
	for i, poll := range []struct {
		hashes string // as in TestPrevailingHash
		want   bool
	}{
		{"a??", false},
		{"ab?", true},
		{"a??", true}, // the dispute remains while the dissenting servers do not respond
		{"a?a", false},
		{"aba", true}, // until the server has repaired its state
		{"aaa", false},
	} {
		w.hashAt = func(_ context.Context, id string, _ uint64) (mvcc.Hash, error) {
			if hash := poll.hashes[id[0]-'0']; hash != '?' {
				return mvcc.Hash{Lo: uint64(hash)}, nil
			}
			return mvcc.Hash{}, errors.New("no response")
		}
		if got := d.inDispute(t.Context()); got != poll.want {
			t.Errorf("poll %d, %s: got %t", i, poll.hashes, got)
		}
	}
}
