package replica

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/muster-sd/muster/agent/replica/subscription"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/internal/mvcc"
)

const (
	limitedToken = "limited"
	hiddenNode   = "hidden-node"
)

// hidingRights hides the instance on hiddenNode from limitedToken, once revoked is closed.
type hidingRights struct {
	allowAll
	revoked, later chan struct{}
}

func (r hidingRights) Read(_ *state.View, token string, _ any) (filter, error) {
	if token != limitedToken || !isClosed(r.revoked) {
		return nil, nil
	}
	return func(value any) (any, bool) {
		all := value.([]health.Entry)
		shown := slices.DeleteFunc(slices.Clone(all), func(e health.Entry) bool { return e.Node.Name == hiddenNode })
		return shown, len(shown) < len(all)
	}, nil
}

func (r hidingRights) Follow(*state.View, string, any) (<-chan struct{}, func()) {
	if isClosed(r.revoked) {
		return r.later, func() {}
	}
	return r.revoked, func() {}
}

// webService is a service on a leader, with enough instances that a difference is smaller than the result.
type webService struct {
	t      *testing.T
	store  *Store
	q      *health.ServiceQuery
	query  []byte
	revoke func()
}

func newWebService(t *testing.T) *webService {
	rights := hidingRights{revoked: make(chan struct{}), later: make(chan struct{})}
	w := &webService{t: t, store: newLeader(t), q: &health.ServiceQuery{Service: "web"}, revoke: func() { close(rights.revoked) }}
	w.store.Enforcer = Basic{rights}
	var err error
	if w.query, err = state.EncodeQuery(w.q); err != nil {
		t.Fatal(err)
	}
	for n := range 20 {
		w.register(fmt.Sprint("n", n), 80)
	}
	return w
}

func (w *webService) register(node string, port int) {
	w.t.Helper()
	if _, err := apply(w.t.Context(), w.store, &health.Register{
		Node: catalog.Node{Name: node, Address: "192.0.2.1"}, Service: &catalog.Service{ID: "web", Name: "web", Port: port}}); err != nil {
		w.t.Fatal(err)
	}
}

// poll reads the service with a token, as a client agent would. The argument "have" is the result
// that the agent already has, or nil. It returns the differences, and the result of applying them.
func (w *webService) poll(token string, have *subscription.Result) ([]byte, *subscription.Result) {
	w.t.Helper()
	value, meta, err := w.store.Read(w.t.Context(), mvcc.ReadOptions{Token: token}, w.q)
	if err != nil {
		w.t.Fatal(err)
	}
	var sum subscription.Checksum
	if have != nil {
		sum = have.Checksum
	}
	reply, err := w.store.Differences(w.query, token, value, meta, sum)
	body := reply.Body
	if reply.Source != nil {
		var streamed bytes.Buffer
		err = reply.Source.Write(&streamed)
		body = streamed.Bytes()
	}
	if err == nil {
		have, err = subscription.PatchAll(have, w.q, body)
	}
	if err != nil {
		w.t.Fatal(err)
	}
	return body, have
}

// subscribe returns a function that applies and returns the differences that a token has received since its last call.
func (w *webService) subscribe(token string) func() ([]byte, *subscription.Result) {
	var mu sync.Mutex
	var received []byte
	var result *subscription.Result
	var serving sync.WaitGroup
	ctx, cancel := context.WithCancel(w.t.Context())
	w.t.Cleanup(func() { cancel(); serving.Wait() })
	first := subscription.Request{ID: [16]byte{token[0]}, Add: []subscription.Query{{Number: 1, Token: token, Query: w.query}}}
	serving.Go(func() {
		_ = w.store.Subscribe(ctx, first.Encode(), func(r rpc.Reply) error {
			mu.Lock()
			defer mu.Unlock()
			received = append(received, r.Body...)
			return nil
		})
	})
	return func() (body []byte, _ *subscription.Result) {
		w.t.Helper()
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		body, received = received, nil
		var batch subscription.Batch
		if err := batch.Add(body, len(body)); err != nil {
			w.t.Fatal(err)
		}
		events, err := batch.End()
		for _, e := range events {
			for i := 0; i < len(e.Parts) && err == nil; i++ {
				result, err = subscription.Patch(result, w.q, e.Parts[i])
			}
		}
		if err != nil || result == nil {
			w.t.Fatalf("the subscription of token %s has no result: %v", token, err)
		}
		return body, result
	}
}

