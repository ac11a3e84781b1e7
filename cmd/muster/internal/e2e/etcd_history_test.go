package e2e

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"
)

// etcdHistory records what etcd clients observed. Revisions give the serial order of the
// transactions, so the checker does not have to search for a valid order. All times are offsets on
// one monotonic clock.
type etcdHistory struct {
	log     []etcdEvent // every event, as one watcher received them
	txns    []etcdTxn
	batches []etcdBatch
	leases  map[string]time.Duration // until when each leased key was promised to exist
}

// etcdEvent is a version of a key. Each transaction writes its own value; a deletion has none.
type etcdEvent struct {
	revision   int64
	key, value string
}

// etcdTxn is a transaction that optionally writes, and then reads all keys.
type etcdTxn struct {
	guard  etcdEvent // if it has a key, the writes require that key's modification revision
	puts   []string
	value  string
	delete string
	readAt int64 // a past revision, or 0

	sent, returned time.Duration
	revision       int64 // 0 if the outcome is unknown
	wrote          bool
	read           []etcdEvent
}

// etcdBatch is a watch response, which must hold all events of a span of revisions.
type etcdBatch struct {
	from, through int64
	events        []etcdEvent
	received      time.Duration
}

// etcdRevision holds the events that created one revision of the store, and the keys that exist at
// that revision.
type etcdRevision struct {
	events []etcdEvent
	keys   map[string]etcdEvent
}

func (h *etcdHistory) check() error {
	revisions, err := h.replay()
	if err != nil {
		return err
	}
	txns, err := h.committed(revisions)
	if err != nil {
		return err
	}
	for _, x := range txns {
		if err := x.check(revisions); err != nil {
			return fmt.Errorf("%w: %+v", err, x)
		}
	}
	return cmp.Or(checkEtcdRealTime(txns), h.checkBatches(revisions))
}

// replay returns the store's states, indexed by revision.
func (h *etcdHistory) replay() ([]etcdRevision, error) {
	revisions := []etcdRevision{1: {keys: map[string]etcdEvent{}}}
	for _, e := range h.log {
		if last := int64(len(revisions) - 1); e.revision == last+1 {
			revisions = append(revisions, etcdRevision{keys: maps.Clone(revisions[last].keys)})
		} else if e.revision != last {
			return nil, fmt.Errorf("broken sequence: revision %d follows %d", e.revision, last)
		}
		r := &revisions[e.revision]
		r.events, r.keys[e.key] = append(r.events, e), e
		if e.value == "" {
			delete(r.keys, e.key)
		}
	}
	return revisions, nil
}

// neverReturned is the return time of a transaction that committed without its client's knowledge.
const neverReturned = time.Duration(math.MaxInt64)

// committed returns the transactions that took effect. It returns an error unless each revision was
// caused by exactly one transaction or by the expiry of a lease.
func (h *etcdHistory) committed(revisions []etcdRevision) ([]etcdTxn, error) {
	unclaimed := map[string]int64{}
	for _, r := range revisions[2:] {
		e := r.events[0]
		if _, leased := h.leases[e.key]; leased && e.value == "" && len(r.events) == 1 {
			continue
		}
		if earlier, ok := unclaimed[e.value]; ok {
			return nil, fmt.Errorf("repeated write: revisions %d and %d", earlier, e.revision)
		}
		unclaimed[e.value] = e.revision
	}
	var txns []etcdTxn
	for _, x := range h.txns {
		if revision, ok := unclaimed[x.value]; ok && x.revision == 0 {
			x.revision, x.wrote, x.returned = revision, true, neverReturned
		}
		if x.wrote {
			delete(unclaimed, x.value)
		}
		if x.revision != 0 {
			txns = append(txns, x)
		}
	}
	if len(unclaimed) > 0 {
		return nil, fmt.Errorf("writes without a cause: %v", unclaimed)
	}
	return txns, nil
}

// check compares the transaction with a serial execution at its revision.
func (x *etcdTxn) check(revisions []etcdRevision) error {
	if x.revision >= int64(len(revisions)) {
		return fmt.Errorf("lost revision %d", x.revision)
	}
	before := revisions[x.revision].keys
	if x.wrote {
		before = revisions[x.revision-1].keys
		var want []etcdEvent
		for _, key := range x.puts {
			want = append(want, etcdEvent{x.revision, key, x.value})
		}
		if _, ok := before[x.delete]; ok {
			want = append(want, etcdEvent{x.revision, x.delete, ""})
		}
		if got := revisions[x.revision].events; !slices.Equal(got, want) {
			return fmt.Errorf("wrong write %v", got)
		}
	}
	if guarded := before[x.guard.key]; len(x.puts) > 0 && x.wrote != (guarded.revision == x.guard.revision) {
		return fmt.Errorf("wrong branch for %v", guarded)
	}
	want := slices.SortedFunc(maps.Values(revisions[cmp.Or(x.readAt, x.revision)].keys), func(a, b etcdEvent) int { return cmp.Compare(a.key, b.key) })
	if x.returned != neverReturned && !slices.Equal(x.read, want) {
		return fmt.Errorf("wrong read, want %v", want)
	}
	return nil
}

// checkEtcdRealTime checks that the serial order respects real time: if transaction A returned
// before B was sent, A must not be ordered after B.
func checkEtcdRealTime(txns []etcdTxn) error {
	position := func(x etcdTxn) int64 { // a revision's write precedes its reads
		if x.wrote {
			return 2 * x.revision
		}
		return 2*x.revision + 1
	}
	slices.SortFunc(txns, func(a, b etcdTxn) int {
		return cmp.Or(cmp.Compare(position(a), position(b)), cmp.Compare(a.sent, b.sent))
	})
	var latest etcdTxn
	for _, x := range txns {
		if x.returned < latest.sent {
			return fmt.Errorf("stale result: %+v was sent after %+v", latest, x)
		}
		if x.sent > latest.sent {
			latest = x
		}
	}
	return nil
}

func (h *etcdHistory) checkBatches(revisions []etcdRevision) error {
	for _, b := range h.batches {
		var want []etcdEvent
		for r := b.from; r <= b.through; r++ {
			if r >= int64(len(revisions)) {
				return fmt.Errorf("lost revision %d: %+v", r, b)
			}
			want = append(want, revisions[r].events...)
		}
		if b.through < b.from-1 || !slices.Equal(b.events, want) {
			return fmt.Errorf("wrong watch response %+v, want %v", b, want)
		}
		for _, e := range b.events {
			if early := h.leases[e.key] - b.received; e.value == "" && early > 0 {
				return fmt.Errorf("early expiry: %s was deleted %v too soon", e.key, early)
			}
		}
	}
	return nil
}
