package recovery

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
)

// moves maps each former address of a server's data to the time at which the data left that
// address. A move counts as complete once the server has found a leader at its new address, and the
// time is the start of that process. The time is zero until then.
type moves map[string]time.Time

// forks maps each address at which a server's data directory was used before to the last log index
// that the data had when it was started at the next address.
type forks map[string]uint64

// MovedFrom returns the server address at which the data was last used, or "" if that is unknown.
// moved reports whether that address is known and differs from address.
func (d Dir) MovedFrom(address string) (former string, moved bool) {
	err := d.read(addressFile, &former)
	return former, err == nil && former != address
}

// readMoves returns the addresses at which this data directory was used before, given that the
// server now runs at address.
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

// completed returns a copy of m in which all moves count as complete, because this process has
// found a leader. Each zero time is replaced by the parameter started, which is the start time of
// this process. Only the newest maxMoves moves are kept.
func (m moves) completed(started time.Time) moves {
	out := moves{}
	for at, moved := range m {
		out[at] = moved
		if moved.IsZero() {
			out[at] = started
		}
	}
	for len(out) > maxMoves {
		delete(out, slices.MinFunc(slices.Collect(maps.Keys(out)), func(a, b string) int { return out[a].Compare(out[b]) }))
	}
	return out
}

// storeAddress records the address at which this data directory is used now, and its earlier
// addresses from the map former. It writes nothing if the current address is already recorded.
func (d Dir) storeAddress(address string, former moves) error {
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

// loadMoves reads the addresses at which this data directory was used before, and the last log
// index that it had at each of them.
func (m *Monitor) loadMoves() {
	m.former = m.Dir.readMoves(m.Address)
	if err := m.Dir.read(forksFile, &m.forks); err != nil || m.forks == nil {
		m.forks = forks{}
	}
	maps.DeleteFunc(m.forks, func(address string, _ uint64) bool { return m.former[address].IsZero() })
	m.lastAddress, m.moved = m.Dir.MovedFrom(m.Address)
	if m.moved {
		m.forks[m.lastAddress] = m.Raft.OpenedIndex()
	}
}

// completedMoves returns this server's changes of address, by former address, for its status. It
// includes a move only if the log index at the time of the move is known, and this server has had a
// leader since.
func (m *Monitor) completedMoves() map[string]Move {
	completed := map[string]Move{}
	for address, at := range m.formerAddresses() {
		if index, known := m.forks[address]; known && !at.IsZero() {
			completed[address] = Move{Index: index, Age: m.Clock.Now().Sub(at)}
		}
	}
	return completed
}

// Arrived returns how long ago this server's data was first started at its current address, or zero
// if the data has never moved. A start that found no leader before it ended does not count.
func (m *Monitor) Arrived() time.Duration {
	if m.moved { // the monotonic clock is not affected by steps
		return max(time.Since(m.started), 1)
	}
	var last time.Time
	for _, at := range m.formerAddresses() {
		last = latest(last, at)
	}
	if last.IsZero() {
		return 0
	}
	return max(m.Clock.Now().Sub(last), 1) // the clock may have been set back
}

// formerAddresses returns the addresses at which this data directory was used before. The caller
// must not modify the map.
func (m *Monitor) formerAddresses() moves {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.former
}

// recordAddress records this server's address on disk. If the address has changed, recordAddress
// first waits until the server has a leader. Until then, the old address stays on disk, so that
// every restart checks again whether the original server is running there.
func (m *Monitor) recordAddress(ctx context.Context) {
	var err error
	if _, moved := m.Dir.MovedFrom(m.Address); moved {
		for !m.hasLeader() {
			if !backoff.Sleep(ctx, tick) {
				return
			}
		}
		m.mu.Lock()
		m.former = m.former.completed(m.Clock.Now().Add(-time.Since(m.started)).Round(0))
		m.mu.Unlock()
		err = m.Dir.write(forksFile, m.forks)
	}
	if err = errors.Join(err, m.Dir.storeAddress(m.Address, m.formerAddresses())); err != nil {
		m.Logger.Warn("cannot record this server's address", "error", err)
	}
}
