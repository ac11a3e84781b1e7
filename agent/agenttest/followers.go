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
	// followWait is how long a follower waits for a change. It is longer than a test, so that
	// nothing but the change can wake it.
	followWait = 10 * time.Minute
	// followPause is the longest pause between two changes.
	followPause = 100 * time.Millisecond
)

// followed is what some followers wait for.
type followed struct {
	read, write string
	body        func(value string) string
}

// follower waits for changes of one thing at one agent, as clients do: each time for more than
// the index that it was told last.
type follower struct {
	load   *Load
	target Target
	what   followed

	mu    sync.Mutex
	index string
	last  string // what it was told last
	// seen has the hash of all that it was told. Each change makes something that never was.
	seen     map[uint64]bool
	changes  int
	restored bool // since it was told last
}

// StartFollowers adds clients that wait for changes, of a key and of a service at each agent,
// and one that makes these changes through all agents.
func (l *Load) StartFollowers(seed uint64) {
	name := "followed-" + l.name
	all := []followed{
		{"/v1/kv/" + name, "/v1/kv/" + name, func(value string) string { return value }},
		{"/v1/health/service/" + name, "/v1/catalog/register", func(value string) string {
			return fmt.Sprintf(`{"Node":%q,"Address":"192.0.2.2","Service":{"Service":%[1]q,"Meta":{"value":%q}}}`, name, value)
		}},
	}
	for _, what := range all {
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
			ctx, cancel := context.WithTimeout(l.ctx, requestTimeout)
			what := all[i%len(all)]
			// Whether it was done is seen by the followers.
			_, _, _ = l.request(ctx, l.targets[random.IntN(len(l.targets))], http.MethodPut, what.write, strings.NewReader(what.body(fmt.Sprint(i))), nil)
			cancel()
			l.gate.leave()
			sleep(l.ctx, time.Duration(random.Int64N(int64(followPause))))
		}
	})
}

// sleep waits, or less if ctx ends.
func sleep(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
}

// run follows until the load is stopped.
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

// seed is that of the hashes of what followers were told.
var seed = maphash.MakeSeed()

// checkResponse looks at an answer.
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
	case f.restored: // all who wait are told what there is, which may have been there before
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

// Restored says that another state is about to take the place of this one: what was there
// before may come again, once.
func (l *Load) Restored() {
	for _, f := range l.followers {
		f.mu.Lock()
		f.restored = true
		f.mu.Unlock()
	}
}

// Followed returns an error unless all who wait come to know, without asking anew, what there
// is. Nobody may change it meanwhile, see [Load.Pause].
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

// Told is how many changes those who wait were told, all together.
func (l *Load) Told() int {
	sum := 0
	for _, f := range l.followers {
		f.mu.Lock()
		sum += f.changes
		f.mu.Unlock()
	}
	return sum
}
