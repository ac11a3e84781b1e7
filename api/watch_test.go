package api

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

func TestWatchRefusals(t *testing.T) {
	h := newMocks().handler(t)
	many := "GET /v1/watch?nodes"
	for i := range maxWatches {
		many += "&key=" + string(rune('a'+i%26)) + time.Duration(i).String()
	}
	for request, want := range map[string]string{
		"GET /v1/watch":                             "Nothing to watch: specify at least one of health=SERVICE",
		"GET /v1/watch?helth=web":                   "Nothing to watch",
		"GET /v1/watch?health=":                     "Missing name: health=",
		"GET /v1/watch?key=a&index=4":               `Conflicting parameter "index"`,
		"GET /v1/watch?key=a&nodes&filter=Node==n1": "A filter requires watches of a single type, got 2 types: key=a, nodes",
		"GET /v1/watch?key=a&filter=Key==a":         "A filter applies only to services and nodes",
		"GET /v1/watch?nodes&filter=Nobody==n1":     "Nobody",
		"GET /v1/watch?health=web&passing=perhaps":  "Invalid value for ?passing",
		many: "A stream supports at most 1000 watches, got 1001",
	} {
		if w := do(t, h, request, ""); w.Code != 400 || !strings.Contains(w.Body.String(), want) {
			t.Errorf("%.60s: got %d %s, want 400 %s", request, w.Code, w.Body, want)
		}
	}
}

func TestEventIDs(t *testing.T) {
	if id, ok := readEventID(eventID{43, 2, "0a1b2c3d"}.String()); !ok || id != (eventID{43, 2, "0a1b2c3d"}) {
		t.Errorf("got %v, %v", id, ok)
	}
	for _, text := range []string{"", "43", "x.1-a", "43.-1-a", "0.1-a", "99999999999999999999.1-a"} {
		if id, ok := readEventID(text); ok {
			t.Errorf("%q was read as %v", text, id)
		}
	}
}

// TestSlowReadersBeginAnew positions subscribers at several links of a growing feed. Only a
// subscriber that lags by more than maxBehind bytes may lose its position.
func TestSlowReadersBeginAnew(t *testing.T) {
	h := &Handler{}
	w := &watchSet{items: []health.Watched{{Kind: health.WatchNodes}}, labels: []string{"nodes"}}
	f := &feed{h: h, watches: w, first: newLink(10, nil), comment: time.NewTimer(time.Hour)}
	f.last = f.first
	f.ctx, f.end = context.WithCancel(context.Background())
	defer f.end()
	slow := f.at(10)
	index := uint64(10)
	add := func(bytes int) {
		index++
		f.add(newLink(index, make([]byte, bytes)))
	}
	add(maxBehind / 2)
	if f.at(9) != nil {
		t.Error("a reader could begin before what is kept")
	}
	quick := f.at(11)
	add(maxBehind / 2)
	if next := slow.next.Load(); next.failure != nil {
		t.Errorf("a reader who is %d bytes behind lost his place", f.retainedBytes)
	}
	add(1)
	if next := slow.next.Load(); !errors.Is(next.failure, errBehind) {
		t.Errorf("a reader who is %d bytes behind has kept his place", maxBehind+1)
	}
	if next := quick.next.Load(); next.failure != nil || next.index != 12 {
		t.Errorf("the one before him got %+v", next)
	}
	slow.readers.Add(-1)
	quick.readers.Add(-1)
	add(1)
	if f.retainedBytes > maxJoinBacklog {
		t.Errorf("%d bytes are kept for nobody", f.retainedBytes)
	}
}

// lagging simulates a server whose state ends at index. It rejects a stale point-in-time read of a
// later index.
type lagging struct {
	*mocks
	index uint64
}

func (s *lagging) Read(_ context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	if o.Mode == mvcc.Stale && o.AsOf.Index > s.index {
		return nil, here, &mvcc.Error{Code: mvcc.Invalid, Text: "this index is in the future"}
	}
	out := &health.Changed{Index: s.index}
	if q.(*health.Changes).Since == 0 {
		out.Steps = []health.Step{{Index: s.index}, {Index: s.index, Of: 1}}
	}
	return out, mvcc.Meta{Mode: o.Mode}, nil
}

// TestStreamGoesOnAtLaggingServer interrupts a stream in the middle of its initial state, and
// resumes it at a server that has not reached that index yet.
func TestStreamGoesOnAtLaggingServer(t *testing.T) {
	m := newMocks()
	h := m.handler(t)
	server := &lagging{m, 9}
	h.Store = server
	h.Drain() // makes each stream end once it has sent the current state
	const request = "GET /v1/watch?key=a&key=b&stale"
	whole := do(t, h, request, "").Body.String()
	first, _, _ := strings.Cut(strings.TrimPrefix(whole, "id: "), "\n")
	server.index = 5
	rest := do(t, h, request, "", "Last-Event-ID", first)
	if rest.Code != http.StatusOK || !strings.HasSuffix(whole, "\n\n"+rest.Body.String()) || strings.Count(rest.Body.String(), "event: ") != 1 {
		t.Errorf("after %q of\n%s\ngot %d %s", first, whole, rest.Code, rest.Body)
	}
}

// changingKey is a store in which the key "a" gets a new value for each number that is sent on
// next.
type changingKey struct {
	*mocks
	next chan uint64
}

