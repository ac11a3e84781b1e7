package agent_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
)

// event is one of a stream of changes.
type event struct {
	id, name string
	data     struct {
		Watch   string
		Index   uint64
		Value   any
		Set     any
		Deleted []string
		Reason  string
	}
}

// stream is an open stream of changes.
type stream struct {
	body io.ReadCloser
	in   *bufio.Reader
}

// openStream opens a stream at an agent, behind an event if last names one. It ends with ctx.
func openStream(ctx context.Context, a *agenttest.Agent, query, last, token string) (*stream, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, a.URL("/v1/watch?"+query), http.NoBody)
	if err != nil {
		return nil, err
	}
	r.Header.Set("X-Consul-Token", token)
	if last != "" {
		r.Header.Set("Last-Event-ID", last)
	}
	response, err := a.Client().Do(r)
	if err != nil {
		return nil, err
	}
	if response.StatusCode != http.StatusOK {
		defer response.Body.Close()
		text, _ := io.ReadAll(response.Body)
		return nil, fmt.Errorf("%s %s", response.Status, text)
	}
	return &stream{response.Body, bufio.NewReader(response.Body)}, nil
}

// followChanges opens a stream that lasts as long as the test.
func followChanges(t testing.TB, a *agenttest.Agent, query, last, token string) *stream {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	s, err := openStream(ctx, a, query, last, token)
	if err != nil {
		cancel()
		t.Fatal(err)
	}
	t.Cleanup(func() { cancel(); _ = s.body.Close() })
	return s
}

// next returns the next event, or false when the stream has ended.
func (s *stream) next() (e event, ok bool) {
	for {
		line, err := s.in.ReadString('\n')
		if err != nil {
			return e, false
		}
		line = strings.TrimSuffix(line, "\n")
		field, value, _ := strings.Cut(line, ": ")
		switch field {
		case "id":
			e.id = value
		case "event":
			e.name = value
		case "data":
			if err := json.Unmarshal([]byte(value), &e.data); err != nil {
				e.name = fmt.Sprintf("%v in %s", err, value) // which no reader takes for an event
			}
		case "":
			if e.name != "" {
				return e, true
			}
		}
	}
}

// picture is what a client has put together from events: rows by their names, for each thing.
type picture map[string]map[string]string

// take applies an event as the manual says.
func (p picture) take(e event) {
	switch e.name {
	case "reset":
		clear(p)
	case "state":
		p[e.data.Watch] = named(e.data.Watch, e.data.Value)
	case "change":
		rows := maps.Clone(p[e.data.Watch])
		for _, name := range e.data.Deleted {
			delete(rows, name)
		}
		maps.Copy(rows, named(e.data.Watch, e.data.Set))
		p[e.data.Watch] = rows
	}
}

// named returns the rows of an ordinary answer by the names that events give them.
func named(watch string, value any) map[string]string {
	out := map[string]string{}
	put := func(name any, row any) {
		text, _ := json.Marshal(row)
		out[name.(string)] = string(text)
	}
	if byName, ok := value.(map[string]any); ok {
		for name, row := range byName {
			put(name, row)
		}
		return out
	}
	list, _ := value.([]any)
	for _, row := range list {
		fields := row.(map[string]any)
		switch kind, _, _ := strings.Cut(watch, "="); kind {
		case "health":
			put(fields["Node"].(map[string]any)["Node"].(string)+"/"+fields["Service"].(map[string]any)["ID"].(string), row)
		case "nodes":
			put(fields["Node"], row)
		default:
			put(fields["Key"], row)
		}
	}
	return out
}

// TestStreamsEndWithTheirRights narrows what a token may see while it follows changes.
func TestStreamsEndWithTheirRights(t *testing.T) { agenttest.Virtual(t, testStreamsEndWithTheirRights) }

func testStreamsEndWithTheirRights(t *testing.T) {
	a := agenttest.Start(t, controlled()...)
	a.Put(t, "/v1/kv/app/a", "one")
	index := func() string { _, _, i := askAs(t, a, "/v1/kv/app/a?token="+management); return i }()
	token := grant(t, a, 1, `key_prefix "app/" { policy = "read" } node_prefix "" { policy = "read" }`)
	s := followChanges(t, a, "prefix=&nodes", "", token)
	keys, _ := s.next()
	nodes, _ := s.next()
	if keys.name != "state" || !strings.Contains(fmt.Sprint(keys.data.Value), "app/a") || nodes.name != "state" {
		t.Fatalf("got %+v and %+v", keys, nodes)
	}
	a.Put(t, "/v1/kv/other", "hidden")
	a.Put(t, "/v1/kv/app/b", "seen")
	change, _ := s.next()
	if text := fmt.Sprint(change.data.Set); change.name != "change" || !strings.Contains(text, "app/b") || strings.Contains(text, "other") {
		t.Errorf("got %+v", change)
	}
	grant(t, a, 1, `key_prefix "app/b" { policy = "read" }`)
	if e, ok := s.next(); ok {
		t.Errorf("the stream goes on with %+v", e)
	}
	s = followChanges(t, a, "prefix=&nodes", change.id, token)
	reset, _ := s.next()
	keys, _ = s.next()
	if text := fmt.Sprint(keys.data.Value); reset.name != "reset" || keys.name != "state" || strings.Contains(text, "app/a") || !strings.Contains(text, "app/b") {
		t.Errorf("then got %+v and %+v", reset, keys)
	}
	if status, body, _ := askAs(t, a, "/v1/kv/app/a?at="+index+"&token="+token); status != http.StatusForbidden {
		t.Errorf("the past shows what the token may not see: %d %s", status, body)
	}
}
