package consensus

import (
	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/consensus/internal/storage"
)

// withFaults wraps the stores with the configured fault injection.
func (cfg Config) withFaults(log raft.LogStore, stable raft.StableStore) (raft.LogStore, raft.StableStore) {
	if cfg.faults.log != nil {
		log = cfg.faults.log(log)
	}
	if cfg.faults.stable != nil {
		stable = cfg.faults.stable(stable)
	}
	if cfg.Faults.Log != nil {
		log = &faultyLog{log, cfg.Faults.Log}
	}
	if cfg.Faults.Stable != nil {
		stable = &faultyStable{stable, cfg.Faults.Stable}
	}
	return log, stable
}

// diskSpace measures the free space, with the configured fault injection.
func (cfg Config) diskSpace(dir string) (storage.Space, error) {
	if cfg.Faults.Space != nil {
		cfg.Faults.Space()
	}
	if cfg.faults.space != nil {
		return cfg.faults.space(dir)
	}
	return storage.DiskSpace(dir)
}

// faultyLog is a log store that calls a fault injection hook before each write.
type faultyLog struct {
	raft.LogStore
	before func() error
}

// StoreLog stores an entry.
func (s *faultyLog) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

// StoreLogs stores entries.
func (s *faultyLog) StoreLogs(logs []*raft.Log) error {
	if err := s.before(); err != nil {
		return err
	}
	return s.LogStore.StoreLogs(logs)
}

// DeleteRange removes entries.
func (s *faultyLog) DeleteRange(first, last uint64) error {
	if err := s.before(); err != nil {
		return err
	}
	return s.LogStore.DeleteRange(first, last)
}

// faultyStable is a stable store that calls a fault injection hook before each write.
type faultyStable struct {
	raft.StableStore
	before func() error
}

// Set stores a value.
func (s *faultyStable) Set(key, value []byte) error {
	if err := s.before(); err != nil {
		return err
	}
	return s.StableStore.Set(key, value)
}

// SetUint64 stores a number.
func (s *faultyStable) SetUint64(key []byte, value uint64) error {
	if err := s.before(); err != nil {
		return err
	}
	return s.StableStore.SetUint64(key, value)
}
