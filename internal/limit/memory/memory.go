// Package memory detects the memory limit of the process, and limits how much memory requests and
// clients can hold. The limits matter because a Go program cannot recover from running out of
// memory. See DESIGN.md.
package memory

import (
	"fmt"
	"io/fs"
	"math"
	"os"
	"path"
	"runtime/metrics"
	"strings"
)

// Available returns the bytes left under the tightest of three limits: the host's
// memory and swap, the cgroup limit and RLIMIT_DATA. It returns math.MaxInt64 on
// systems without Linux's /proc.
func Available() int64 {
	idle := []metrics.Sample{{Name: "/memory/classes/heap/free:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(idle)
	return available(os.DirFS("/"), int64(idle[0].Value.Uint64()+idle[1].Value.Uint64()))
}

// available implements [Available], and reads /proc and /sys from root. idleHeap is the heap memory
// that is mapped but unused. It counts against RLIMIT_DATA, but is added back because the runtime
// can reuse it.
func available(root fs.FS, idleHeap int64) int64 {
	left := int64(math.MaxInt64)
	if free, ok := number(root, "proc/meminfo", "MemAvailable:"); ok {
		swap, _ := number(root, "proc/meminfo", "SwapFree:")
		left = free + swap
	}
	if limit, ok := number(root, "proc/self/limits", "Max data size"); ok {
		mapped, _ := number(root, "proc/self/status", "VmData:")
		left = min(left, limit-mapped+idleHeap)
	}
	// Use the process's anonymous memory rather than the cgroup's usage, which includes page cache
	// that the kernel can reclaim.
	resident, _ := number(root, "proc/self/status", "RssAnon:")
	if limit := cgroupLimit(root); limit != math.MaxInt64 {
		left = min(left, limit-resident)
	}
	return left
}

// cgroupLimit returns the lowest limit of the process's cgroup and its ancestors, or math.MaxInt64.
func cgroupLimit(root fs.FS) int64 {
	lowest := int64(math.MaxInt64)
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // missing means no limits
	for line := range strings.Lines(string(groups)) {
		// In cgroup v2, memory.high also counts as a limit, because the kernel throttles the
		// process above it.
		mount, labels := "sys/fs/cgroup", map[string]string{"memory.max": "", "memory.high": ""}
		dir, ok := strings.CutPrefix(line, "0::")
		if !ok { // in cgroup v1, memory.stat also covers the ancestors that a container cannot see
			mount, labels = "sys/fs/cgroup/memory", map[string]string{"memory.limit_in_bytes": "", "memory.stat": "hierarchical_memory_limit"}
			_, dir, ok = strings.Cut(line, ":memory:")
		}
		for dir = path.Join("/", strings.TrimSpace(dir)); ok; dir = path.Dir(dir) {
			for name, label := range labels {
				if n, found := number(root, path.Join(mount, dir, name), label); found {
					lowest = min(lowest, n)
				}
			}
			ok = dir != "/"
		}
	}
	return lowest
}

// number returns the size in bytes that follows a label. It returns false if the file
// or label is missing, or the value is a word such as "max".
func number(root fs.FS, file, label string) (int64, bool) {
	text, _ := fs.ReadFile(root, file)
	_, rest, _ := strings.Cut(string(text), label)
	line, _, _ := strings.Cut(rest, "\n")
	var n int64
	if _, err := fmt.Sscan(line, &n); err != nil {
		return 0, false
	}
	if strings.HasSuffix(line, "kB") {
		n <<= 10
	}
	return n, true
}
