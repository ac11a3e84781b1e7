package recovery

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/backoff"
)

// moves maps each former address of a server's data to the time at which the data left that
// address. The time is the start time of the first process that found a leader at the next address.
// It is zero if no process has found a leader there yet.
type moves map[string]time.Time

// forks maps each former address of a server's data to the last log index that the data had when it
// left that address.
type forks map[string]uint64

// MovedFrom returns the server address at which the data was last used, or "" if that is unknown.
// moved reports whether that address is known and differs from address.
func (d Dir) MovedFrom(address string) (former string, moved bool) {
	err := d.read(addressFile, &former)
	return former, err == nil && former != address
}

// readMoves returns the former addresses of the data, given that the server now runs at address.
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

// completed returns a copy of m for a process that has found a leader. In the copy, each zero time
// is replaced by the parameter started, which is the start time of that process. Only the newest
// maxMoves moves are kept.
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

// storeAddress records the data's current address, and the earlier addresses in the map former. It
// writes nothing if the current address is already recorded.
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

// loadMoves reads the addresses at which the data has been used, and the log index at which it left
// each.
func (m *Monitor) loadMoves() {
	m.former = m.Dir.readMoves(m.Address)
	if err := m.Dir.read(forksFile, &m.forks); err != nil || m.forks == nil {
		m.forks = forks{}
	}
	maps.DeleteFunc(m.forks, func(address string, _ uint64) bool { return m.former[address].IsZero() })
	var moved bool
	m.lastAddress, moved = m.Dir.MovedFrom(m.Address)
	if moved {
		m.forks[m.lastAddress] = m.OpenedIndex
	}
}

// completedMoves returns the moves to report to other servers, by former address. It includes a
// move only if its log index is known, and this server has had a leader since.
func (m *Monitor) completedMoves() map[string]Move {
	completed := map[string]Move{}
	for address, at := range m.formerAddresses() {
		if index, known := m.forks[address]; known && !at.IsZero() {
			completed[address] = Move{Index: index, Age: m.Now().Sub(at)}
		}
	}
	return completed
}

// formerAddresses returns the data's former addresses. The caller must not modify the map.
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
		for !m.HasLeader() {
			if !backoff.Sleep(ctx, tick) {
				return
			}
		}
		m.mu.Lock()
		m.former = m.former.completed(m.Now().Add(-time.Since(m.started)).Round(0))
		m.mu.Unlock()
		err = m.Dir.write(forksFile, m.forks)
	}
	if err = errors.Join(err, m.Dir.storeAddress(m.Address, m.formerAddresses())); err != nil {
		m.Logger.Warn("cannot record this server's address", "error", err)
	}
}
