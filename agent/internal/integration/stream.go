package integration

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

// Event is an event of /v1/watch.
type Event struct {
	ID, Name string
	Data     struct {
		Watch   string
		Index   uint64
		Value   any
		Set     any
		Deleted []string
		Reason  string
	}
}

// Stream is an open stream of changes.
type Stream struct {
	Body io.ReadCloser
	in   *bufio.Reader
}

// OpenStream opens a stream, which resumes after the event last if that is set. It ends with ctx.
func OpenStream(ctx context.Context, a *agenttest.Agent, query, last, token string) (*Stream, error) {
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
	return &Stream{response.Body, bufio.NewReader(response.Body)}, nil
}

// FollowChanges opens a stream that lasts as long as the test.
func FollowChanges(t testing.TB, a *agenttest.Agent, query, last, token string) *Stream {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	s, err := OpenStream(ctx, a, query, last, token)
	if err != nil {
		cancel()
		t.Fatal(err)
	}
	t.Cleanup(func() { cancel(); _ = s.Body.Close() })
	return s
}

// Next returns the next event, or false when the stream has ended.
func (s *Stream) Next() (e Event, ok bool) {
	for {
		line, err := s.in.ReadString('\n')
		if err != nil {
			return e, false
		}
		line = strings.TrimSuffix(line, "\n")
		field, value, _ := strings.Cut(line, ": ")
		switch field {
		case "id":
			e.ID = value
		case "event":
			e.Name = value
		case "data":
			if err := json.Unmarshal([]byte(value), &e.Data); err != nil {
				e.Name = fmt.Sprintf("%v in %s", err, value) // which no reader takes for an event
			}
		case "":
			if e.Name != "" {
				return e, true
			}
		}
	}
}

// StreamState is the state that a client builds from events: the rows of each watch, by name.
type StreamState map[string]map[string]string

// Apply applies an event as the manual says.
func (p StreamState) Apply(e Event) {
	switch e.Name {
	case "reset":
		clear(p)
	case "state":
		p[e.Data.Watch] = RowsByName(e.Data.Watch, e.Data.Value)
	case "change":
		rows := maps.Clone(p[e.Data.Watch])
		for _, name := range e.Data.Deleted {
			delete(rows, name)
		}
		maps.Copy(rows, RowsByName(e.Data.Watch, e.Data.Set))
		p[e.Data.Watch] = rows
	}
}

// RowsByName returns the rows of an ordinary response, by the names that events give them.
func RowsByName(watch string, value any) map[string]string {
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
