package consensus

import (
	"testing"
	"unicode"
)

func TestForks(t *testing.T) {
	peers := func(ids string) (out []Peer) { // a digit is a non-voter
		for _, id := range ids {
			out = append(out, Peer{ID: string(id), Voter: unicode.IsLetter(id)})
		}
		return out
	}
	for change, want := range map[[2]string]bool{
		{"a", "a"}: true, {"abc", "a"}: true, {"abc", "axy"}: true, {"abcde", "ab"}: true,
		{"abc", "abc"}: false, {"abc", "ab"}: false, {"abcd", "ab"}: false, {"abc12", "ab"}: false,
	} {
		if got := forks(peers(change[0]), peers(change[1])); got != want {
			t.Errorf("%v: got %t", change, got)
		}
	}
}
