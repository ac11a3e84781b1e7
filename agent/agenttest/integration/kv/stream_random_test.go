package kv_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/testenv"
)

var streamChanges = flag.Int("streams", 0, "how many random changes TestStreamsLoseNothing makes while servers fail; 0 is a few")

const (
	// fewStreamChanges is the number of changes that the test makes without the flag -streams.
	fewStreamChanges = 100
	// streamWriters is the number of clients that make changes concurrently.
	streamWriters = 32
	// lookAgain is the pause before a failed request is repeated.
	lookAgain = 50 * time.Millisecond
	// streamLife is the average time for which a client keeps a change stream open before the test
	// cuts it.
	streamLife = 300 * time.Millisecond
)

// followedBy lists each follower's watches, its query parameters, and the ACL rules of its token. A
// follower without rules may read everything.
var followedBy = []struct{ watches, parameters, rules string }{
	{"health=web&health=nobody&key=p/0/1&prefix=p/&services&nodes", "", ""},
	{"health=db&health=web&prefix=", "passing", ""},
	{"health=web&health=db", "filter=Service.Port==1", ""},
	{"services", "filter=ServicePort==1", ""},
	{"nodes&services&health=web&prefix=p/", "", `key_prefix "p/0" { policy = "read" } service "web" { policy = "read" } node_prefix "m" { policy = "read" } node "m1" { policy = "deny" }`},
	{"key=p/0/1&prefix=p/0/", "stale", `key_prefix "p/0/" { policy = "read" }`},
}

// subject is one watch, together with the parameters and token with which it is requested.
type subject struct{ watch, parameters, token string }

// path returns the ordinary request for a subject.
func (s subject) path() string {
	kind, name, _ := strings.Cut(s.watch, "=")
	path := map[string]string{"health": "/v1/health/service/" + name + "?", "key": "/v1/kv/" + name + "?", "prefix": "/v1/kv/" + name + "?recurse&",
		"services": "/v1/catalog/services?", "nodes": "/v1/catalog/nodes?"}[kind]
	return path + s.parameters
}

// edition is one version of a subject's result: its rows by name, valid from index on.
type edition struct {
	index uint64
	rows  map[string]string
	anew  bool // the stream sent it as a full state, not as a change
}

// follower is a client that builds its view of the data from change streams alone. When a stream is
// cut, the follower resumes it at a random agent.
type follower struct {
	query, parameters, token string
	sleeps                   chan struct{} // full while the client has a stream or is paused; nil if it never pauses

	mu     sync.Mutex
	p      integration.StreamState
	told   map[string][]edition // the versions received since the last comparison, by watch
	seen   map[string]bool      // IDs of events since the last reset
	last   integration.Event
	resets map[string]int // counts the resets by reason, with numbers removed
	wrong  error
}

// run opens and reads streams until ctx is done.
func (f *follower) run(ctx context.Context, agents []*agenttest.Agent, r *rand.Rand) {
	for ctx.Err() == nil {
		if f.sleeps != nil {
			f.sleeps <- struct{}{}
		}
		life, cut := context.WithTimeout(ctx, time.Duration(r.ExpFloat64()*float64(streamLife)))
		s, err := integration.OpenStream(life, agents[r.IntN(len(agents))], f.query+"&"+f.parameters, f.last.ID, f.token)
		if err == nil {
			for e, ok := s.Next(); ok; e, ok = s.Next() {
				f.take(e)
			}
			_ = s.Body.Close()
		} else if strings.HasPrefix(err.Error(), "400") { // other errors are temporary
			f.mu.Lock()
			f.wrong = errors.Join(f.wrong, fmt.Errorf("after %+v, a stream was refused: %w", f.last, err))
			f.mu.Unlock()
		}
		<-life.Done() // avoids a tight loop against an agent that is down
		cut()
		if f.sleeps != nil {
			<-f.sleeps
		}
	}
}

