package memory

import (
	"io/fs"
	"math"
	"os"
	"runtime/metrics"
	"sync/atomic"
	"time"
)

// Limit is the memory that a process may use.
type Limit struct {
	Bytes int64
	// Source says where the limit comes from, such as "the cgroup". It appears in messages.
	Source string
}

// Configured is the Source of a limit from the configuration.
const Configured = "limits.memory_bytes"

// dataSegment is the Source of a limit from RLIMIT_DATA. Unlike other limits, it also counts
// address space that is mapped but never touched.
const dataSegment = "RLIMIT_DATA"

// None is the Limit on systems where the memory limit cannot be detected. It restricts nothing.
var None = Limit{Bytes: math.MaxInt64}

// Usable returns the bytes that are left for data and requests, after subtracting the memory that
// an empty agent needs.
func (l Limit) Usable() int64 { return max(l.Bytes-baseBytes, l.Bytes/2) }

// Data returns the size of the stored data at which KV, etcd and ZooKeeper data must stop growing.
func (l Limit) Data() int64 { return l.Usable() / 100 * dataPercent }

// Discovery returns the additional bytes beyond [Limit.Data] that only registrations, sessions and
// tokens may use.
func (l Limit) Discovery() int64 { return l.Usable() / 100 * discoveryPercent }

// Oversized returns a higher replacement for [Limit.Data]. It applies to data that already exceeded
// Limit.Data when the limit was introduced, such as after an upgrade.
func (l Limit) Oversized() int64 { return l.Bytes / 100 * heapPercent }

// Heap returns the size of the live heap at which stored data must stop growing, regardless of the
// estimated data size. It is never less than what an agent needs without data.
func (l Limit) Heap() int64 { return max(l.Oversized(), baseBytes) }

// Runtime returns the soft memory limit for the Go runtime, which is normally runtimePercent of the
// limit. The share is lower for a small limit, of which the program's code takes a large part. It
// is also lower under RLIMIT_DATA, which counts address space that is mapped but never touched.
func (l Limit) Runtime() int64 {
	least := l.Usable() / 100 * runtimePercent
	if l.Source == dataSegment {
		return least
	}
	return max(least, min(l.Bytes/100*runtimePercent, l.Bytes-programBytes))
}

// Crowded returns the size of the live heap at which the caches shrink. It is below
// [Limit.Runtime], because the garbage collector runs continuously once the live heap approaches
// that limit.
func (l Limit) Crowded() int64 { return l.Runtime() / 100 * crowdedPercent }

// Outdated returns how many bytes of replaced rows slow readers may keep in memory, given the size
// of the current data and of the live heap.
//
// The result is unlimited while the live heap is small. The count of replaced bytes can greatly
// overstate the real use, because a reader keeps only one version of a row that is replaced many
// times.
func (l Limit) Outdated(data, live int64) int64 {
	if live < baseBytes/2+l.Data()+l.Discovery() {
		return math.MaxInt64
	}
	return l.InFlight() + max(l.Data()+l.Discovery()-data, 0)
}

// Clients returns the capacity of the [Quota] for connections, streams and blocking queries.
func (l Limit) Clients() int64 { return max(l.Bytes/clientShare, minClients) }

// InFlight returns the capacity of the [Budget] for requests and responses.
func (l Limit) InFlight() int64 { return min(max(l.Bytes/inFlightShare, minInFlight), maxInFlight) }

// Response returns the size of the largest response that an agent accepts from a server.
func (l Limit) Response() int64 { return l.Bytes / responseShare }

// HedgedResponse returns the size of the largest response that one read may receive from several
// servers at the same time.
func (l Limit) HedgedResponse() int64 { return l.Bytes / hedgedResponseShare }

// Caches returns the bytes that all caches of a server or a client agent share.
func (l Limit) Caches(server bool) int64 {
	if server {
		return max(l.Bytes/serverCacheShare, minCaches)
	}
	return max(l.Bytes/clientCacheShare, minCaches)
}

// Detector finds the memory limit of this process. The zero value is ready to use.
type Detector struct {
	// Configured replaces the detected limit if it is positive.
	Configured int64

	last atomic.Pointer[detected]
}

type detected struct {
	Limit
	at time.Time
}

// Limit returns the current limit. It is cheap enough for every request.
func (d *Detector) Limit() Limit {
	if d.Configured > 0 {
		return Limit{d.Configured, Configured}
	}
	last := d.last.Load()
	if last == nil || time.Since(last.at) >= limitAge {
		last = &detected{detect(os.DirFS("/")), time.Now()}
		d.last.Store(last)
	}
	return last.Limit
}

// detect returns the lowest of the machine's memory, RLIMIT_DATA and the cgroup limit. It reads
// /proc and /sys from root.
func detect(root fs.FS) Limit {
	lowest := None
	read := func(source, file, label string) {
		if n, ok := number(root, file, label); ok && n < lowest.Bytes {
			lowest = Limit{n, source}
		}
	}
	read("the machine's memory", "proc/meminfo", "MemTotal:")
	read(dataSegment, "proc/self/limits", "Max data size")
	if n := cgroupLimit(root); n < lowest.Bytes {
		lowest = Limit{n, "the cgroup"}
	}
	return lowest
}

// Live returns the bytes that the last garbage collection found in use.
func Live() int64 {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	return int64(live[0].Value.Uint64())
}
