package storage

import "time"

const (
	// RetainedSnapshots is the number of snapshots kept unless disk space is low.
	RetainedSnapshots = 2

	// LockTimeout is how long Open waits for another process to release raft.db.
	LockTimeout = time.Second

	// logBytes is the log growth that triggers a snapshot, and the size of the trailing
	// log kept for lagging followers. It is reduced to 1/logDiskShare of a small file
	// system, and raised to the size of the newest snapshot.
	logBytes     = 64 << 20
	logDiskShare = 8

	// memoryLogBytes is the log growth that triggers a snapshot of an in-memory store.
	memoryLogBytes = 16 << 20

	// maxAmplification limits the snapshot bytes written per log byte while space is low.
	maxAmplification = 8

	// minTrailingBytes and minTrailingEntries are always kept before the snapshot index.
	// They cover the requests that a leader resends after a broken connection, which a
	// follower can only accept if it still has the preceding entry.
	minTrailingBytes   = 4 << 20
	minTrailingEntries = 4

	// entryOverhead approximates the bytes that an entry occupies besides its payload.
	entryOverhead = 48

	// cacheEntries and cacheBytes bound the cache of recent entries.
	cacheEntries = 512
	cacheBytes   = 16 << 20
	// It also takes at most 1/cacheShare of the memory limit. A larger part would keep a small server collecting garbage.
	cacheShare = 32

	// The reserve is at most 1/maxReserveShare of the file system, and snapshots leave
	// 1/logReserveShare of the reserve to the log.
	maxReserveShare = 4
	logReserveShare = 4

	// spaceMaxAge is how long a free space measurement is used.
	spaceMaxAge = time.Second

	// snapshotCheckBytes is how much of a snapshot is written between free space checks.
	snapshotCheckBytes = 1 << 20

	// segmentBytes is the size at which the log rotates. Compaction frees whole segments,
	// and the startup scan holds one in memory.
	segmentBytes = 4 << 20

	// preallocateBytes is how much of a segment is allocated on disk at a time.
	preallocateBytes = 256 << 10

	// maxFrameGuesses bounds the search for the true length of a corrupt frame. It exceeds the
	// number of entries in a batch.
	maxFrameGuesses = 128

	// maxManifestBytes limits the manifest, which has about 250 bytes per segment.
	maxManifestBytes = 16 << 20

	// copyBytes is the batch size for migrating a legacy log, and maxStableBytes the size
	// above which raft.db is rewritten afterwards.
	copyBytes      = 1 << 20
	maxStableBytes = 64 << 10

	// scanBatchBytes and scanBatchEntries bound a worker's batch in the startup scan.
	scanBatchBytes   = 256 << 10
	scanBatchEntries = 1024
)