func TestSubscriberGetsNoDifferencesOfARevokedResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWebService(t)
		w.register(hiddenNode, 80)
		limited, other := w.subscribe(limitedToken), w.subscribe("other")
		expect := func(when string, want int) {
			t.Helper()
			if body, got := limited(); got.Len() != want || bytes.Contains(body, []byte(hiddenNode)) != (want == 21) {
				t.Errorf("%s, the token has %d instances, want %d; it received %q", when, got.Len(), want, body)
			}
			if _, got := other(); got.Len() != 21 {
				t.Errorf("%s, another token has %d instances, want 21", when, got.Len())
			}
		}
		expect("at first", 21)
		w.revoke()
		expect("after the revocation", 20)
		w.register(hiddenNode, 81)
		expect("after a change of the hidden instance", 20)
	})
}

func TestPollGetsNoDifferencesOfAnotherTokensResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWebService(t)
		_, have := w.poll(limitedToken, nil)
		w.revoke()
		w.register(hiddenNode, 80)
		w.register("n20", 80)
		if _, all := w.poll("other", nil); all.Len() != 22 {
			t.Errorf("another token has %d instances, want 22", all.Len())
		}
		if body, got := w.poll(limitedToken, have); got.Len() != 21 || bytes.Contains(body, []byte(hiddenNode)) {
			t.Errorf("the token has %d instances, want 21; it received %q", got.Len(), body)
		}
	})
}

// unhiddenRights is like hidingRights, but its filter returns its argument unchanged if the list
// does not contain the hidden instance.
type unhiddenRights struct{ Enforcer }

func (r unhiddenRights) AuthorizeShared(v *state.View, token string, q any) (any, filter, string, error) {
	hide, _ := r.Read(v, token, q)
	if hide == nil {
		return q, nil, "", nil
	}
	return q, func(value any) (any, bool) {
		if shown, removed := hide(value); removed {
			return shown, true
		}
		return value, false
	}, token, nil
}

// The token's results equal the unfiltered ones before the hidden instance appears and after it is
// gone. The token must still not receive the differences in between, which contain that instance.
func TestPollGetsNoDifferencesOfAnInstanceThatCameAndWent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWebService(t)
		w.store.Enforcer = unhiddenRights{w.store.Enforcer}
		w.revoke()
		_, have := w.poll(limitedToken, nil)
		w.poll("other", nil)
		w.register(hiddenNode, 80)
		w.register("n20", 80)
		w.poll("other", nil)
		if _, err := apply(t.Context(), w.store, &catalog.Deregister{Node: hiddenNode}); err != nil {
			t.Fatal(err)
		}
		if body, got := w.poll(limitedToken, have); got.Len() != 21 || bytes.Contains(body, []byte(hiddenNode)) {
			t.Errorf("the token has %d instances, want 21; it received %q", got.Len(), body)
		}
	})
}

func TestLargeResultsKeepMoreSteps(t *testing.T) {
	for entries, want := range map[int]int{0: maxSteps, 3 * stepEntries: 3 * maxSteps, 1000 * stepEntries: maxStepFactor * maxSteps} {
		if got := len(recentSteps(make([]step, 1000), entries)) + 1; got != want {
			t.Errorf("a result with %d entries keeps %d steps, want %d", entries, got, want)
		}
	}
}

// A whole result that the cache cannot hold must not be encoded into a buffer for each agent.
func TestResultThatIsTooLargeToCacheIsStreamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWebService(t)
		cached, want := w.poll("a", nil)
		w.store.subscriptions.whole = cache.New[subscription.Checksum, []byte](1, 4*len(cached)-1)
		value, meta, _ := w.store.Read(t.Context(), mvcc.ReadOptions{}, w.q)
		reply, err := w.store.Differences(w.query, "a", value, meta, subscription.Checksum{})
		if err != nil || reply.Source == nil || reply.Size() != len(cached) || subscription.Checksum(reply.Digest[:]) != want.Checksum {
			t.Fatalf("got %+v, %v", reply, err)
		}
		if streamed, _ := w.poll("a", nil); !bytes.Equal(streamed, cached) {
			t.Error("the streamed result differs")
		}
		if _, got := w.subscribe("a")(); got.Checksum != want.Checksum {
			t.Error("the subscribed result differs")
		}
	})
}
