package replica

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/replica/callers"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/znode"
)

func TestRequestLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		l := newLeader(t)
		l.Logger = slog.New(slog.NewTextHandler(&log, nil))
		set := func(mode string) { l.SetLimits(mode, 3, 1) }
		expect := func(what string, write bool, want int, code mvcc.Code, text string) {
			t.Helper()
			admitted, last := 0, error(nil)
			for range 10 {
				var err error
				if write {
					_, err = l.Apply(t.Context(), mvcc.WriteOptions{}, &kv.Set{Key: "a"})
				} else {
					_, _, err = l.Read(t.Context(), mvcc.ReadOptions{}, &kv.Get{Key: "a"})
				}
				if err == nil {
					admitted++
				} else {
					last = err
				}
			}
			if admitted != want || mvcc.CodeOf(last) != code || last != nil && last.Error() != text {
				t.Errorf("%s: %d of 10, %v", what, admitted, last)
			}
		}
		none := mvcc.CodeOf(nil)
		expect("without limits", true, 10, none, "")
		set("disabled")
		expect("disabled", true, 10, none, "")
		set(Permissive)
		expect("permissive", true, 10, none, "")
		if n := strings.Count(log.String(), "limit=write_rate mode=permissive"); n != 1 {
			t.Errorf("the log has it %d times:\n%s", n, &log)
		}
		time.Sleep(time.Minute) // in virtual time
		set(Enforcing)
		expect("reads", false, 3, mvcc.RetryElsewhere, textElsewhere)
		expect("writes at the leader", true, 1, mvcc.RetryLater, textLater)
		time.Sleep(time.Minute)
		for range 10 {
			if err := l.ApplyOwn(t.Context(), mvcc.WriteOptions{}, &kv.Set{Key: "a"}); err != nil {
				t.Errorf("what the server does by itself: %v", err)
			}
		}
		l.SetLimits(Enforcing, -1, 0.5)
		expect("reads without a limit", false, 10, none, "")
		expect("less than one write a second", true, 1, mvcc.RetryLater, textLater)
		depose(t, l)
		l.SetLimits(Enforcing, -1, 0)
		_ = l.admit(callers.Request{}, true) // use up the allowance that may have accumulated
		if err := l.admit(callers.Request{}, true); err == nil || err.Error() != textElsewhere {
			t.Errorf("writes at another server: %v", err)
		}
	})
}

// A rate limit must apply at once when it replaces "no limit", even if no time passes between the
// calls, as on a system with a coarse clock.
func TestLimitAppliesAfterNoLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLeader(t)
		l.SetLimits(Enforcing, -1, -1)
		l.SetLimits(Enforcing, 1, 1)
		_ = l.admit(callers.Request{}, false)
		if err := l.admit(callers.Request{}, false); mvcc.CodeOf(err) != mvcc.RetryElsewhere {
			t.Errorf("the second read within a second returned %v", err)
		}
	})
}

func TestZooKeeperSessionsResumeAndCloseAboveTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, own, wrong := newLeader(t), []byte(strings.Repeat("o", 32)), []byte(strings.Repeat("w", 32))
		result, _ := l.Apply(t.Context(), mvcc.WriteOptions{}, &znode.Connect{PasswordHash: own, Timeout: 1000})
		ref, err := state.Payload[znode.SessionRef](result)
		if err != nil {
			t.Fatal(err)
		}
		l.SetLimits(Enforcing, -1, 1)
		for cmd, exempt := range map[any]bool{
			&znode.Connect{ID: ref.ID, PasswordHash: own}:    true,
			&znode.Close{Session: *ref, PasswordHash: own}:   true,
			&znode.Connect{PasswordHash: own}:                false,
			&znode.Connect{ID: ref.ID, PasswordHash: wrong}:  false,
			&znode.Close{Session: *ref, PasswordHash: wrong}: false,
		} {
			for range 10 {
				err = l.admitCommand(mvcc.WriteOptions{}, mvcc.Origin{}, cmd)
			}
			if (err == nil) != exempt {
				t.Errorf("%+v: got %v", cmd, err)
			}
		}
	})
}
