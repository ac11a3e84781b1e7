package watch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/internal/testenv"
)

// agent is a fake agent that serves blocking queries for one value with an index. It can simulate a
// lagging server that has an older value.
type agent struct {
	mu      sync.Mutex
	index   uint64
	body    string
	changed chan struct{}
	behind  *agent // serves the stale reads, if it is not nil
	failure error
	asked   []string
}

func newAgent(index uint64, body string) *agent {
	return &agent{index: index, body: body, changed: make(chan struct{})}
}

// set changes the value and its index. The index may decrease, as it does after a snapshot restore.
func (a *agent) set(index uint64, body string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.index, a.body = index, body
	close(a.changed)
	a.changed = make(chan struct{})
}

// fallBehind makes the agent answer stale reads from a server that has not seen the last change.
func (a *agent) fallBehind() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.behind = newAgent(a.index-1, "[1]")
}

// fail makes all further queries fail with err, including blocking queries that are already
// waiting.
func (a *agent) fail(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.failure = err
	close(a.changed)
	a.changed = make(chan struct{})
}

func (a *agent) get(ctx context.Context, path string, parameters url.Values, token string) (*http.Response, error) {
	a.mu.Lock()
	a.asked = append(a.asked, path+"?"+parameters.Encode()+" "+token)
	if a.behind != nil && parameters.Has("stale") {
		a.mu.Unlock()
		return a.behind.get(ctx, path, parameters, token)
	}
	after, _ := strconv.ParseUint(parameters.Get("index"), 10, 64)
	wait, _ := time.ParseDuration(parameters.Get("wait"))
	timer := time.NewTimer(wait)
	defer timer.Stop()
	defer a.mu.Unlock()
	for restored := false; after > 0 && a.index <= after && a.failure == nil && !restored; {
		changed := a.changed
		a.mu.Unlock()
		select {
		case <-changed:
			a.mu.Lock()
			restored = a.index < after // a lower index ends every blocking query
		case <-timer.C:
			a.mu.Lock()
			restored = true
		case <-ctx.Done():
			a.mu.Lock()
			return nil, ctx.Err()
		}
	}
	if a.failure != nil {
		return nil, a.failure
	}
	return answer(200, a.index, a.body), nil
}

func answer(status int, index uint64, body string) *http.Response {
	return &http.Response{StatusCode: status, Header: http.Header{"X-Consul-Index": {fmt.Sprint(index)}}, Body: io.NopCloser(strings.NewReader(body))}
}

// follow runs a Follower until the test ends. It returns a function that lists the changes and
// errors reported so far.
func follow(t *testing.T, q Query, get Get) (told func() string) {
	var mu sync.Mutex
	var lines []string
	add := func(line string) {
		mu.Lock()
		defer mu.Unlock()
		lines = append(lines, line)
	}
	f := &Follower{Query: q, Get: get}
	go func() {
		_ = f.Watch(t.Context(), func(c Change) error { add(fmt.Sprintf("%d:%s", c.Index, c.Data)); return nil },
			func(err error) { add(fmt.Sprintf("failed: %v", err)) })
	}()
	return func() string {
		time.Sleep(2 * unchangedDelay)
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		all := strings.Join(lines, " ")
		lines = nil
		return all
	}
}

// A Follower reports each change once, even if the agent fails or its index goes backwards.
func TestFollow(t *testing.T) {
	refused, noLeader := errors.New("connection refused"), errors.New("no leader")
	for _, tc := range []struct {
		name  string
		stale bool
		steps []func(*agent)
		want  []string // the expected reports at the start, and after each step
	}{
		{"changes", false, []func(*agent){
			func(a *agent) { a.set(6, "[2]") },
			func(a *agent) { a.set(7, "[2]") }, // the index rises, but the data stays the same
			func(a *agent) { a.set(8, "[ 2 ]\n") },
			func(a *agent) { a.set(9, "[3]") },
		}, []string{"5:[1]", "6:[2]", "", "", "9:[3]"}},
		{"a restore", false, []func(*agent){
			func(a *agent) { a.set(2, "[0]") },
			func(a *agent) { a.set(3, "[1]") },
			func(a *agent) { a.set(2, "[1]") },
			func(a *agent) { a.set(3, "[2]") },
		}, []string{"5:[1]", "2:[0]", "3:[1]", "", "3:[2]"}},
		{"an agent that is away", false, []func(*agent){
			func(a *agent) { a.fail(refused) },
			func(*agent) { time.Sleep(10 * time.Minute) },
			func(a *agent) { a.fail(noLeader); time.Sleep(maxRetry) },
			func(a *agent) { a.fail(nil); time.Sleep(maxRetry) },
			func(a *agent) { a.fail(refused) },
			func(a *agent) { a.set(3, "[2]"); a.fail(nil); time.Sleep(firstRetry) },
		}, []string{"5:[1]", "failed: connection refused", "", "failed: no leader", "failed: <nil>", "failed: connection refused", "failed: <nil> 3:[2]"}},
		{"a server that is behind", true, []func(*agent){
			func(a *agent) { a.set(6, "[2]"); a.fallBehind() },
			func(a *agent) { time.Sleep(3 * queryWait) },
			func(a *agent) { a.behind.set(6, "[2]") },
			func(a *agent) { a.behind.set(7, "[3]") },
		}, []string{"5:[1]", "6:[2]", "", "", "7:[3]"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := newAgent(5, "[1]")
				told := follow(t, Query{Type: Nodes, Stale: tc.stale}, a.get)
				for i, want := range tc.want {
					if i > 0 {
						tc.steps[i-1](a)
					}
					if got := told(); got != want {
						t.Errorf("after step %d: told %q, want %q", i, got, want)
					}
				}
				if len(a.asked) > 150 {
					t.Errorf("the agent was asked %d times", len(a.asked))
				}
			})
		})
	}
}

