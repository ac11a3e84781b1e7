package memory

import (
	"math"
	"testing"
	"testing/fstest"
)

func TestAvailable(t *testing.T) {
	// Each step adds one file to the fake file system, which keeps the files of the earlier steps.
	root := fstest.MapFS{}
	for _, step := range []struct {
		file, text string
		want       int64
	}{
		{"proc/self/status", "VmData:\t 4 kB\nRssAnon:\t 1 kB\n", math.MaxInt64},
		{"proc/meminfo", "MemTotal: 900 kB\nMemAvailable:  90 kB\nSwapFree: 10 kB\n", 102400},
		{"proc/self/limits", "Max data size   unlimited   unlimited   bytes\n", 102400},
		{"proc/self/cgroup", "4:memory:/docker/x\n0::/a/b\n", 102400},
		{"sys/fs/cgroup/a/b/memory.max", "max\n", 102400},
		{"sys/fs/cgroup/a/memory.max", "51024\n", 50000},
		{"sys/fs/cgroup/memory/memory.limit_in_bytes", "41024\n", 40000},
		{"proc/self/limits", "Max data size   34096   unlimited   bytes\n", 30007},
	} {
		root[step.file] = &fstest.MapFile{Data: []byte(step.text)}
		if got := available(root, 7); got != step.want {
			t.Errorf("with %s: got %d, want %d", step.file, got, step.want)
		}
	}
}

func TestCachesShrinkBelowTheRuntimeLimit(t *testing.T) {
	for limit, wantMiB := range map[Limit]int64{
		{64 << 20, Configured}: 24, {128 << 20, Configured}: 88, {256 << 20, "the cgroup"}: 192, {4 << 30, "the cgroup"}: 3072, {512 << 20, dataSegment}: 336,
	} {
		soft := limit.Runtime()
		if got := (soft + 1<<19) >> 20; got != wantMiB {
			t.Errorf("%+v: the runtime's limit is %d MiB, want %d", limit, got, wantMiB)
		}
		if crowded := limit.Crowded(); crowded > soft-soft/6 || crowded >= limit.Heap() || crowded < limit.Data()+limit.Discovery() {
			t.Errorf("%+v: the caches shrink at %d bytes", limit, crowded)
		}
	}
	if None.Crowded() < 1<<60 {
		t.Errorf("without a limit, the caches shrink at %d bytes", None.Crowded())
	}
}
