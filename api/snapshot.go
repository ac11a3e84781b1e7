package api

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/internal/mvcc"
)

// saveSnapshot streams a snapshot of the state.
func saveSnapshot(c *call) (any, error) {
	o, err := c.nonBlockingOptions()
	if err != nil {
		return nil, err
	}
	started := false
	err = c.h.Snapshots.Save(c.r.Context(), o, func(m mvcc.Meta) io.Writer {
		started = true
		c.setMeta(m, false)
		c.w.Header()["Content-Type"] = valueArchive
		c.w.WriteHeader(http.StatusOK)
		return deadlineWriter{c.w}
	})
	if !started {
		return nil, cmp.Or(err, errors.New("the snapshot produced no data"))
	}
	if err != nil {
		// Abort the connection, because the status has already been sent. If the response ended
		// normally, the client could mistake the truncated snapshot for a complete one.
		c.h.Logger.Warn("snapshot download failed before completion", "to", c.r.RemoteAddr, "error", err)
		panic(http.ErrAbortHandler)
	}
	return streamed{}, nil
}

// readRestore parses the options of a restore request, and returns a reader for the snapshot in the
// request body.
func (c *call) readRestore() (*upload, apitype.RestoreOptions, error) {
	if c.r.ContentLength > maxRestore {
		return nil, apitype.RestoreOptions{}, archiveTooLarge()
	}
	stores, storesErr := c.boolean("discard-stores")
	registrations, registrationsErr := c.boolean("discard-registrations")
	revive, reviveErr := c.boolean("revive-tokens")
	_, err := c.boolean("report")
	if err = cmp.Or(storesErr, registrationsErr, reviveErr, err); err != nil {
		return nil, apitype.RestoreOptions{}, badRequest("%v. It must be empty, true or false", err)
	}
	in := &upload{
		body:       http.MaxBytesReader(c.w, c.r.Body, maxRestore),
		connection: http.NewResponseController(c.w),
	}
	in.renewDeadline()
	return in, apitype.RestoreOptions{DiscardStores: stores, DiscardRegistrations: registrations, ReviveTokens: revive}, nil
}

// dryRunRestore reports what a restore would do.
func dryRunRestore(c *call) (any, error) {
	in, options, err := c.readRestore()
	if err != nil {
		return nil, err
	}
	options.DryRun = true
	report, err := c.h.Snapshots.Restore(c.r.Context(), c.operation(), in, options)
	if err != nil {
		return nil, in.explain(err)
	}
	return report, nil
}

// restoreSnapshot replaces the whole replicated state with the snapshot in the request body.
func restoreSnapshot(c *call) (any, error) {
	if c.has("dry-run") {
		return nil, badRequest("A restore has no parameter dry-run: use PUT /v1/snapshot/dry-run")
	}
	in, options, err := c.readRestore()
	if err != nil {
		return nil, err
	}
	report, err := c.h.Snapshots.Restore(c.r.Context(), c.operation(), in, options)
	if err != nil {
		return nil, in.explain(err)
	}
	if n := report.OmittedTokenCount; n > 0 {
		c.w.Header().Add(warningHeader, fmt.Sprintf("ACL tokens that were deleted after the snapshot and not restored: %d. To restore them, use ?revive-tokens", n))
	}
	if c.enabled("report") {
		return report, nil
	}
	return octets{}, nil
}

func archiveTooLarge() error {
	return tooLarge("Request body too large, max size of a snapshot: %d bytes", int64(maxRestore))
}

// upload reads a snapshot from a request body, and enforces the minimum speed of maxPiece bytes per
// pieceTime.
type upload struct {
	body       io.Reader
	connection *http.ResponseController
	received   int64 // bytes read since the deadline was last renewed
	failed     error
}

// renewDeadline gives the client another pieceTime to send the next maxPiece bytes. It has no
// effect on a writer without a connection, as in tests.
func (u *upload) renewDeadline() {
	u.received = 0
	_ = u.connection.SetReadDeadline(time.Now().Add(pieceTime))
}

// Read reads from the request body, and renews the deadline after every maxPiece bytes.
func (u *upload) Read(p []byte) (int, error) {
	n, err := u.body.Read(p)
	u.received += int64(n)
	if u.received >= maxPiece {
		u.renewDeadline()
	}
	switch {
	case err == io.EOF:
		// The upload is complete. Clear the deadline, so that it does not limit how long the
		// restore takes.
		_ = u.connection.SetReadDeadline(time.Time{})
	case err != nil:
		u.failed = err
	}
	return n, err
}

// explain returns the error for the client if reading the upload has failed. Otherwise it returns
// err.
func (u *upload) explain(err error) error {
	_, isTooLarge := errors.AsType[*http.MaxBytesError](u.failed)
	switch {
	case isTooLarge:
		return archiveTooLarge()
	case errors.Is(u.failed, os.ErrDeadlineExceeded):
		return refuse(http.StatusRequestTimeout, "The snapshot upload timed out: each %d bytes must be received within %s", maxPiece, pieceTime)
	case u.failed != nil:
		return badRequest("Cannot read the request body: %v", u.failed)
	}
	return err
}
