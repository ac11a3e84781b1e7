package simulator

import (
	"bytes"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/state"
)

// written is a write of a unique value, with any outcome.
type written struct {
	store store
	// key is empty if it is not known in advance. Every entry with the value then counts as an effect.
	key, value string
	// refused is set if the response promised that the write had no effect.
	refused bool

	// The remaining fields are set only for plain writes. For an acknowledged write, position
	// identifies the resulting state in the reference.
	began, ended time.Time
	err          error
	position     int
	// abandoned is set if the client gave up while no fault could extend [abandonGrace].
	abandoned bool
}

// writes holds all writes of a history, keyed by their unique values.
type writes struct {
	mu      sync.Mutex
	byValue map[string]written
}

func (w *writes) add(one written) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.byValue[one.value[:strings.IndexByte(one.value, '.')+1]] = one
}

func (w *writes) markAbandoned(value string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	one := w.byValue[value]
	one.abandoned = true
	w.byValue[value] = one
}

// acknowledgedBefore returns the position of a state with all writes that were acknowledged before a time.
func (w *writes) acknowledgedBefore(t time.Time) (position int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, one := range w.byValue {
		if one.ended.Before(t) {
			position = max(position, one.position)
		}
	}
	return position
}

// refused reports whether an HTTP error promises that a write had no effect.
func refused(err error) bool {
	e, ok := errors.AsType[*statusError](err)
	return ok && (slices.Contains([]int{http.StatusForbidden, http.StatusTooManyRequests, http.StatusRequestEntityTooLarge}, e.code) ||
		strings.HasPrefix(e.text, "No cluster leader") || strings.Contains(e.text, "out of memory for data"))
}

const overwrittenInEntry = "a write was overwritten within its log entry"

// countEffects returns how often one log entry has set a key to a value. etcd and ZooKeeper writes can share an
// entry, so the state after it need not have the value.
func countEffects(s store, before, after step, key, value string) (n int) {
	switch _, isEtcd := s.(etcdStore); {
	case after.restores != before.restores:
	case isEtcd:
		for v := range after.Etcd.Changes(before.Etcd.Revision() + 1) {
			if v.Key == key && string(v.Value) == value {
				n++
			}
		}
	case s.lookUp(after.View, key) == value && s.lookUp(before.View, key) != value:
		n = 1
	case s.lookUp(after.View, key) != s.lookUp(before.View, key):
		for _, op := range after.znodeOps {
			if op.Path == key && string(op.Data) == value {
				n++
			}
		}
	}
	return n
}

func TestWritesToOneKeyShareAnEntry(t *testing.T) {
	for name, dial := range map[string]func(*history) store{
		"etcd":      func(h *history) store { return h.dialEtcd()[0] },
		"ZooKeeper": func(h *history) store { return h.dialZooKeeper(h.client) },
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, func(h *history, _ *server, _ []*server) {
				var writers sync.WaitGroup
				for range 16 {
					s := dial(h)
					writers.Go(func() {
						for range 5 {
							h.write(h.ctx, s, "/register", unique())
						}
					})
				}
				writers.Wait()
				if h.checkWrites(); !strings.Contains(h.trace.String(), overwrittenInEntry) {
					h.fail("no writes shared an entry")
				}
			})
		})
	}
}

// checkWrites verifies that no write took effect twice, and that no refused write took effect. It
// scans the whole log, so it also finds an attempt that was committed after the client had received
// its response.
func (h *history) checkWrites() {
	h.reference.mu.Lock()
	defer h.reference.mu.Unlock()
	effects := map[string]uint64{}
	for i, e := range h.reference.entries {
		if _, cmd, _ := state.Decode(e.Data); isUpload(cmd) {
			continue
		}
		for rest := e.Data; ; {
			_, rest, _ = bytes.Cut(rest, []byte(uniquePrefix))
			digits, _, found := bytes.Cut(rest, []byte("."))
			if !found {
				break
			}
			value := uniquePrefix + string(digits) + "."
			w, ok := h.writes.byValue[value]
			if !ok || effects[value] == e.Index {
				continue
			}
			before, after := h.reference.steps[i], h.reference.steps[i+1]
			if w.key != "" && !strings.HasPrefix(w.store.lookUp(after.View, w.key), value) && countEffects(w.store, before, after, w.key, w.value) == 0 {
				continue
			}
			if w.refused {
				h.fail("the refused write of %s to %s took effect in entry %d", value, w.key, e.Index)
			} else if effects[value] != 0 {
				h.fail("the write of %s to %s took effect in the entries %d and %d", value, w.key, effects[value], e.Index)
			}
			effects[value] = e.Index
		}
	}
	h.checkOrder(effects)
}

func isUpload(cmd any) bool {
	_, ok := cmd.(*state.RestorePart)
	return ok
}
