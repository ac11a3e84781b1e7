package events

import (
	"fmt"
	"log/slog"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"uuid"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
)

// open returns a running Log for the node "web-7", which has the services "db" and "web". The log
// receives every event that it fires.
func open(t *testing.T) *Log {
	t.Helper()
	a := new(agent)
	a.log = New(Config{Node: "web-7", Cluster: a, Taken: map[string]func([]byte){"taken": func([]byte) {}}, Logger: slog.New(slog.DiscardHandler)})
	go func() { _ = a.log.Run(t.Context(), a) }()
	return a.log
}

// agent is the only member of its cluster.
type agent struct {
	log   *Log
	clock uint64
}

func (a *agent) AnnounceEvent(payload []byte) error {
	a.clock++
	a.log.Hear(a.clock, payload)
	return nil
}

func (a *agent) Services() []*catalog.Service {
	return []*catalog.Service{{Name: "db"}, {Name: "web", Tags: []string{"v1", "blue"}}}
}

func names(list []*apitype.Event) string {
	var out []string
	for _, e := range list {
		out = append(out, e.Name)
	}
	return strings.Join(out, " ")
}

// An agent retains only the events whose filters match its node and services.
func TestAudience(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := open(t)
		for _, tc := range []struct {
			name               string
			node, service, tag string
			kept               bool
		}{
			{"for all", "", "", "", true},
			{"for a part of the node's name", "eb-", "", "", true},
			{"for another node", "^eb", "", "", false},
			{"for a service", "", "^w", "", true},
			{"for a service that is elsewhere", "", "cache", "", false},
			{"for a tag of a service", "", "web", "^v[12]$", true},
			{"for a tag of another service", "", "db", "v1", false},
			{"for a service on another node", "mail", "web", "", false},
			{"taken", "", "", "", false},
		} {
			fired, err := l.Fire(apitype.Event{Name: tc.name, Payload: []byte("p"), NodeFilter: tc.node, ServiceFilter: tc.service, TagFilter: tc.tag})
			if err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			list, _ := l.Events()
			if kept := len(list) > 0 && list[len(list)-1].ID == fired.ID; kept != tc.kept {
				t.Errorf("an event %s is kept: %v", tc.name, kept)
			} else if kept {
				fired.LTime = list[len(list)-1].LTime
				if fired.LTime == 0 || !reflect.DeepEqual(fired, list[len(list)-1]) {
					t.Errorf("sent %+v, got %+v", fired, list[len(list)-1])
				}
			}
		}
	})
}

// The latest 256 events are retained, and a list that Events has returned never changes.
func TestEventsThatAreKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := open(t)
		_, next := l.Events()
		for i := range 258 {
			if _, err := l.Fire(apitype.Event{Name: fmt.Sprint(i)}); err != nil {
				t.Fatal(err)
			}
			<-next
			list, after := l.Events()
			if next = after; i == 1 {
				defer func() {
					if names(list) != "0 1" {
						t.Errorf("an old list became %q", names(list))
					}
				}()
			}
		}
		list, _ := l.Events()
		if len(list) != 256 || list[0].Name != "2" || list[255].Name != "257" {
			t.Errorf("%d events are kept: %s", len(list), names(list))
		}
	})
}

// Fire rejects an oversized or invalid event with an error that gives the reason.
func TestRefusedEvents(t *testing.T) {
	l := open(t)
	for _, tc := range []struct {
		event apitype.Event
		want  string
	}{
		{apitype.Event{Name: "a", Payload: make([]byte, 490)}, "Event of 514 bytes (payload: 490) exceeds configured limit of 512 bytes"},
		{apitype.Event{Name: strings.Repeat("a", 600)}, "exceeds configured limit of 512 bytes"},
		{apitype.Event{Name: "a", TagFilter: "v1"}, "Cannot provide tag filter without service filter"},
		{apitype.Event{Name: "a", NodeFilter: "("}, "Invalid node filter: error parsing regexp: missing closing ): `(`"},
		{apitype.Event{Name: "a", ServiceFilter: "a", TagFilter: "["}, "Invalid tag filter: error parsing regexp: missing closing ]: `[`"},
		{apitype.Event{Name: "a", ServiceFilter: strings.Repeat(`\pL{1000}`, 40)}, "Invalid service filter: it expands to 40002 instructions; the limit is 1000"},
		{apitype.Event{Name: "a", ServiceFilter: strings.Repeat("(", 200) + "a" + strings.Repeat("{9})", 200)}, "exceeds configured limit"},
		{apitype.Event{Name: "a", ServiceFilter: strings.Repeat("(", 80) + "a" + strings.Repeat("{9})", 80)}, "invalid repeat count"},
	} {
		if _, err := l.Fire(tc.event); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("got %v, want %q", err, tc.want)
		}
	}
	if _, err := l.Fire(apitype.Event{Name: "largest", Payload: make([]byte, 400), NodeFilter: strings.Repeat("n", 80)}); err != nil {
		t.Errorf("an event that others take is refused: %v", err)
	}
}

func FuzzDecode(f *testing.F) {
	id := uuid.UUID{1, 2, 3}
	f.Add(encode(id, &apitype.Event{Name: "deploy", Payload: []byte("build 42"), NodeFilter: "a", ServiceFilter: "b", TagFilter: "c"}))
	f.Add([]byte{formatVersion})
	f.Add([]byte{2, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		e, err := decode(b)
		if err != nil {
			return
		}
		again, err := decode(encode(uuid.UUID(b[1:17]), e))
		if err != nil || !reflect.DeepEqual(e, again) {
			t.Errorf("%+v became %+v, %v", e, again, err)
		}
	})
}
