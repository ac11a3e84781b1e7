package recovery

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/backoff"
)

// AddressFunc requests the status of the server that has this server's node ID at an address.
type AddressFunc func(ctx context.Context, address string) (Status, error)

// CopyError says that a server must not run, because its data is or may be a copy of another server's.
type CopyError struct {
	// Original is the server address at which the data was used before.
	Original string
	// Running is set if a server with the same node ID has responded there. Otherwise the data was prepared for a
	// recovery, and has found a leader.
	Running bool
	// Dir is the server's Raft directory.
	Dir Dir `json:"-"`
}

// Error says how to create a staging cluster, and how to move a server.
func (e *CopyError) Error() string {
	data := filepath.Dir(string(e.Dir))
	if e.Running {
		return fmt.Sprintf("this server does not run, because %s is a copy of the data of a server that was found running at %s with the same node ID. "+
			"It would take that server's vote, and acknowledged writes could be lost. To create a staging cluster, restore a snapshot into new servers with empty data directories. "+
			"To move that server, stop it, and replace this directory with a new copy. If that server is the copy, stop it, and delete %s. See docs/recovery.md#copying-or-moving-a-server",
			data, e.Original, e.Dir.mark())
	}
	return fmt.Sprintf("this server was prepared for a recovery, but found a cluster with a leader. It does not join, because it has no record of running at its current address, "+
		"so %s may be a copy of a member's data. For a rehearsal, block all traffic to that cluster, and run \"muster operator raft recover\" again. "+
		"If this is the original server, delete %s and start it again. See docs/recovery.md#copying-or-moving-a-server", data, e.Dir.mark())
}

// mark returns the path of the file that keeps a copy from starting.
func (d Dir) mark() string {
	if _, err := os.Lstat(d.path(refusedFile)); err == nil {
		return d.path(refusedFile)
	}
	return d.path(copyFile)
}

// CheckCopy returns the [CopyError] with which the server has stopped, if there is one. The error is permanent, because a
// supervisor would otherwise start the copy during the original's next restart.
func (d Dir) CheckCopy() error {
	if _, err := os.Lstat(d.mark()); d == "" || err != nil {
		return nil
	}
	copied := &CopyError{Dir: d}
	_ = d.read(copyFile, copied) // the file's existence decides
	return copied
}

// Refuse records that the server must not start, and returns that as an error.
func (e *CopyError) Refuse() error { return errors.Join(e, e.Dir.write(copyFile, e)) }

// MovedFrom returns the server address at which the data was last used, or "", and whether that is known and differs from address.
func (d Dir) MovedFrom(address string) (former string, moved bool) {
	err := d.read(addressFile, &former)
	return former, err == nil && former != address
}

// FindOriginal returns a [CopyError] if the data has moved, and a server with its node ID runs at the former address.
func (d Dir) FindOriginal(ctx context.Context, address string, status AddressFunc) *CopyError {
	former, moved := d.MovedFrom(address)
	if !moved {
		return nil
	}
	return d.findOriginal(ctx, address, moves{former: {}}, status, time.Now)
}

// moves holds the former addresses of a server's data. Each has the start time of the process that first had a leader
// at the next address, or zero if none has had one yet.
type moves map[string]time.Time

// findOriginal asks the former addresses for their status. A server that has had a leader since a move may have
// acknowledged writes, so it yields only to a process that has a leader and was running before that start. The old host of
// a real move, which was started again later, is none.
func (d Dir) findOriginal(ctx context.Context, address string, former moves, status AddressFunc, now func() time.Time) *CopyError {
	for at, s := range Poll(ctx, statusTimeout, slices.Collect(maps.Keys(former)), status) {
		var account Account
		if s.Account != nil {
			account = *s.Account
		}
		if account.Address == address { // the former address still leads to this process
			continue
		}
		if moved := former[at]; moved.IsZero() || s.Leader != "" && account.Uptime > now().Sub(moved).Abs() {
			return &CopyError{Original: at, Running: true, Dir: d}
		}
	}
	return nil
}

// readMoves returns the former addresses of a server that now has address.
func (d Dir) readMoves(address string) moves {
	var former moves
	if err := d.read(movesFile, &former); err != nil || former == nil {
		former = moves{}
	}
	if last, moved := d.MovedFrom(address); moved {
		former[last] = time.Time{}
	}
	delete(former, address)
	return former
}

// completed returns the moves of a process that has found a leader, without the oldest ones beyond maxMoves.
func (m moves) completed(started time.Time) moves {
	out := moves{}
	for at, moved := range m {
		if out[at] = moved; moved.IsZero() {
			out[at] = started
		}
	}
	for len(out) > maxMoves {
		delete(out, slices.MinFunc(slices.Collect(maps.Keys(out)), func(a, b string) int { return out[a].Compare(out[b]) }))
	}
	return out
}

// noteAddress records that the data belongs to an address. It writes only if that has changed.
func (d Dir) noteAddress(address string, former moves) error {
	var last string
	switch err := d.read(addressFile, &last); {
	case last == address:
		return nil
	case !errors.Is(err, fs.ErrNotExist):
		if err := d.write(movesFile, former); err != nil {
			return err
		}
	}
	return d.write(addressFile, address)
}

// formerAddresses returns a map that the caller must not change.
func (m *Monitor) formerAddresses() moves {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.former
}

// recordAddress notes this server's address on disk. After a move, it first waits for a leader, so that each start until
// then asks the former address.
func (m *Monitor) recordAddress(ctx context.Context) {
	if _, moved := m.Dir.MovedFrom(m.Address); moved {
		for !m.HasLeader() {
			if !backoff.Sleep(ctx, tick) {
				return
			}
		}
		m.mu.Lock()
		m.former = m.former.completed(m.Now().Add(-time.Since(m.started)).Round(0))
		m.mu.Unlock()
	}
	if err := m.Dir.noteAddress(m.Address, m.formerAddresses()); err != nil {
		m.Logger.Warn("cannot record this server's address", "error", err)
	}
}
