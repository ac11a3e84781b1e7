package etcd

import (
	"fmt"

	"github.com/muster-sd/muster/internal/mvcc"
)

// These limits are enforced while a Raft log entry is applied. Changing one would make servers of
// different releases compute different states from the same log.
const (
	// RowOverhead is the memory in bytes that a version or lease counts against the quota,
	// in addition to its key and value.
	RowOverhead = 640
	// tombstoneOverhead replaces RowOverhead for a tombstone. Compaction keeps the tombstones of
	// the revision that it compacts to. They must cost less than the keys that they replace, or
	// deleting and compacting would not always free space.
	tombstoneOverhead = RowOverhead / 2
	// maxResultBytes limits the keys and values that one transaction returns. Each key
	// counts responseOverhead bytes extra.
	maxResultBytes   = 32 << 20
	responseOverhead = 128
	// maxBatchedBytes limits the results of a [Batch]. Once they reach this size, the remaining
	// operations are not executed.
	maxBatchedBytes = 4 << 20
	// maxScannedKeys limits the keys that one transaction visits, and so how long it delays
	// the log. It exceeds the number of keys that the largest quota holds.
	maxScannedKeys = 8 << 20
	// maxTrimRows is the maximum number of rows that one [Trim] removes.
	maxTrimRows = 4096
	// maxAlarms limits the stored alarms, whose member IDs clients choose freely.
	maxAlarms = 64
)

// Limits of requests.
const (
	// minLeaseTTL and maxLeaseTTL bound a lease's TTL, in seconds. The minimum is long enough to
	// outlast a leader election. The maximum still fits in a time.Duration.
	minLeaseTTL = 2
	maxLeaseTTL = 9_000_000_000
	// maxDepth limits nested transactions whatever the configured number of operations,
	// because the log's decoder is recursive.
	maxDepth = 128
	// MaxPage is the largest and default number of items in a page of keys or leases.
	MaxPage = 10_000
	// maxPageBytes limits the total length of the keys in a page, so a page of long keys has fewer
	// than MaxPage items.
	maxPageBytes = 4 << 20
	// minSearchSteps and maxSearchSteps bound the versions that [Table.Revisions] inspects.
	minSearchSteps = 256
	maxSearchSteps = 16 << 10
)

// Errors that have an equivalent in etcd. Use errors.Is, which also works after an RPC.
var (
	ErrEmptyKey       = invalid("the key must not be empty")
	ErrKeyNotFound    = invalid("ignore_value and ignore_lease require an existing key")
	ErrValueProvided  = invalid("ignore_value cannot be combined with a value")
	ErrLeaseProvided  = invalid("ignore_lease cannot be combined with a lease")
	ErrEmptyOp        = invalid("an operation must have exactly one request")
	ErrTooManyOps     = invalid("the transaction has too many operations")
	ErrDuplicateKey   = invalid("the transaction writes a key twice")
	ErrInvalidSort    = invalid("unknown sort order or target")
	ErrFutureRevision = invalid("the revision is newer than the etcd store's")
	ErrLeaseExists    = invalid("the lease ID is in use")
	ErrLeaseTTL       = invalid(fmt.Sprintf("the lease TTL exceeds %d seconds", int64(maxLeaseTTL)))
	ErrNoSpace        = invalid("the etcd store has reached etcd.quota_bytes or has a NOSPACE alarm")
	ErrCompacted      = &mvcc.Error{Code: mvcc.Compacted, Text: "the revision has been compacted"}
	ErrLeaseNotFound  = &mvcc.Error{Code: mvcc.Unknown, Text: "the lease does not exist"}
)

func invalid(text string) *mvcc.Error { return &mvcc.Error{Code: mvcc.Invalid, Text: text} }

func tooLarge(format string, args ...any) error {
	return &mvcc.Error{Code: mvcc.TooLarge, Text: fmt.Sprintf(format, args...)}
}
