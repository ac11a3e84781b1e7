package storage

import "time"

const (
	// RetainedSnapshots is the number of snapshots kept unless disk space is low.
	RetainedSnapshots = 2

	// LockTimeout is how long Open waits for another process to release raft.db.
	LockTimeout = time.Second

	// logBytes is the log growth that triggers a snapshot. It is also the size of the trailing log,
	// which is kept after a snapshot for lagging followers. On a small file system, the limit is
	// reduced to 1/logDiskShare of the total size. It is raised to the size of the newest snapshot
	// if that is larger.
	logBytes     = 64 << 20
	logDiskShare = 8

	// memoryLogBytes is the log growth that triggers a snapshot of an in-memory store.
	memoryLogBytes = 16 << 20

	// maxAmplification limits how often snapshots are taken while disk space is low. The log must
	// grow by at least 1/maxAmplification of the snapshot's size between two snapshots.
	maxAmplification = 8

	// minTrailingBytes and minTrailingEntries are the least amount of log that is kept before the
	// snapshot index. They cover the requests that a leader resends after a broken connection. A
	// follower can accept such a request only if it still has the preceding entry.
	minTrailingBytes   = 4 << 20
	minTrailingEntries = 4

	// entryOverhead approximates the bytes that an entry occupies besides its payload.
	entryOverhead = 48

	// cacheEntries and cacheBytes bound the cache of recent entries.
	cacheEntries = 512
	cacheBytes   = 16 << 20
	// The cache also uses at most 1/cacheShare of the process's memory limit. With a larger share,
	// a small server would collect garbage constantly.
	cacheShare = 32

	// The reserve, which is the free space that commands may not use, is at most 1/maxReserveShare
	// of the file system. Snapshots may use the reserve, but must leave 1/logReserveShare of it for
	// the log.
	maxReserveShare = 4
	logReserveShare = 4

	// spaceMaxAge is how long a measurement of the free space is cached.
	spaceMaxAge = time.Second
	// spaceTimeout is how long a caller waits for a measurement of the free space. It delays the
	// detection of a hung disk, and a working file system responds within milliseconds.
	spaceTimeout = time.Second

	// snapshotCheckBytes is how much of a snapshot is written between free space checks.
	snapshotCheckBytes = 1 << 20

	// segmentBytes is the size at which the log starts a new segment file. Compaction frees only
	// whole segments, and the startup scan holds one segment in memory.
	segmentBytes = 4 << 20

	// preallocateBytes is how much of a segment is allocated on disk at a time. Segments are sparse
	// files of their final size, so most syncs change no file system metadata, and an idle server
	// uses only about 300 KiB.
	preallocateBytes = 256 << 10

	// maxFrameGuesses limits how many lengths [hasOneBadHeader] tries for a frame with a corrupt
	// header. It is larger than the number of entries in a batch, which package consensus limits to 120.
	maxFrameGuesses = 128

	// maxManifestBytes limits the manifest, which has about 250 bytes per segment.
	maxManifestBytes = 16 << 20

	// copyBytes is the batch size for moving a log of disk format 1 out of raft.db. After the move,
	// raft.db is rewritten if it still has entries or is larger than maxStableBytes.
	copyBytes      = 1 << 20
	maxStableBytes = 64 << 10

	// scanBatchBytes and scanBatchEntries bound a worker's batch in the startup scan.
	scanBatchBytes   = 256 << 10
	scanBatchEntries = 1024
)
