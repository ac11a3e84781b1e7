package agenttest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"time"
)

const (
	// followWait is the wait time of the blocking queries that the load's watching clients send;
	// see [follower]. It is longer than any test, so a timeout cannot hide a missed wakeup.
	followWait = 10 * time.Minute
	// followPause is the longest pause between two writes to the key and the service that the
	// load's clients watch with blocking queries.
	followPause = 100 * time.Millisecond
)

// followed describes a key or service that followers watch: the HTTP paths that read and write it,
// and a function that builds the body of a write.
type followed struct {
	read, write string
	body        func(value string) string
}

// follower is a client that watches one key or service at one agent with blocking queries. Each
// query passes the index of the previous response. It has nothing to do with Raft followers.
type follower struct {
	load   *Load
	target Target
	what   followed

	mu    sync.Mutex
	index string
	last  string // body of the last response
	// seen holds the hashes of all responses so far. Every write stores a new value, so a response
	// that reappears is outdated.
	seen     map[uint64]bool
	changes  int
	restored bool // a snapshot restore was announced since the last response
}

// StartFollowers adds two clients to each agent, which watch a key and a service with blocking
// queries. It also adds a writer that keeps changing the key and the service through random agents.
func (l *Load) StartFollowers(seed uint64) {
	name := "followed-" + l.name
	all := []followed{
		{"/v1/kv/" + name, "/v1/kv/" + name, func(value string) string { return value }},
		{"/v1/health/service/" + name, "/v1/catalog/register", func(value string) string {
			return fmt.Sprintf(`{"Node":%q,"Address":"192.0.2.2","Service":{"Service":%[1]q,"Meta":{"value":%q}}}`, name, value)
		}},
	}
	for _, what := range all {
		// A fault can make all later writes fail. A blocking query for something that was never
		// written would then rightly not return, and [Load.Followed] would report a missed change.
		l.change(l.targets[0], what, "first")
		for _, t := range l.targets {
			f := &follower{load: l, target: t, what: what, index: "1", seen: map[uint64]bool{}}
			l.followers = append(l.followers, f)
			l.wg.Go(f.run)
		}
	}
	random := rand.New(rand.NewPCG(seed, 3))
	l.wg.Go(func() {
		for i := 0; l.ctx.Err() == nil; i++ {
			l.gate.enter()
			l.change(l.targets[random.IntN(len(l.targets))], all[i%len(all)], fmt.Sprint(i))
			l.gate.leave()
			sleep(l.ctx, time.Duration(random.Int64N(int64(followPause))))
		}
	})
}

// sleep waits for d, or until ctx is done.
func sleep(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
}

// change writes a value to the key or service that followers watch. A failed write needs no
// handling, because the test only checks that the followers see the writes that succeeded.
func (l *Load) change(t Target, what followed, value string) {
	ctx, cancel := context.WithTimeout(l.ctx, requestTimeout)
	defer cancel()
	_, _, _ = l.request(ctx, t, http.MethodPut, what.write, strings.NewReader(what.body(value)), nil)
}

// run repeats the blocking query until the load is stopped.
func (f *follower) run() {
	for f.load.ctx.Err() == nil {
		f.mu.Lock()
		index := f.index
		f.mu.Unlock()
		var body json.RawMessage
		_, header, err := f.load.request(f.load.ctx, f.target, http.MethodGet, fmt.Sprintf("%s?index=%s&wait=%s", f.what.read, index, followWait), nil, &body)
		if err != nil {
			sleep(f.load.ctx, refusedPause)
			continue
		}
		f.checkResponse(header.Get("X-Consul-Index"), string(body))
	}
}

// seed is the seed for hashing the responses that followers receive.
var seed = maphash.MakeSeed()

// checkResponse compares the response to a blocking query with the earlier responses, and records a
// violation if the index or the body is impossible.
func (f *follower) checkResponse(index, body string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	hash := maphash.String(seed, body)
	var wrong string
	if f.restored {
		clear(f.seen)
	}
	switch {
	case len(index) < len(f.index) || (len(index) == len(f.index) && index < f.index):
		wrong = "the index of a blocking query decreased"
	case f.restored: // a restore wakes all queries, and may bring back old results
	case body == f.last && body == "[]": // services without instances share an index, which any service's removal raises
	case index != f.index && body == f.last:
		wrong = "a blocking query returned a change twice"
	case body != f.last && f.seen[hash]:
		wrong = "a blocking query returned an outdated result"
	case body != f.last && index == f.index:
		wrong = "a blocking query returned a change without a new index"
	}
	if wrong != "" {
		f.load.mu.Lock()
		f.load.violations.add(wrong, "%s at %s: after index %s with\n%s\ncomes index %s with\n%s", f.what.read, f.target.Name, f.index, f.last, index, body)
		f.load.mu.Unlock()
	}
	if body != f.last {
		f.changes++
	}
	f.restored = false
	f.seen[hash] = true
	f.index, f.last = index, body
}

// Restored tells the load that the test is about to restore a snapshot. The next response to each
// of the load's blocking queries may then repeat an earlier result without counting as a violation.
func (l *Load) Restored() {
	for _, f := range l.followers {
		f.mu.Lock()
		f.restored = true
		f.mu.Unlock()
	}
}

// Followed waits until every follower's blocking query has returned the current data, and returns
// an error if one does not. The data must not change meanwhile, so call [Load.Pause] first.
func (l *Load) Followed(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*readyTimeout)
	defer cancel()
	for _, f := range l.followers {
		if err := retryUntilSuccess(ctx, func() error { return f.upToDate(ctx) }); err != nil {
			return fmt.Errorf("the blocking query for %s at %s missed a change: %w", f.what.read, f.target.Name, err)
		}
	}
	return nil
}

func (f *follower) upToDate(ctx context.Context) error {
	var body json.RawMessage
	if _, _, err := f.load.request(ctx, f.target, http.MethodGet, f.what.read+"?consistent", nil, &body); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.last != string(body) {
		return fmt.Errorf("the current result is\n%s\nbut it returned\n%s", body, f.last)
	}
	if f.changes == 0 {
		return errors.New("it never returned")
	}
	return nil
}

// Told returns the total number of changes that the clients of [Load.StartFollowers] have received
// through their blocking queries.
func (l *Load) Told() int {
	sum := 0
	for _, f := range l.followers {
		f.mu.Lock()
		sum += f.changes
		f.mu.Unlock()
	}
	return sum
}
