package memory

import (
	"context"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/internal/mvcc"
)

const mib = 1 << 20

func withBudget(t *testing.T, test func(*testing.T, *Budget, func(Claim) *Reservation)) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBudget(func() int64 { return mib })
		test(t, b, func(c Claim) *Reservation {
			r, err := b.Reserve(t.Context(), c)
			if err != nil {
				t.Errorf("%d bytes: %v", c.Bytes, err)
			}
			return r
		})
		if u := b.Usage(); u.Bytes != 0 || b.queue.Len()+len(b.shared)+len(b.held) != 0 {
			t.Errorf("something is still reserved: %+v", u)
		}
	})
}

func TestClaimsWaitInOrder(t *testing.T) {
	withBudget(t, func(t *testing.T, b *Budget, reserve func(Claim) *Reservation) {
		first, granted := reserve(Claim{Bytes: mib / 2}), make(chan *Reservation, 2)
		for _, bytes := range []int{3 * mib, mib / 4} {
			go func() { granted <- reserve(Claim{Bytes: bytes}) }()
			synctest.Wait()
		}
		reserve(Claim{Bytes: Small}).Release()
		for _, want := range []int64{3 * mib, mib / 4} {
			if len(granted) > 0 {
				t.Fatal("a claim was granted early")
			}
			first.Release()
			first.Release()
			first = <-granted
			if synctest.Wait(); b.Usage().Bytes != want {
				t.Errorf("%d bytes are in use, want %d", b.Usage().Bytes, want)
			}
		}
		first.Release()
	})
}

func TestUrgentClaimsHaveTheirOwnAllowance(t *testing.T) {
	withBudget(t, func(t *testing.T, b *Budget, reserve func(Claim) *Reservation) {
		defer reserve(Claim{Bytes: mib}).Release()
		for _, abort := range []func(){func() {}, nil} {
			claim := Claim{Bytes: mib / urgentShare / 2, Urgent: true, Abort: abort}
			defer reserve(claim).Release()
			if _, err := b.Reserve(t.Context(), claim); mvcc.CodeOf(err) != mvcc.RetryLater {
				t.Errorf("above the allowance: got %v, want a refusal", err)
			}
		}
		if _, err := b.Overdraw(Claim{Bytes: mib / 2}); err == nil || b.Usage().Bytes != mib+mib/urgentShare {
			t.Errorf("urgent claims are not counted: %v, %+v", err, b.Usage())
		}
	})
}

func TestIdenticalContentIsBuiltOnce(t *testing.T) {
	withBudget(t, func(t *testing.T, b *Budget, reserve func(Claim) *Reservation) {
		builds := 0
		for range 3 {
			r := reserve(Claim{Bytes: mib, Key: "list"})
			defer r.Release()
			r.Data(func() [][]byte { builds++; return nil })
		}
		if builds != 1 || b.Usage().Bytes != mib {
			t.Errorf("%d builds, %+v", builds, b.Usage())
		}
	})
}

func TestSlowHolderIsAbortedOnlyUnderPressure(t *testing.T) {
	withBudget(t, func(t *testing.T, b *Budget, reserve func(Claim) *Reservation) {
		var slow *Reservation
		slow = reserve(Claim{Bytes: mib, Abort: func() { go slow.Release() }})
		if time.Sleep(time.Hour); b.Usage().Aborted != 0 {
			t.Error("aborted without need")
		}
		slow = reserve(Claim{Bytes: mib, Abort: func() { go slow.Release() }})
		began := time.Now()
		if reserve(Claim{Bytes: mib}).Release(); time.Since(began) != maxHold {
			t.Errorf("waited %v", time.Since(began))
		}
	})
}

func TestRefusals(t *testing.T) {
	withBudget(t, func(t *testing.T, b *Budget, reserve func(Claim) *Reservation) {
		defer reserve(Claim{Bytes: mib}).Release()
		expect := func(c Claim, after time.Duration) {
			began := time.Now()
			if _, err := b.Reserve(t.Context(), c); mvcc.CodeOf(err) != mvcc.RetryLater || time.Since(began) != after {
				t.Errorf("got %v after %v, want a refusal after %v", err, time.Since(began), after)
			}
		}
		ctx, cancel := context.WithCancel(t.Context())
		for range mib / waitingBytes {
			go b.Reserve(ctx, Claim{Bytes: mib, Request: true})
		}
		synctest.Wait()
		expect(Claim{Bytes: mib, Request: true}, 0)
		cancel()
		expect(Claim{Bytes: mib}, maxWait)
		extra, err := b.Overdraw(Claim{Bytes: mib / 2})
		if _, beyond := b.Overdraw(Claim{Bytes: 1}); err != nil || beyond == nil {
			t.Errorf("overdrawing: %v, then %v", err, beyond)
		}
		extra.Release()
	})
}

func TestDetect(t *testing.T) {
	root := fstest.MapFS{}
	for _, step := range []struct {
		file, text string
		want       Limit
	}{
		{"proc/self/cgroup", "0::/a\n9:memory:/task\n", None},
		{"proc/meminfo", "MemTotal: 4 kB\n", Limit{4096, "the machine's memory"}},
		{"sys/fs/cgroup/a/memory.max", "3000\n", Limit{3000, "the cgroup"}},
		{"sys/fs/cgroup/a/memory.high", "2800\n", Limit{2800, "the cgroup"}},
		{"sys/fs/cgroup/memory/memory.stat", "rss 1\nhierarchical_memory_limit 2600\n", Limit{2600, "the cgroup"}},
		{"proc/self/limits", "Max data size   2000   unlimited   bytes\n", Limit{2000, "RLIMIT_DATA"}},
	} {
		root[step.file] = &fstest.MapFile{Data: []byte(step.text)}
		if got := detect(root); got != step.want {
			t.Errorf("with %s: got %v", step.file, got)
		}
	}
}

func TestReadersOfOldDataAreAborted(t *testing.T) {
	withBudget(t, func(t *testing.T, b *Budget, reserve func(Claim) *Reservation) {
		var aborted []string
		abort := func(name string) func() { return func() { aborted = append(aborted, name) } }
		defer b.Pin(abort("old")).Release()
		b.Retire(6*mib, func() int64 { return 10 * mib })
		defer reserve(Claim{Bytes: mib, Abort: abort("new")}).Release()
		b.Pin(abort("done")).Release()
		for _, want := range []string{"old", "old new", "old new"} {
			if b.Retire(6*mib, func() int64 { return 10 * mib }); strings.Join(aborted, " ") != want {
				t.Errorf("aborted %v, want %s", aborted, want)
			}
		}
		defer b.Pin(abort("last")).Release()
		b.Retire(6*mib, func() int64 { return 10 * mib })
		if b.Retire(0, func() int64 { return 5 * mib }); len(aborted) != 3 {
			t.Errorf("after the data has grown: aborted %v", aborted)
		}
	})
}

func TestNoGroupUsesUpTheQuota(t *testing.T) {
	q := NewAgentBudget(func() Limit { return Limit{Bytes: 512 * mib} }).Clients()
	for _, c := range []struct {
		token string
		want  int
	}{{"a", 96}, {"b", 24}, {"c", 6}} {
		taken := 0
		for q.Take(Group{Token: c.token}, mib) == nil {
			taken++
		}
		if taken != c.want {
			t.Errorf("%s got %d MiB, want %d", c.token, taken, c.want)
		}
	}
	if q.Return(Group{Token: "a"}, 96*mib); q.Usage().Bytes != 30*mib || len(q.groups) != 2 {
		t.Errorf("got %+v, %v", q.Usage(), q.groups)
	}
}
