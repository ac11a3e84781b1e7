//go:build linux || darwin || windows

package local

import "testing"

func TestHostHasABootID(t *testing.T) {
	if first, second := bootID(), bootID(); first == "" || first != second {
		t.Errorf("got %q and then %q, want one ID", first, second)
	}
}
