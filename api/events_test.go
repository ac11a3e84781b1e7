package api

import (
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// mockEvents implements Events for a gossip pool with a single agent. It starts with one event.
type mockEvents struct {
	mu   sync.Mutex
	list []*apitype.Event
	next chan struct{}
}

func newMockEvents() *mockEvents {
	return &mockEvents{list: []*apitype.Event{newEvent(1, "restart")}, next: make(chan struct{})}
}

// newEvent returns an event with a fixed ID that depends on n, so that each n gives the list of
// events a different index.
func newEvent(n int, name string) *apitype.Event {
	return &apitype.Event{ID: "00000000-0000-0000-0000-" + strings.Repeat("0", 10) + strconv.Itoa(10+n), Name: name, Version: 1}
}

func (m *mockEvents) Fire(e apitype.Event) (*apitype.Event, error) {
	if e.Name == "refused" {
		return nil, &mvcc.Error{Code: mvcc.Invalid, Text: "Invalid node filter"}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	fired := newEvent(len(m.list)+1, e.Name)
	fired.Payload, fired.NodeFilter, fired.ServiceFilter, fired.TagFilter = e.Payload, e.NodeFilter, e.ServiceFilter, e.TagFilter
	m.list = append(m.list[:len(m.list):len(m.list)], fired)
	close(m.next)
	m.next = make(chan struct{})
	return fired, nil
}

func (m *mockEvents) Events() ([]*apitype.Event, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.list, m.next
}

func TestEvents(t *testing.T) {
	const restart = `{"ID":"00000000-0000-0000-0000-000000000011","Name":"restart","Payload":null,"NodeFilter":"","ServiceFilter":"","TagFilter":"","Version":1,"LTime":0}`
	const deploy = `{"ID":"00000000-0000-0000-0000-000000000012","Name":"deploy","Payload":"YnVpbGQgNDI=","NodeFilter":"n","ServiceFilter":"web","TagFilter":"v1","Version":1,"LTime":0}`
	m := newMocks()
	run(t, m.handler(t), []exchange{
		{request: "GET /v1/event/list", status: 200, body: "[" + restart + "]"},
		{request: "PUT /v1/event/fire/deploy?node=n&service=web&tag=v1", send: "build 42", status: 200, body: deploy},
		{request: "GET /v1/event/list", status: 200, body: "[" + restart + "," + deploy + "]"},
		{request: "GET /v1/event/list?name=deploy", status: 200, body: "[" + deploy + "]"},
		{request: "GET /v1/event/list?name=Deploy", status: 200, body: "[]"},
		{request: "GET /v1/event/list?index=x", status: 400, body: "Invalid index"},
		{request: "PUT /v1/event/fire/", status: 400, body: "Missing name"},
		{request: "PUT /v1/event/fire/refused", status: 500, body: "Invalid node filter"},
		{request: "PUT /v1/event/fire/deploy?dc=nowhere", status: 500, body: "No path to datacenter"},
		{request: "PUT /v1/event/fire/large", send: strings.Repeat("x", 600), status: 500,
			body: "An event with a payload of 600 bytes exceeds configured limit of 512 bytes"},
	})
	for target, index := range map[string]string{"": "18", "?name=restart": "17", "?name=nothing": "1"} {
		if got := do(t, m.handler(t), "GET /v1/event/list"+target, "").Header().Get("X-Consul-Index"); got != index {
			t.Errorf("the index of %q is %s, want %s", target, got, index)
		}
	}
}

// A blocking query for events is woken only by events that match the request and that the caller
// may read.
func TestEventsWakeWhoMaySeeThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGuarded(t)
		token := g.grant(acl.Rule{Resource: acl.Event, Name: "deploy", Access: acl.Read}, acl.Rule{Resource: acl.Event, Name: "test", Access: acl.Read})
		ask := func(target string) <-chan *httptest.ResponseRecorder {
			answer := make(chan *httptest.ResponseRecorder, 1)
			go func() { answer <- g.ask(token, "GET /v1/event/list"+target, "") }()
			synctest.Wait()
			return answer
		}
		if w := <-ask(""); w.Body.String() != "[]" || w.Header().Get("X-Consul-Index") != "1" || w.Header().Get("X-Consul-Results-Filtered-By-ACLs") != "true" {
			t.Fatalf("what is hidden shows: %s %v", w.Body, w.Header())
		}
		waits := ask("?name=deploy&index=1&wait=1m")
		for _, name := range []string{"secret", "test", "deploy"} {
			if len(waits) > 0 {
				t.Fatalf("woken before %s: %s", name, (<-waits).Body)
			}
			if _, err := g.events.Fire(apitype.Event{Name: name}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		if w := <-waits; !strings.Contains(w.Body.String(), `"deploy"`) || strings.Contains(w.Body.String(), `"test"`) {
			t.Errorf("got %s", w.Body)
		}
		began := time.Now()
		w := <-ask("?index=" + (<-ask("")).Header().Get("X-Consul-Index") + "&wait=1m")
		if took := time.Since(began); w.Code != 200 || took < time.Minute || took > 2*time.Minute {
			t.Errorf("nothing comes, and the answer %d after %v", w.Code, took)
		}
		waits = ask("?index=" + w.Header().Get("X-Consul-Index"))
		g.http.Drain()
		if w := <-waits; w.Code != 200 {
			t.Errorf("an agent that stops answers %d", w.Code)
		}
	})
}
