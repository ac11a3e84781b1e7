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

// moves holds the former addresses of a server's data. Each has the start time of the process that first had a leader
// at the next address, or zero if none has had one yet.
type moves map[string]time.Time

// forks holds the last log index with which the data left each former address.
type forks map[string]uint64

// MovedFrom returns the server address at which the data was last used, or "", and whether that is known and differs from address.
func (d Dir) MovedFrom(address string) (former string, moved bool) {
	err := d.read(addressFile, &former)
	return former, err == nil && former != address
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

// storeAddress records that the data belongs to an address. It writes only if that has changed.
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

// loadMoves reads where the data has been used.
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

// completedMoves returns the moves whose index is known, and after which this server has had a leader.
func (m *Monitor) completedMoves() map[string]Move {
	completed := map[string]Move{}
	for address, at := range m.formerAddresses() {
		if index, known := m.forks[address]; known && !at.IsZero() {
			completed[address] = Move{Index: index, Age: m.Now().Sub(at)}
		}
	}
	return completed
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