// take applies an event to the follower's view, and records an error if the event violates the
// rules in the manual.
func (f *follower) take(e integration.Event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	err := func() error {
		watch, known := e.Data.Watch, f.p[e.Data.Watch] != nil
		switch {
		case f.seen[e.ID]:
			return errors.New("it was told before")
		case e.Name == "reset":
			clear(f.seen)
			f.resets[strings.Map(withoutDigits, e.Data.Reason)]++
		case e.Name != "state" && e.Name != "change":
			return errors.New("there is no such event")
		case e.Data.Index < f.last.Data.Index:
			return errors.New("its index is below that of the one before")
		case known == (e.Name == "state"):
			return fmt.Errorf("a state of %q was told before: %v", watch, known)
		}
		return nil
	}()
	if err != nil && f.wrong == nil {
		f.wrong = fmt.Errorf("after %+v comes %+v: %w", f.last, e, err)
	}
	f.seen[e.ID] = true
	f.last = e
	f.p.Apply(e)
	if e.Name != "reset" {
		f.told[e.Data.Watch] = append(f.told[e.Data.Watch], edition{e.Data.Index, f.p[e.Data.Watch], e.Name == "state"})
	}
}

func withoutDigits(r rune) rune {
	if r >= '0' && r <= '9' {
		return -1
	}
	return r
}

// compare returns an error unless the follower received exactly the versions of a watch that are
// listed in there, up to the index last. The follower may know the first version from an earlier
// event, or from a later full state. compare discards the events that it has compared.
func (f *follower) compare(watch string, there []edition, last uint64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.wrong != nil {
		return fmt.Errorf("%w %w", errDiffers, f.wrong)
	}
	told := f.told[watch]
	for len(told) > 1 && (told[1].index <= there[0].index || told[1].anew && told[0].index <= there[0].index) {
		told = told[1:]
	}
	at, compared := -1, 0 // the stream's current version, and how many were compared
	for i, v := range told {
		if v.index > last {
			break
		}
		switch {
		case v.index <= there[0].index:
			at = 0
		case v.anew:
			for at+1 < len(there) && there[at+1].index <= v.index {
				at++
			}
		case at < 0 || at+1 == len(there) || there[at+1].index > v.index:
			return fmt.Errorf("%w it tells a change at %d, and there was none: %v", errDiffers, v.index, v.rows)
		case there[at+1].index < v.index:
			return fmt.Errorf("%w it tells the change at %d, and not the one at %d before it: %v", errDiffers, v.index, there[at+1].index, there[at+1].rows)
		default:
			at++
		}
		if !maps.Equal(v.rows, there[at].rows) {
			err := fmt.Errorf("it tells this at %d:\n%v\nand at %d there was\n%v", v.index, v.rows, there[at].index, there[at].rows)
			if i > 0 || len(told) > 1 {
				err = fmt.Errorf("%w %w", errDiffers, err)
			}
			return err
		}
		compared = i
	}
	if at+1 < len(there) {
		return fmt.Errorf("%d changes have not come, the first of them at %d: %v", len(there)-at-1, there[at+1].index, there[at+1].rows)
	}
	f.told[watch] = told[compared:]
	return nil
}

// errDiffers marks a mismatch that is final, because no further event can resolve it.
var errDiffers = errors.New("the stream differs:")

// proof is a cluster whose data changes at random, together with the followers that stream those
// changes.
type proof struct {
	*agenttest.Cluster
	t         *testing.T
	random    *rand.Rand
	seed      uint64 // seed of the next random generator
	client    *http.Client
	followers []*follower
	marks     int
}

// ask sends a request with a token, over a reused connection.
func (x *proof) ask(a *agenttest.Agent, method, path, token, body string) (string, error) {
	r, err := http.NewRequestWithContext(x.t.Context(), method, a.URL(path), strings.NewReader(body))
	if err != nil {
		return "", err
	}
	r.Header.Set("X-Consul-Token", token)
	response, err := x.client.Do(r)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK && (response.StatusCode != http.StatusNotFound || len(text) > 0) {
		err = fmt.Errorf("%s %s at %s: %s %s", method, path, a.Name, response.Status, text)
	}
	return string(text), err
}

// must repeats a request until it succeeds, because a server may temporarily have no leader.
func (x *proof) must(method, path, body string) (text string) {
	x.t.Helper()
	x.Eventually(method+" "+path, func() (err error) {
		text, err = x.ask(x.any(), method, path, integration.ManagementToken, body)
		return err
	})
	return text
}

// chance returns a new random generator with its own seed, for one goroutine.
func (x *proof) chance() *rand.Rand {
	x.seed++
	return rand.New(rand.NewPCG(x.seed, 0))
}

// any returns a random agent.
func (x *proof) any() *agenttest.Agent { return x.Agents()[x.random.IntN(len(x.Agents()))] }