func (s *changingKey) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	asked := q.(*health.Changes)
	step := func(index uint64) *health.Changed {
		rows := health.Rows{Keys: []*kv.Entry{{Key: "a", ModifyIndex: index}}}
		return &health.Changed{Index: index, Steps: []health.Step{{Index: index, After: rows}}}
	}
	switch {
	case asked.Since == 0:
		return step(1), here, nil
	case o.Wait == 0:
		return &health.Changed{Index: asked.Since}, here, nil
	}
	select {
	case index := <-s.next:
		return step(index), here, nil
	case <-ctx.Done():
		return nil, here, ctx.Err()
	}
}

// TestStreamsByProtocol streams changes over each HTTP version, with and without TLS. A stream must
// end when the client disconnects, and when the agent stops.
func TestStreamsByProtocol(t *testing.T) {
	for _, p := range []struct {
		name    string
		tls, h2 bool
	}{{"HTTP/1.1", false, false}, {"HTTP/1.1 with TLS", true, false}, {"HTTP/2", true, true}} {
		t.Run(p.name, func(t *testing.T) {
			m := newMocks()
			h := m.handler(t)
			changing := &changingKey{m, make(chan uint64)}
			h.Store = changing
			server := httptest.NewUnstartedServer(h)
			defer server.Close()
			if server.EnableHTTP2 = p.h2; p.tls {
				server.StartTLS()
			} else {
				server.Start()
			}
			open := func() (io.ReadCloser, *bufio.Reader) {
				response, err := server.Client().Get(server.URL + "/v1/watch?key=a")
				if err != nil || response.StatusCode != http.StatusOK || (response.ProtoMajor == 2) != p.h2 {
					t.Fatal(response, err)
				}
				return response.Body, bufio.NewReader(response.Body)
			}
			expect := func(in *bufio.Reader, want string) {
				for line := ""; !strings.HasPrefix(line, "data: "); {
					var err error
					if line, err = in.ReadString('\n'); err != nil || strings.HasPrefix(line, "data: ") && !strings.Contains(line, want) {
						t.Fatalf("got %q %v, want %s", line, err, want)
					}
				}
			}
			body, in := open()
			expect(in, `"Value":`)
			for index := uint64(2); index < 5; index++ {
				changing.next <- index
				expect(in, fmt.Sprintf(`"Index":%d,"Set"`, index))
			}
			_ = body.Close()
			for feeds := 1; feeds > 0; time.Sleep(time.Millisecond) { // if a feed stays open, the test times out
				h.feeds.mu.Lock()
				feeds = len(h.feeds.open)
				h.feeds.mu.Unlock()
			}
			_, in = open()
			expect(in, `"Value":`)
			h.Drain()
			if rest, _ := io.ReadAll(in); strings.Contains(string(rest), "data:") {
				t.Errorf("after the end comes %q", rest)
			}
		})
	}
}

// failingStore fails every read.
type failingStore struct {
	*mocks
	code mvcc.Code
}

func (s failingStore) Read(context.Context, mvcc.ReadOptions, any) (any, mvcc.Meta, error) {
	return nil, mvcc.Meta{}, &mvcc.Error{Code: s.code, Text: "one\n\ndata: two"}
}

// A browser's EventSource reconnects after an empty stream, but never after an error status. A
// stream that is resumed during an outage must therefore end without an error status.
func TestResumingDuringAnOutage(t *testing.T) {
	m := newMocks()
	h := m.handler(t)
	h.Drain()
	for _, c := range []struct {
		code   mvcc.Code
		lastID string
		status int
	}{
		{mvcc.NoLeader, "7.1-a", 200}, {mvcc.NoLeader, "7.0-a", 200}, {mvcc.RetryElsewhere, "7.1-a", 200}, {mvcc.ShuttingDown, "7.1-a", 200},
		{mvcc.NoLeader, "", 500}, {mvcc.Denied, "7.1-a", 403},
	} {
		h.Store = failingStore{m, c.code}
		w := do(t, h, "GET /v1/watch?key=a", "", "Last-Event-ID", c.lastID)
		comment := w.Header().Get("Content-Type") == "text/event-stream" && regexp.MustCompile(`^:.*\n$`).Match(w.Body.Bytes())
		if w.Code != c.status || comment != (c.status == 200) {
			t.Errorf("code %d after event %q: got %d %q, want %d", c.code, c.lastID, w.Code, w.Body, c.status)
		}
	}
}

func TestIdleFeedKeepsFewComments(t *testing.T) {
	f := &feed{ctx: t.Context(), first: newLink(1, nil), comment: time.NewTimer(commentInterval)}
	f.last = f.first
	for range 24 * time.Hour / commentInterval {
		f.add(newLink(0, []byte(keepAliveComment)))
	}
	kept := 0
	for l := f.first; l != f.last; l = l.next.Load() {
		kept++
	}
	if want := maxJoinBacklog / commentBytes; kept != want {
		t.Errorf("%d comments are kept after a day, want %d", kept, want)
	}
}

func TestInstancesInAStreamHaveDistinctNames(t *testing.T) {
	for want, s := range map[string]*catalog.Service{
		"n1/web-1":  {Node: "n1", ID: "web-1"},
		"a/b/c":     {Node: "a", ID: "b/c"},
		"a%2Fb/c":   {Node: "a/b", ID: "c"},
		"a%252Fb/c": {Node: "a%2Fb", ID: "c"},
	} {
		if rows := new(rowFilter).selected(&health.Rows{Entries: []health.Entry{{Service: s}}}); rows[0].name != want {
			t.Errorf("got %q, want %q", rows[0].name, want)
		}
	}
}
