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

// CopyError means that a server must not run, because its data directory is or may be a copy of
// another server's.
type CopyError struct {
	// Original is the address of the other server with this node ID. Normally the data was used
	// there before it was copied. If Outdated is set, a newer version of the data is in use there
	// now.
	Original string
	// Running is set if a server with the same node ID has responded at Original. Otherwise, this
	// server was prepared for a recovery and found a cluster with a leader, but cannot show that it
	// is an original member of that cluster.
	Running bool
	// Outdated is set if the data was moved to the server at the address Original, which has newer
	// data now. The server with this error is then the old host of that move.
	Outdated bool `json:",omitempty"`
	// Dir is the server's Raft directory.
	Dir Dir `json:"-"`
}

// Error explains why the server does not run, and what the operator can do about it.
func (e *CopyError) Error() string {
	data := filepath.Dir(string(e.Dir))
	if e.Outdated {
		return fmt.Sprintf("this server does not run, because %s is a copy of the data of a server that was found running at %s with the same node ID and newer data. "+
			"It would take that server's place at its next restart, and acknowledged writes would be lost. The data is kept, with any writes that only this host has acknowledged since its start. If the server has moved there, disable this service, "+
			"and move the directory away. To use this older data instead, stop that server, and delete %s. See docs/operations/recovery.md#copying-or-moving-a-server",
			data, e.Original, e.Dir.copyMarker())
	}
	if e.Running {
		return fmt.Sprintf("this server does not run, because %s is a copy of the data of a server that was found running at %s with the same node ID. "+
			"It would take that server's vote, and acknowledged writes could be lost. To create a staging cluster, restore a snapshot into new servers with empty data directories. "+
			"To move that server, stop it, and replace this directory with a new copy. If that server is the copy, stop it, and delete %s. See docs/operations/recovery.md#copying-or-moving-a-server",
			data, e.Original, e.Dir.copyMarker())
	}
	return fmt.Sprintf("this server was prepared for a recovery, but found a cluster with a leader. It does not join, because it has no record of running at its current address, "+
		"so %s may be a copy of a member's data. For a rehearsal, block all traffic to that cluster, and run \"muster operator raft recover\" again. "+
		"If this is the original server, delete %s and start it again. See docs/operations/recovery.md#copying-or-moving-a-server", data, e.Dir.copyMarker())
}

// copyMarker returns the path of the file that marks this directory as a copy, and so keeps the
// server from starting.
func (d Dir) copyMarker() string {
	if _, err := os.Lstat(d.path(refusedFile)); err == nil {
		return d.path(refusedFile)
	}
	return d.path(copyFile)
}

// CheckCopy returns the recorded [CopyError] if the server has stopped with that error earlier. The
// error persists until an operator deletes the record. Otherwise a supervisor would keep restarting
// the copy, and a start would succeed as soon as the original was briefly down.
func (d Dir) CheckCopy() error {
	if _, err := os.Lstat(d.copyMarker()); d == "" || err != nil {
		return nil
	}
	copied := &CopyError{Dir: d}
	_ = d.read(copyFile, copied) // the file marks a copy even if it is unreadable
	return copied
}

// Refuse records e in the Raft directory, so that later starts fail too. It returns e, joined with
// any error from that write.
func (e *CopyError) Refuse() error { return errors.Join(e, e.Dir.write(copyFile, e)) }

// FindOriginal returns a [CopyError] if the data was last used at an address other than address,
// and a server with this server's node ID, id, is running there. Otherwise it returns nil. The agent
// calls it at each start before gossip begins, and again after it has waited to begin a recovery.
func (d Dir) FindOriginal(ctx context.Context, id, address string, outside Outside) *CopyError {
	former, moved := d.MovedFrom(address)
	if !moved || len(askTwins(ctx, id, address, []string{former}, outside)) == 0 {
		return nil
	}
	return &CopyError{Original: former, Running: true, Dir: d}
}

