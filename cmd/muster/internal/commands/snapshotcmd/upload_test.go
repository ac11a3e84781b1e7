package snapshotcmd

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// The status keeps changing after the upload, so that the user can tell a slow restore from a hung
// command.
func TestUploadStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newUpload(strings.NewReader(strings.Repeat("x", 3000)), "the servers are restoring it")
		for _, step := range []struct {
			read int64
			want string
		}{
			{1000, "Sent 1.0 kB of the snapshot (1s)"},
			{5000, "Sent the snapshot of 3.0 kB; the servers are restoring it (2s)"},
			{0, "Sent the snapshot of 3.0 kB; the servers are restoring it (3s)"},
		} {
			_, _ = io.CopyN(io.Discard, u, step.read) // fails at the end of the snapshot
			time.Sleep(time.Second)
			if got := u.status(); got != step.want {
				t.Errorf("got %q, want %q", got, step.want)
			}
		}
	})
}
