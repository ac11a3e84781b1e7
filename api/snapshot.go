package api

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/muster-sd/muster/kv/mvcc"
)

// requireSnapshots serves an endpoint that needs the agent's snapshots.
func requireSnapshots(serve handler) handler {
	return func(c *call) (any, error) {
		if c.h.Snapshots == nil {
			return unimplemented(c)
		}
		c.passToken()
		return serve(c)
	}
}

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
		// The status has been sent. Only a broken connection can still signal the failure.
		c.h.Logger.Warn("snapshot download failed before completion", "to", c.r.RemoteAddr, "error", err)
		panic(http.ErrAbortHandler)
	}
	return streamed{}, nil
}

// RestoreOptions are the parameters of a restore.
type RestoreOptions struct {
	// DiscardStores accepts a snapshot that would erase the etcd or ZooKeeper store.
	DiscardStores bool
	// DiscardRegistrations also returns the instances of agents and shared nodes to the snapshot's.
	DiscardRegistrations bool
}

// RestoreReport is the response to a restore with ?report, and to a dry run.
type RestoreReport struct {
	// RegistrationsKept is false with DiscardRegistrations, and while some server runs a release before 0.6.
	RegistrationsKept bool
	// Kept counts the current instances of agents and shared nodes. Critical and Omitted count those that were
	// deregistered after the snapshot; the former return with critical checks.
	Kept, Critical, Omitted int
	// UndoneTokenCount counts the ACL tokens that the snapshot lacks. UndoneTokens may list only some.
	UndoneTokenCount int
	UndoneTokens     []UndoneToken `json:",omitempty"`
	// RevivedTokenCount counts the unexpired ACL tokens that only the snapshot has. RevivedTokens may list only some.
	// A leader of release 0.6 reports none.
	RevivedTokenCount int
	RevivedTokens     []UndoneToken `json:",omitempty"`
}

// UndoneToken is an ACL token whose creation or deletion a restore undoes.
type UndoneToken struct {
	AccessorID, Description string
	// Node and Service are its first node identity and service identity.
	Node, Service string `json:",omitempty"`
}

// reportingRestorer is an optional extension of [Snapshots] for the parameters of a restore.
type reportingRestorer interface {
	RestoreWith(ctx context.Context, dc string, r io.Reader, o RestoreOptions) (RestoreReport, error)
}

// dryRunner is an optional extension of [Snapshots] that reports the effect of a restore without making it.
type dryRunner interface {
	DryRun(ctx context.Context, dc string, r io.Reader, o RestoreOptions) (RestoreReport, error)
}

// readRestore returns the snapshot and the options of a restore.
func (c *call) readRestore() (*upload, RestoreOptions, error) {
	if c.r.ContentLength > maxRestore {
		return nil, RestoreOptions{}, archiveTooLarge()
	}
	stores, storesErr := c.boolean("discard-stores")
	registrations, registrationsErr := c.boolean("discard-registrations")
	_, err := c.boolean("report")
	if err = cmp.Or(storesErr, registrationsErr, err); err != nil {
		return nil, RestoreOptions{}, badRequest("%v. It must be empty, true or false", err)
	}
	in := &upload{
		body:       http.MaxBytesReader(c.w, c.r.Body, maxRestore),
		connection: http.NewResponseController(c.w),
	}
	in.renewDeadline()
	return in, RestoreOptions{DiscardStores: stores, DiscardRegistrations: registrations}, nil
}

// dryRunRestore reports what a restore would do. It has its own route, because an older agent would ignore a
// parameter and restore the snapshot.
func dryRunRestore(c *call) (any, error) {
	s, ok := c.h.Snapshots.(dryRunner)
	if !ok {
		return unimplemented(c)
	}
	in, options, err := c.readRestore()
	if err != nil {
		return nil, err
	}
	report, err := s.DryRun(c.r.Context(), c.datacenter(), in, options)
	if err != nil {
		return nil, in.explain(err)
	}
	return report, nil
}

// restoreSnapshot replaces the whole state by that of an archive.
func restoreSnapshot(c *call) (any, error) {
	if c.has("dry-run") {
		return nil, badRequest("A restore has no parameter dry-run: use PUT /v1/snapshot/dry-run")
	}
	in, options, err := c.readRestore()
	if err != nil {
		return nil, err
	}
	var report RestoreReport
	if s, ok := c.h.Snapshots.(reportingRestorer); ok {
		report, err = s.RestoreWith(c.r.Context(), c.datacenter(), in, options)
	} else {
		err = c.h.Snapshots.Restore(c.r.Context(), c.datacenter(), in)
	}
	switch {
	case err != nil:
		return nil, in.explain(err)
	case c.enabled("report"):
		return report, nil
	}
	return octets{}, nil
}

func archiveTooLarge() error {
	return tooLarge("Request body too large, max size of a snapshot: %d bytes", int64(maxRestore))
}

// upload is an archive that comes from a client, as fast as the limits ask for.
type upload struct {
	body       io.Reader
	connection *http.ResponseController
	received   int64 // since the time began anew
	failed     error
}

// renewDeadline lets the time for the next piece begin. What is no connection, as in
// tests, has no deadline.
func (u *upload) renewDeadline() {
	u.received = 0
	_ = u.connection.SetReadDeadline(time.Now().Add(pieceTime))
}

// Read waits for the next bytes.
func (u *upload) Read(p []byte) (int, error) {
	n, err := u.body.Read(p)
	u.received += int64(n)
	if u.received >= maxPiece {
		u.renewDeadline()
	}
	switch {
	case err == io.EOF:
		// All is here. What is done with it takes its own time.
		_ = u.connection.SetReadDeadline(time.Time{})
	case err != nil:
		u.failed = err
	}
	return n, err
}

// explain returns the refusal of an archive that did not arrive, or else err.
func (u *upload) explain(err error) error {
	var over *http.MaxBytesError
	switch {
	case errors.As(u.failed, &over):
		return archiveTooLarge()
	case errors.Is(u.failed, os.ErrDeadlineExceeded):
		return refuse(http.StatusRequestTimeout, "The snapshot upload timed out: each %d bytes must be received within %s", maxPiece, pieceTime)
	case u.failed != nil:
		return badRequest("Cannot read the request body: %v", u.failed)
	}
	return err
}