// mark writes a key, and returns the Raft index of that write.
func (x *proof) mark() uint64 {
	x.t.Helper()
	x.marks++
	x.must(http.MethodPut, "/v1/kv/mark", fmt.Sprint(x.marks))
	var entries []struct{ ModifyIndex uint64 }
	if err := json.Unmarshal([]byte(x.must(http.MethodGet, "/v1/kv/mark", "")), &entries); err != nil {
		x.t.Fatal(err)
	}
	return entries[0].ModifyIndex
}

// awaitFollowers returns a new index once every follower has reached it. From then on, each
// follower must receive every change. Before that, a follower may be between two streams, and may
// begin the next stream with a later state.
func (x *proof) awaitFollowers() uint64 {
	x.t.Helper()
	index := x.mark()
	// Write a key and an instance. Every client watches at least one of them, so each gets an
	// event.
	x.must(http.MethodPut, "/v1/kv/p/0/1", fmt.Sprint(index))
	x.must(http.MethodPut, "/v1/catalog/register", fmt.Sprintf(`{"Node":"m0","Address":"10.0.0.1","Service":{"ID":"i0","Service":"web","Port":1,"Tags":["t%d"]}}`, index))
	for n, f := range x.followers {
		x.Eventually(fmt.Sprintf("follower %d has reached index %d", n, index), func() error {
			f.mu.Lock()
			defer f.mu.Unlock()
			return integration.Check(f.last.Name != "reset" && f.last.Data.Index >= index, "its last event is %+v", f.last)
		})
	}
	return index
}

// randomChange returns a random write request. The data that it changes may or may not be watched
// by a stream.
func randomChange(r *rand.Rand) (method, path, body string) {
	node, id, key := r.IntN(3), r.IntN(3), r.IntN(5)
	status := []string{"passing", "warning", "critical"}[r.IntN(3)]
	switch r.IntN(11) {
	case 0, 1:
		return http.MethodPut, "/v1/catalog/register", fmt.Sprintf(`{"Node":"m%d","Address":"10.0.0.%d","Service":{"ID":"i%d","Service":%q,"Port":%d,"Tags":["t%d"]}}`,
			node, r.IntN(2), id, []string{"web", "Web", "db"}[r.IntN(3)], r.IntN(2), r.IntN(3))
	case 2:
		return http.MethodPut, "/v1/catalog/register", fmt.Sprintf(`{"Node":"m%d","Address":"10.0.0.1","Check":{"CheckID":"node","Status":%q}}`, node, status)
	case 3, 4:
		return http.MethodPut, "/v1/catalog/register", fmt.Sprintf(`{"Node":"m%d","Address":"10.0.0.1","Service":{"ID":"i%d","Service":"web"},"Check":{"CheckID":"c%d","ServiceID":"i%d","Status":%q}}`,
			node, id, id, id, status)
	case 5:
		return http.MethodPut, "/v1/catalog/deregister", fmt.Sprintf(`{"Node":"m%d","ServiceID":"i%d"}`, node, id)
	case 6:
		if r.IntN(3) == 0 {
			return http.MethodPut, "/v1/catalog/deregister", fmt.Sprintf(`{"Node":"m%d"}`, node)
		}
		return http.MethodDelete, fmt.Sprintf("/v1/kv/p/%d?recurse", r.IntN(2)), ""
	case 7:
		return http.MethodPut, "/v1/txn", fmt.Sprintf(`[{"KV":{"Verb":"set","Key":"p/x%d","Value":"eA=="}},{"KV":{"Verb":"set","Key":"p/0/1","Value":"eQ=="}},{"KV":{"Verb":"delete","Key":"p/y"}}]`, key)
	case 8:
		return http.MethodPut, fmt.Sprintf("/v1/kv/p/%d/%d?ttl=1s", r.IntN(2), key), fmt.Sprint(r.IntN(3))
	}
	return http.MethodPut, fmt.Sprintf("/v1/kv/p/%d/%d", r.IntN(2), key), fmt.Sprint(r.IntN(3))
}

// change makes count random changes while it runs meanwhile. Failed changes are not counted.
func (x *proof) change(count int, meanwhile func()) {
	x.t.Helper()
	var left atomic.Int64
	left.Store(int64(count))
	var group sync.WaitGroup
	deadline := time.Now().Add(time.Minute)
	defer group.Wait()
	for range streamWriters {
		r := x.chance()
		group.Go(func() {
			for left.Load() > 0 && !x.t.Failed() {
				method, path, body := randomChange(r)
				a := x.Agents()[r.IntN(len(x.Agents()))]
				_, err := x.ask(a, method, path, integration.ManagementToken, body)
				if err == nil {
					left.Add(-1)
				} else if time.Now().After(deadline) {
					x.t.Errorf("%d changes could not be made: %v", left.Load(), err)
					return
				}
			}
		})
	}
	meanwhile()
}

