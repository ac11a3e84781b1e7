package snapshotcmd

import (
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// upload is the body of a request that sends a snapshot. It records the progress of the request.
type upload struct {
	archive io.Reader
	// work says what the servers do with the snapshot, such as "the leader is verifying it".
	work     string
	began    time.Time
	sent     atomic.Int64
	complete atomic.Bool
}

func newUpload(archive io.Reader, work string) *upload {
	return &upload{archive: archive, work: work, began: time.Now()}
}

// Read satisfies io.Reader.
func (u *upload) Read(p []byte) (int, error) {
	n, err := u.archive.Read(p)
	u.sent.Add(int64(n))
	u.complete.Store(err == io.EOF)
	return n, err
}

// status returns the line for [cli.Streams.Progress]. After the upload, the servers report nothing
// until they have finished. The line includes the elapsed time, so that it keeps changing meanwhile.
func (u *upload) status() string {
	size, elapsed := cli.ByteSize(u.sent.Load()), time.Since(u.began).Round(time.Second)
	if u.complete.Load() {
		return fmt.Sprintf("Sent the snapshot of %s; %s (%v)", size, u.work, elapsed)
	}
	return fmt.Sprintf("Sent %s of the snapshot (%v)", size, elapsed)
}
