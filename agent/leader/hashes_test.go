package leader

import (
	"testing"

	"github.com/muster-sd/muster/kv/mvcc"
)

func TestPrevailingHash(t *testing.T) {
	// Each byte is the hash of a voter, the leader first. A question mark does not respond, and an
	// uppercase letter has no vote.
	for hashes, want := range map[string]byte{
		"a": 'a', "aaa": 'a', "aa?": 'a', "aab": 'a', "abb": 'b', "abbb?": 'b',
		"ab": 0, "abc": 0, "abbcd": 0, "ab?": 0, "a??": 0, "aabb?": 0, "a??B": 0,
	} {
		var servers []RaftServer
		responses := map[string]mvcc.Sum{}
		for i, h := range []byte(hashes) {
			id := string(rune('1' + i))
			servers = append(servers, RaftServer{ID: id, Voter: h != 'B'})
			if h != '?' {
				responses[id] = mvcc.Sum{Lo: uint64(h | 0x20)}
			}
		}
		if got, decided := prevailing(servers, responses); decided != (want != 0) || decided && got.Lo != uint64(want) {
			t.Errorf("%s: got %c, decided %t", hashes, got.Lo, decided)
		}
	}
}