// editions returns all versions of a subject from index first to index last, using point-in-time
// reads.
func (x *proof) editions(a *agenttest.Agent, s subject, first, last uint64) ([]edition, error) {
	var all []edition
	before := ""
	deadline := time.Now().Add(time.Minute)
	for index := first; index <= last; index++ {
		path := strings.Replace(s.path(), "stale", "", 1)
		text, err := x.ask(a, http.MethodGet, fmt.Sprintf("%s&at=%d", path, index), s.token, "")
		if err != nil && time.Now().Before(deadline) {
			time.Sleep(lookAgain) // the leader may have changed
			index--
			continue
		}
		if err != nil {
			return nil, err
		}
		if index > first && text == before {
			continue
		}
		before = text
		var value any
		if text != "" {
			if err := json.Unmarshal([]byte(text), &value); err != nil {
				return nil, err
			}
		}
		if rows := integration.RowsByName(s.watch, value); index == first || !maps.Equal(rows, all[len(all)-1].rows) {
			all = append(all, edition{index: index, rows: rows})
		}
	}
	return all, nil
}

// compare fails the test unless the followers' events match point-in-time reads at every index
// since first. With -streams, it checks a random half of the subjects.
func (x *proof) compare(first uint64) {
	x.t.Helper()
	last := x.mark()
	var subjects []subject
	for _, f := range x.followers {
		for watch := range strings.SplitSeq(f.query, "&") {
			if s := (subject{watch, f.parameters, f.token}); !slices.Contains(subjects, s) {
				subjects = append(subjects, s)
			}
		}
	}
	if *streamChanges > 0 {
		x.random.Shuffle(len(subjects), func(i, j int) { subjects[i], subjects[j] = subjects[j], subjects[i] })
		subjects = subjects[:len(subjects)/2]
	}
	leader, there := x.Leader(), make([][]edition, len(subjects)) // the leader can read without asking another server
	var group sync.WaitGroup
	for i, s := range subjects {
		group.Go(func() {
			var err error
			if there[i], err = x.editions(leader, s, first, last); err != nil {
				x.t.Errorf("%+v: %v", s, err)
			}
		})
	}
	group.Wait()
	if x.t.Failed() {
		x.t.FailNow()
	}
	changes := 0
	for i, s := range subjects {
		changes += len(there[i]) - 1
		for n, f := range x.followers {
			if f.parameters != s.parameters || f.token != s.token || !slices.Contains(strings.Split(f.query, "&"), s.watch) {
				continue
			}
			x.Eventually("all changes are told", func() error {
				err := f.compare(s.watch, there[i], last)
				if errors.Is(err, errDiffers) {
					x.t.Fatalf("follower %d, %+v: %v", n, s, err)
				}
				return err
			})
		}
	}
	x.t.Logf("from index %d to %d, %d things changed %d times", first, last, len(subjects), changes)
}

// plain returns an error unless every follower's view equals the responses to ordinary requests.
func (x *proof) plain() error {
	for i, f := range x.followers {
		for watch := range strings.SplitSeq(f.query, "&") {
			s := subject{watch, f.parameters, f.token}
			text, err := x.ask(x.any(), http.MethodGet, s.path(), f.token, "")
			if err != nil {
				return err
			}
			var value any
			if text != "" {
				if err := json.Unmarshal([]byte(text), &value); err != nil {
					return err
				}
			}
			f.mu.Lock()
			rows := f.p[watch]
			f.mu.Unlock()
			if want := integration.RowsByName(watch, value); !maps.Equal(rows, want) {
				return fmt.Errorf("follower %d, %+v: the streams say\n%v\nand the ordinary endpoint\n%v", i, s, rows, want)
			}
		}
	}
	return nil
}

// TestStreamsLoseNothing makes random changes and restores a snapshot while followers rebuild the
// data from change streams. Each stream is cut at a random moment, and resumed at another agent.
// Every follower must receive each version that point-in-time reads show, once and in order. With
// -streams, the test also restarts servers, changes leaders and overflows the servers' history.
func TestStreamsLoseNothing(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, testStreamsLoseNothing)
}