// askTwins requests the status of the twins at addresses, and returns the responses by address. A
// twin is another process with this server's node ID, id. A former address may still lead to this
// server itself, so askTwins omits a response that names own, which is this server's address.
func askTwins(ctx context.Context, id, own string, addresses []string, outside Outside) map[string]Status {
	twins := Poll(ctx, statusTimeout, addresses, func(ctx context.Context, address string) (Status, error) {
		return outside.RecoveryStatus(ctx, id, address)
	})
	maps.DeleteFunc(twins, func(_ string, s Status) bool { return s.Account.Address == own })
	return twins
}

// checkTwins queries this server's former addresses, and the members that gossip has seen with the
// same node ID. It returns a [CopyError] if one of those processes should run instead of this
// server; see [Monitor.isCopyOf] and [Monitor.isOutdatedBy].
func (m *Monitor) checkTwins(ctx context.Context) *CopyError {
	former := m.formerAddresses()
	addresses := slices.AppendSeq(m.Pool.Duplicates(), maps.Keys(former))
	slices.Sort(addresses)
	for at, twin := range askTwins(ctx, m.Pool.Self().ID, m.Address, slices.Compact(addresses), m.Outside) {
		if moved, wasThere := former[at]; wasThere && m.isCopyOf(twin, moved) {
			return &CopyError{Original: at, Running: true, Dir: m.Dir}
		}
		if m.isOutdatedBy(twin) {
			return &CopyError{Original: at, Running: true, Outdated: true, Dir: m.Dir}
		}
	}
	return nil
}

// isCopyOf reports whether this server is a copy of twin, a process with the same node ID at one of
// this server's former addresses. moved is when this server left that address, or zero if this
// server has not had a leader since.
//
// If moved is zero, this server has acknowledged no writes and can stop safely, so any twin counts
// as the original. Otherwise stopping could lose writes. The twin then counts as the original only
// if it has a leader, and has been running since before the move. That excludes a host that was
// stopped for a real move and started again later.
func (m *Monitor) isCopyOf(twin Status, moved time.Time) bool {
	return moved.IsZero() || (twin.Leader != "" && twin.Account.Uptime > m.Clock.Now().Sub(moved).Abs())
}

// isOutdatedBy reports whether this server must stop because twin, a process with the same node ID,
// has taken over this server's data and has a leader. That happens if the old host is started again
// after a move.
//
// The move must have happened before this process started. [Monitor.isCopyOf] stops the twin only
// if this process started before the move, so the two rules cannot stop both servers. The hosts
// compare the process's uptime with the time since the move, so their wall clocks need not agree.
// If this server started with a longer log than the data had at the move, it kept working after the
// copy was taken, and does not stop.
func (m *Monitor) isOutdatedBy(twin Status) bool {
	move, known := twin.Account.Moves[m.lastAddress]
	uptime, last := time.Since(m.started), m.Raft.Stats().LastLogIndex
	twinContinuedOurData := known && m.Raft.OpenedIndex() <= move.Index && move.Age > uptime && twin.Leader != ""
	if !twinContinuedOurData {
		return false
	}
	wroteNothing := last == m.Raft.OpenedIndex() && !m.hasHadLeader()
	// If this server has had a leader, it may have acknowledged writes that the twin lacks. That is
	// most likely if this server started before the twin, because the client agents then connected
	// to this server. This server therefore stops only under three conditions together: it started
	// recently, it did not start before the twin, and its log is no longer than the twin's.
	//
	// There is a second reason not to stop a server that started before its twin. The old hosts of
	// several moved servers may have formed a cluster. The twin would take the stopped server's
	// place in it, and that cluster's leader could overwrite the twin's log.
	startedRecently := uptime <= twin.Account.Uptime && uptime <= maxOutdatedTime
	return wroteNothing || (startedRecently && last <= twin.LastIndex)
}
