package recovery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// AddressFunc requests the status of the server that has this server's node ID at an address.
type AddressFunc func(ctx context.Context, address string) (Status, error)

// CopyError says that a server must not run, because its data is or may be a copy of another server's.
type CopyError struct {
	// Original is the server address at which the data was used before or, if Outdated is set, is used now.
	Original string
	// Running is set if a server with the same node ID has responded there. Otherwise the data was prepared for a
	// recovery, and has found a leader.
	Running bool
	// Outdated is set if that server has continued this data, as after a move.
	Outdated bool `json:",omitempty"`
	// Dir is the server's Raft directory.
	Dir Dir `json:"-"`
}

// Error says how to create a staging cluster, and how to move a server.
func (e *CopyError) Error() string {
	data := filepath.Dir(string(e.Dir))
	if e.Outdated {
		return fmt.Sprintf("this server does not run, because %s is a copy of the data of a server that was found running at %s with the same node ID and newer data. "+
			"It would take that server's place at its next restart, and acknowledged writes would be lost. The data is kept, with any writes that only this host has acknowledged since its start. If the server has moved there, disable this service, "+
			"and move the directory away. To use this older data instead, stop that server, and delete %s. See docs/recovery.md#copying-or-moving-a-server",
			data, e.Original, e.Dir.copyMarker())
	}
	if e.Running {
		return fmt.Sprintf("this server does not run, because %s is a copy of the data of a server that was found running at %s with the same node ID. "+
			"It would take that server's vote, and acknowledged writes could be lost. To create a staging cluster, restore a snapshot into new servers with empty data directories. "+
			"To move that server, stop it, and replace this directory with a new copy. If that server is the copy, stop it, and delete %s. See docs/recovery.md#copying-or-moving-a-server",
			data, e.Original, e.Dir.copyMarker())
	}
	return fmt.Sprintf("this server was prepared for a recovery, but found a cluster with a leader. It does not join, because it has no record of running at its current address, "+
		"so %s may be a copy of a member's data. For a rehearsal, block all traffic to that cluster, and run \"muster operator raft recover\" again. "+
		"If this is the original server, delete %s and start it again. See docs/recovery.md#copying-or-moving-a-server", data, e.Dir.copyMarker())
}

// copyMarker returns the path of the file that keeps a copy from starting.
func (d Dir) copyMarker() string {
	if _, err := os.Lstat(d.path(refusedFile)); err == nil {
		return d.path(refusedFile)
	}
	return d.path(copyFile)
}

// CheckCopy returns the [CopyError] with which the server has stopped, if there is one. The error is permanent, because a
// supervisor would otherwise start the copy during the original's next restart.
func (d Dir) CheckCopy() error {
	if _, err := os.Lstat(d.copyMarker()); d == "" || err != nil {
		return nil
	}
	copied := &CopyError{Dir: d}
	_ = d.read(copyFile, copied) // the file's existence decides
	return copied
}

// Refuse records that the server must not start, and returns that as an error.
func (e *CopyError) Refuse() error { return errors.Join(e, e.Dir.write(copyFile, e)) }

// FindOriginal returns a [CopyError] if the data has moved, and a server with its node ID runs at the former address.
func (d Dir) FindOriginal(ctx context.Context, address string, status AddressFunc) *CopyError {
	former, moved := d.MovedFrom(address)
	if !moved || len(askTwins(ctx, address, []string{former}, status)) == 0 {
		return nil
	}
	return &CopyError{Original: former, Running: true, Dir: d}
}

// askTwins returns the status of the other processes with this server's node ID at some addresses. Each has an Account.
func askTwins(ctx context.Context, own string, addresses []string, status AddressFunc) map[string]Status {
	twins := map[string]Status{}
	for at, s := range Poll(ctx, statusTimeout, addresses, status) {
		if s.Account == nil {
			s.Account = new(Account)
		}
		if s.Account.Address != own { // a former address may still lead to this process
			twins[at] = s
		}
	}
	return twins
}

// checkTwins returns a [CopyError] if this server must yield its node ID to another process.
func (m *Monitor) checkTwins(ctx context.Context) *CopyError {
	former := m.formerAddresses()
	addresses := slices.AppendSeq(m.Pool.Twins(), maps.Keys(former))
	slices.Sort(addresses)
	for at, twin := range askTwins(ctx, m.Address, slices.Compact(addresses), m.StatusAt) {
		if moved, wasThere := former[at]; wasThere && m.isCopyOf(twin, moved) {
			return &CopyError{Original: at, Running: true, Dir: m.Dir}
		}
		if m.isOutdatedBy(twin) {
			return &CopyError{Original: at, Running: true, Outdated: true, Dir: m.Dir}
		}
	}
	return nil
}

// isCopyOf reports whether the server at a former address is this one's original. A server that has had a leader since it
// moved from there may have acknowledged writes, so it yields only to a process that has a leader and was running before
// the move. The old host of a real move, which was started again later, is none.
func (m *Monitor) isCopyOf(twin Status, moved time.Time) bool {
	return moved.IsZero() || (twin.Leader != "" && twin.Account.Uptime > m.Now().Sub(moved).Abs())
}

// isOutdatedBy reports whether a twin has continued the data with which this process started. The twin's move precedes this
// start, so [Monitor.isCopyOf] cannot also stop the twin.
func (m *Monitor) isOutdatedBy(twin Status) bool {
	move, known := twin.Account.Moves[m.lastAddress]
	uptime, last := time.Since(m.started), m.LastIndex()
	twinContinuedOurData := known && m.OpenedIndex <= move.Index && move.Age > uptime && twin.Leader != ""
	if !twinContinuedOurData {
		return false
	}
	wroteNothing := last == m.OpenedIndex && !m.hasHadLeader()
	// Otherwise, this server may have acknowledged writes that the twin lacks, above all if it had the client agents before the twin started.
	startedRecently := uptime <= twin.Account.Uptime && uptime <= maxOutdatedTime
	return wroteNothing || (startedRecently && last <= twin.LastIndex)
}