func testStreamsLoseNothing(t *testing.T) {
	seed := integration.Seed(t)
	options := append(integration.DefaultDeny(), agenttest.HCL(`raft_snapshot_threshold = 1000, raft_snapshot_interval = "1s", raft_trailing_logs = 1000
		limits { http_max_conns_per_client = 1000 }`))
	x := &proof{Cluster: agenttest.StartCluster(t, 3, 1, options...), t: t, seed: seed}
	x.client = &http.Client{Transport: &http.Transport{DialContext: x.Clients[0].Dial, MaxIdleConnsPerHost: 2 * streamWriters, DisableCompression: true}}
	defer x.client.CloseIdleConnections()
	x.random = x.chance()
	steps, count, each := []step{{name: "an archive is restored", do: x.restore, forgets: true}}, fewStreamChanges, 1
	if *streamChanges > 0 {
		steps, count, each = x.troubles(steps), *streamChanges, 2
		defer debug.SetGCPercent(debug.SetGCPercent(400)) // collect less often, because the servers' histories are large
	}
	ctx, end := context.WithCancel(t.Context())
	var group sync.WaitGroup
	defer group.Wait()
	defer end()
	for i, by := range followedBy {
		token := integration.ManagementToken
		if by.rules != "" {
			token = integration.Grant(t, x.Leader(), i, by.rules)
		}
		for n := range each {
			f := &follower{query: by.watches, parameters: by.parameters, token: token, p: integration.StreamState{}, told: map[string][]edition{}, seen: map[string]bool{}, resets: map[string]int{}}
			if n == 1 {
				f.sleeps = make(chan struct{}, 1)
			}
			x.followers = append(x.followers, f)
			r := x.chance()
			group.Go(func() { f.run(ctx, x.Agents(), r) })
		}
	}
	for _, s := range steps {
		first := x.awaitFollowers()
		x.change(count/len(steps), s.do)
		if s.forgets {
			first = x.awaitFollowers()
			x.change(count/len(steps), func() {})
		}
		t.Logf("%s", s.name)
		x.compare(first)
	}
	x.Eventually("all pictures are what ordinary requests answer", x.plain)
	resets := map[string]int{}
	for _, f := range x.followers {
		for reason, n := range f.resets {
			resets[reason] += n
		}
	}
	t.Logf("resets: %v", resets)
}

// step is a disturbance that runs while the test makes changes.
type step struct {
	name    string
	do      func()
	forgets bool // earlier versions cannot be read afterwards
}

// restore saves a snapshot, makes some changes, and restores the snapshot.
func (x *proof) restore() {
	archive := x.must(http.MethodGet, "/v1/snapshot", "")
	x.change(streamWriters, func() {})
	x.must(http.MethodPut, "/v1/snapshot", archive)
}

// troubles adds disruptive steps, such as restarts, to the given steps, and returns all of them in
// random order.
func (x *proof) troubles(steps []step) []step {
	restart := func(a *agenttest.Agent) {
		if err := a.Stop(); err != nil {
			x.t.Errorf("%s did not stop in order: %v", a.Name, err)
		}
		a.JoinVia(integration.Without(x.Agents(), a)...)
		a.Rerun()
		x.Eventually(a.Name+" answers", func() error {
			_, err := x.ask(a, http.MethodGet, "/v1/kv/mark", integration.ManagementToken, "")
			return err
		})
	}
	steps = append(steps, []step{
		{"all is well", func() {}, false},
		{"the leader stops", func() { restart(x.Leader()) }, false},
		{"a follower stops", func() { restart(x.Followers()[0]) }, false},
		{"the client agent stops", func() { restart(x.Clients[0]) }, false},
		{"another server leads", func() { x.must(http.MethodPost, "/v1/operator/raft/transfer-leader", "") }, false},
		{"the history is forgotten while some are away", func() {
			for _, f := range x.followers {
				if f.sleeps != nil {
					f.sleeps <- struct{}{}
					defer func() { <-f.sleeps }()
				}
			}
			x.change(streamWriters, func() {})
			x.forget()
		}, true},
	}...)
	x.random.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
	return steps
}

// forget makes enough changes to push all earlier changes out of the servers' history.
func (x *proof) forget() {
	const operations = 128
	for i := range state.MaxHistoryChanges/operations + 1 {
		all := make([]string, operations)
		for n := range all {
			all[n] = fmt.Sprintf(`{"KV":{"Verb":"set","Key":"noise/%d","Value":%q}}`, n, base64.StdEncoding.EncodeToString(fmt.Append(nil, i)))
		}
		x.must(http.MethodPut, "/v1/txn", "["+strings.Join(all, ",")+"]")
	}
}
