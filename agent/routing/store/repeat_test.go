package store

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/routing/forward"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/attempt"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

const testHold = 7 * time.Second

var (
	errUnknown  = &mvcc.Error{Code: mvcc.Timeout, Text: "the change may still take effect"}
	errNoLeader = &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader"}
	errDenied   = &mvcc.Error{Code: mvcc.Denied, Text: "Permission denied"}
)

// outcome is the response of a backend to one attempt.
type outcome struct {
	result state.Result
	err    error
}

// scripted is a backend that returns its outcomes in order, and then repeats the last one.
type scripted struct {
	forward.Reader
	outcomes []outcome
	attempts []attempt.Attempt
}

func (b *scripted) Apply(_ context.Context, o mvcc.WriteOptions, _ any) (state.Result, error) {
	next := b.outcomes[min(len(b.attempts), len(b.outcomes)-1)]
	b.attempts = append(b.attempts, o.Attempt)
	return next.result, next.err
}

// write sends one command to the backend through a Store.
func (b *scripted) write(ctx context.Context) (state.Result, error) {
	s := &Store{backend: b, config: Config{Forward: &forward.Store{Hold: testHold}}}
	return s.Apply(ctx, mvcc.WriteOptions{}, &kv.Set{Key: "k"})
}

// If the repetition of a write fails, the outcome must remain unknown. A client that was told
// "nothing was changed" could send the write again, and so execute it twice.
func TestFailedRepetitionKeepsTheOutcomeUnknown(t *testing.T) {
	for name, repetition := range map[string]outcome{
		"no leader":       {err: errNoLeader},
		"denied":          {err: errDenied},
		"expired":         {err: mvcc.ErrExpired},
		"rate limit":      {err: &mvcc.Error{Code: mvcc.RetryLater, Text: "rate limit exceeded"}},
		"shutdown":        {err: &mvcc.Error{Code: mvcc.ShuttingDown, Text: "the agent is stopping"}},
		"earlier release": {err: &mvcc.Error{Code: mvcc.NotUpgraded, Text: "the server is too old"}},
		"without a code":  {err: errors.New("connection reset")},
		"forgotten":       {result: state.Result{Err: &mvcc.Error{Code: mvcc.Timeout, Text: "the record is incomplete"}}},
	} {
		synctest.Test(t, func(t *testing.T) {
			b, began := &scripted{outcomes: []outcome{{err: errUnknown}, repetition}}, time.Now()
			_, err := b.write(t.Context())
			if mvcc.CodeOf(err) != mvcc.Timeout || !strings.HasPrefix(err.Error(), errUnknown.Text) {
				t.Errorf("%s: got %v, want %v", name, err, errUnknown)
			}
			if took := time.Since(began); len(b.attempts) < 2 || took > testHold+repeatGrace {
				t.Errorf("%s: %d attempts took %v", name, len(b.attempts), took)
			}
		})
	}
}

func TestRepetitionReturnsTheResultOfTheWrite(t *testing.T) {
	for _, last := range []outcome{{result: state.Result{OK: true}}, {state.Result{Err: errDenied}, errDenied}} {
		synctest.Test(t, func(t *testing.T) {
			b := &scripted{outcomes: []outcome{{err: errUnknown}, {err: errNoLeader}, last}}
			result, err := b.write(t.Context())
			if result.OK != last.result.OK || !errors.Is(err, last.err) || len(b.attempts) != len(b.outcomes) {
				t.Errorf("got %+v and %v after %d attempts, want %+v", result, err, len(b.attempts), last)
			}
			for i, a := range b.attempts {
				if a.ID == (attempt.ID{}) || a.ID != b.attempts[0].ID || a.Repeat != (i > 0) {
					t.Errorf("attempt %d is %+v, and the first has the ID %x", i, a, b.attempts[0].ID)
				}
			}
		})
	}
}

func TestWritesThatAreNotRepeated(t *testing.T) {
	for name, b := range map[string]*scripted{
		"success": {outcomes: []outcome{{}}},
		"refusal": {outcomes: []outcome{{err: errNoLeader}}},
	} {
		synctest.Test(t, func(t *testing.T) {
			if _, err := b.write(t.Context()); !errors.Is(err, b.outcomes[0].err) || len(b.attempts) != 1 {
				t.Errorf("%s: got %v after %d attempts, want %v after one", name, err, len(b.attempts), b.outcomes[0].err)
			}
		})
	}
}

func TestRepetitionEndsWithItsClient(t *testing.T) {
	for _, timeout := range []time.Duration{0, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			b, began := &scripted{outcomes: []outcome{{err: errUnknown}, {err: errNoLeader}}}, time.Now()
			if _, err := b.write(ctx); !errors.Is(err, errUnknown) || time.Since(began) != timeout || timeout == 0 && len(b.attempts) > 1 {
				t.Errorf("with a timeout of %v: got %v after %v and %d attempts", timeout, err, time.Since(began), len(b.attempts))
			}
		})
	}
}
