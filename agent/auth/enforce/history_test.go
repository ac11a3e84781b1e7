package enforce

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// newServerWithHistory returns a server on which keys below "app/" changed after the returned index.
// The token "early" could always read those keys. The token "new" was created between the changes,
// and the token "widened" got access at that time.
func newServerWithHistory(t *testing.T) (*server, uint64) {
	const app, services = `key_prefix "app/" { policy = "read" }`, `service_prefix "" { policy = "read" }`
	s := newServer(t)
	set := func(key, value string) { s.apply(&kv.Set{Key: "app/" + key, Value: []byte(value)}) }
	early := acl.Policy{ID: id(int(s.index) + 1000), Name: "early", Rules: app + services}
	s.token("early", app)
	widened := acl.Policy{ID: id(int(s.index) + 1000), Name: "widened", Rules: app}
	s.token("widened", services)
	s.apply(&kv.Write{Op: kv.TxnOp{Verb: kv.VerbLock, Key: "app/deleted", Value: []byte("old"), Session: "s-open"}})
	set("overwritten", "old")
	set("kept", "one")
	index := s.index
	s.apply(&kv.Delete{Key: "app/deleted"})
	set("overwritten", "one")
	s.apply(&kv.Delete{Key: "other/b"})
	s.token("new", app)
	s.token("manager", `acl = "write" `+app)
	s.apply(&acl.SetPolicy{Policy: widened})
	s.apply(&acl.SetPolicy{Policy: early})
	set("overwritten", "two")
	set("kept", "two")
	return s, index
}

// readAt is like [server.read] for a point-in-time read.
func (s *server) readAt(token string, index uint64, q any) string {
	s.t.Helper()
	then, _, err := s.View().AsOf(mvcc.PointInTime{Index: index}, s.now)
	if err == nil {
		then, err = s.ConcealHistory(then, token)
	}
	if err != nil {
		s.t.Fatal(err)
	}
	q, f, err := s.Authorize(then, token, q)
	if f == nil {
		f = func(whole any) (any, bool) { return whole, false }
	}
	var value any
	if err == nil {
		value, _, err = then.QueryFiltered(q, f)
	}
	if err != nil {
		return err.Error()
	}
	shown, _ := json.Marshal(value)
	return string(shown)
}

func TestHistoryBeginsWithAccess(t *testing.T) {
	const old, one, refused = "b2xk", "b25l", "before the token could read it" // the values are in Base64
	s, index := newServerWithHistory(t)
	stream := func(kind int, name string, since uint64) any {
		return &health.Changes{Of: []health.Watched{{Kind: health.WatchNodes}, {Kind: kind, Name: name}}, Since: since}
	}
	for _, c := range []struct {
		at     uint64
		q      any
		secret string // is shown only to a token that had access in time
		want   string // is shown to the other tokens
	}{
		{index, &kv.Get{Key: "app/deleted"}, old, "null"},
		{index, &kv.Get{Key: "app/overwritten"}, old, refused},
		{index, &kv.Get{Key: "app/kept"}, "", one},
		{index + 2, &kv.Get{Key: "app/overwritten"}, "", one},
		{index, &kv.List{Prefix: "app/"}, old, refused},
		{index, &kv.List{Prefix: "app/d"}, "deleted", ""},
		{index, &kv.Keys{}, "deleted", "overwritten"},
		{index, &kv.Locks{}, "deleted", "[]"},
		{index, &health.Transaction{Ops: []health.TxnOp{{KV: &kv.TxnOp{Verb: kv.VerbGetTree, Key: "app/d"}}}}, old, ""},
		{index, &kv.History{Key: "app/overwritten"}, old, `"Steps":[]`},
		{s.index, &kv.History{Key: "app/deleted"}, `"Op":"delete"`, `"Steps":[]`},
		{s.index, &kv.History{Key: "app/overwritten"}, old, one},
		{s.index, &kv.History{Key: "app/overwritten"}, old, fmt.Sprint(`"Oldest":`, index+2)},
		{s.index, &kv.History{Key: "app/kept"}, "", one},
		{s.index, &kv.History{Key: "app/kept"}, "", `"Oldest":0`},
		{s.index, stream(health.WatchPrefix, "app/", index), old, refused},
		{s.index, stream(health.WatchKey, "app/deleted", index), old, refused},
		{s.index, stream(health.WatchKey, "app/kept", index), "", one},
		{s.index, stream(health.WatchPrefix, "app/k", index), "", one},
		{s.index, stream(health.WatchPrefix, "", index+2), "", one},
		{s.index, stream(health.WatchPrefix, "", 0), "", "app/kept"},
	} {
		q, _ := json.Marshal(c.q)
		for _, token := range []string{"early", "manager"} {
			if got := s.readAt(token, c.at, c.q); !strings.Contains(got, c.secret) || strings.Contains(got, refused) {
				t.Errorf("%T%s at %d shows the token %q %s, want %s", c.q, q, c.at, token, got, c.secret)
			}
		}
		for _, token := range []string{"new", "widened"} {
			if got := s.readAt(token, c.at, c.q); !strings.Contains(got, c.want) || (c.secret != "" && strings.Contains(got, c.secret)) {
				t.Errorf("%T%s at %d shows the token %q %s, want %s", c.q, q, c.at, token, got, c.want)
			}
		}
	}
}

func TestEvictedPastIsRefused(t *testing.T) {
	s, index := newServerWithHistory(t)
	then, _, _ := s.View().AsOf(mvcc.PointInTime{Index: index}, s.now)
	s.History().Limit(1)
	if _, err := s.ConcealHistory(then, "new"); mvcc.CodeOf(err) != mvcc.Compacted {
		t.Errorf("got %v", err)
	}
}
