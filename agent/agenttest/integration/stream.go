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

// Stream is an open change stream from /v1/watch.
type Stream struct {
	Body io.ReadCloser
	in   *bufio.Reader
}

// OpenStream opens a change stream, which ends when ctx is done. If last is not empty, the stream
// resumes after the event with that ID.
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

// WatchChanges is like [OpenStream], but fails the test on an error. The stream ends with the
// test, or after a minute.
func WatchChanges(t testing.TB, a *agenttest.Agent, query, last, token string) *Stream {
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
				e.Name = fmt.Sprintf("%v in %s", err, value) // an invalid name, so that the test fails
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

// Apply updates the state with an event, following the manual's rules for clients.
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

// RowsByName splits a decoded HTTP response into JSON rows, keyed by the names that stream events
// use for those rows.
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
