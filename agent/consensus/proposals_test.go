package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/internal/attempt"
)

// A new command waits for an overdue one, even if the overdue command's goroutine is paused between
// its admission and its call to Raft.
func TestCommandDoesNotOvertakeAnOverdueOne(t *testing.T) {
	for name, makeOverdue := range map[string]func(*proposals, *proposal){
		"expired":   func(*proposals, *proposal) { time.Sleep(time.Second) },
		"abandoned": (*proposals).abandon,
	} {
		synctest.Test(t, func(t *testing.T) {
			var q proposals
			lasting := func(d time.Duration) *proposal {
				return newProposal(t.Context(), attempt.Attempt{Expiry: attempt.Now().Add(d)})
			}
			paused, late := lasting(time.Second), lasting(time.Second)
			if !q.admit(paused) || !q.admit(lasting(time.Minute)) {
				t.Fatal("a command was refused before its expiry")
			}
			makeOverdue(&q, paused)
			admitted := make(chan bool, 1)
			go func() { admitted <- q.admit(lasting(time.Second)) }()
			if time.Sleep(2 * time.Second); len(admitted) > 0 {
				t.Errorf("a command overtook an %s one", name)
			}
			if close(paused.queued); !<-admitted {
				t.Error("the later command expired while it waited")
			}
			if makeOverdue(&q, late); q.admit(late) {
				t.Errorf("an %s command was admitted", name)
			}
		})
	}
}