// A Follower confirms a lower index with a ?leader read rather than a ?consistent one. A consistent
// read would omit the instances that the agent keeps in its responses after the servers lose data.
func TestLowerIndexIsConfirmedWithoutBypassingHolds(t *testing.T) {
	a := newAgent(2, "[]")
	f := &Follower{Query: Query{Type: Nodes, Stale: true}, Get: a.get, newest: 5}
	if _, err := f.Next(t.Context()); err != nil || len(a.asked) != 2 || !strings.HasSuffix(a.asked[1], "?leader= ") {
		t.Errorf("sent %q, and got %v", a.asked, err)
	}
}

// Under random changes, failures and index rollbacks, the last reported value is the current one,
// and no value is reported twice in a row.
func TestFollowAtRandom(t *testing.T) {
	seed := testenv.Seed(t)
	t.Logf("the seed is %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	synctest.Test(t, func(t *testing.T) {
		a, last := newAgent(5, "[0]"), ""
		told := follow(t, Query{Type: Nodes}, a.get)
		for range 3000 {
			switch random.IntN(6) {
			case 0:
				a.fail(errors.New("away"))
			case 1:
				a.set(1+random.Uint64N(9), fmt.Sprintf("[%d]", random.IntN(3)))
			case 2:
				time.Sleep(time.Duration(random.Int64N(int64(time.Minute))))
			default:
				a.fail(nil)
				a.set(a.index+1, fmt.Sprintf("[%d]", random.IntN(3)))
			}
			quiet := random.IntN(4) == 0
			if quiet {
				a.fail(nil)
				time.Sleep(3 * queryWait)
			}
			for word := range strings.FieldsSeq(told()) {
				if _, data, ok := strings.Cut(word, ":["); ok {
					if data == last {
						t.Fatalf("[%s is told twice", data)
					}
					last = data
				}
			}
			if quiet && "["+last != a.body {
				t.Fatalf("there is %s, and [%s was told last", a.body, last)
			}
		}
	})
}

// Each event is reported once, even if the agent loses its list of events. An empty list is not
// reported.
func TestFollowEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		list := func(ids ...int) string {
			var events []string
			for _, id := range ids {
				events = append(events, fmt.Sprintf(`{"ID":"%d"}`, id))
			}
			return "[" + strings.Join(events, ",") + "]"
		}
		a := newAgent(1, "[]")
		told := follow(t, Query{Type: Event, Name: "deploy"}, a.get)
		for i, step := range []struct {
			list string
			want string
		}{
			{"[]", ""}, {list(1), list(1)}, {list(1, 2, 3), list(2, 3)}, {"[]", ""}, {list(2), ""}, {list(2, 4), list(4)},
		} {
			a.set(uint64(10+i), step.list)
			if got := told(); got != step.want && got != fmt.Sprintf("%d:%s", 10+i, step.want) {
				t.Errorf("step %d: told %q, want %q", i, got, step.want)
			}
		}
		if !slices.Contains(a.asked, "/v1/event/list?name=deploy ") {
			t.Errorf("asked %q", a.asked)
		}
	})
}

// TestQueries checks the request that each watch type sends, and how it converts the response.
func TestQueries(t *testing.T) {
	for _, tc := range []struct {
		query  Query
		asks   string
		status int
		body   string
		want   string
	}{
		{Query{Type: Key, Key: "a/b c?", Token: "t"}, "/v1/kv/a%2Fb%20c%3F? t", 200, `[{"Key": "a/b c?"}]`, `{"Key":"a/b c?"}`},
		{Query{Type: Key, Key: "a", Stale: true}, "/v1/kv/a?stale= ", 404, "", "null"},
		{Query{Type: KeyPrefix, Prefix: "a/", Datacenter: "dc2"}, "/v1/kv/a%2F?dc=dc2&recurse= ", 404, "", "null"},
		{Query{Type: Services, Filter: "x == 1"}, "/v1/catalog/services?filter=x+%3D%3D+1 ", 200, `{"web": []}`, `{"web":[]}`},
		{Query{Type: Nodes}, "/v1/catalog/nodes? ", 403, "Permission denied", "the agent returned status 403: Permission denied"},
		{Query{Type: Service, Service: "web", Tags: []string{"v1", "b"}, PassingOnly: true}, "/v1/health/service/web?passing=&tag=v1&tag=b ", 200, "[]", "[]"},
		{Query{Type: Checks}, "/v1/health/state/any? ", 200, "<html>", "the response is not JSON: invalid character '<' looking for beginning of value"},
		{Query{Type: Checks, State: "critical"}, "/v1/health/state/critical? ", 200, "[]", "[]"},
		{Query{Type: Checks, Service: "web"}, "/v1/health/checks/web? ", 200, "[]", "[]"},
		{Query{Type: Event}, "/v1/event/list? ", 200, `[{"ID": "1"}]`, `[{"ID":"1"}]`},
	} {
		asked := ""
		f := &Follower{Query: tc.query, Get: func(_ context.Context, path string, parameters url.Values, token string) (*http.Response, error) {
			asked = path + "?" + parameters.Encode() + " " + token
			return answer(tc.status, 7, tc.body), nil
		}}
		c, err := f.Next(t.Context())
		got := string(c.Data)
		if err != nil {
			got = err.Error()
		}
		if got != tc.want || asked != tc.asks {
			t.Errorf("%v asks %q and has %s, want %q and %s", &tc.query, asked, got, tc.asks, tc.want)
		}
	}
}
