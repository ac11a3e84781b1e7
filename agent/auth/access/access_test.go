package access

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/auth/enforce"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/limit/cache/cachetest"
	"github.com/muster-sd/muster/internal/mvcc"
)

// servers is a fake Reader that returns the permissions of tokens, or err.
type servers struct {
	tokens map[string]*acl.Granted
	meta   mvcc.Meta
	err    error
	asked  int
}

func (s *servers) Read(_ context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	s.asked++
	name := o.Token
	if a := q.(*acl.GrantsQuery).Accessor; a != "" {
		name = a
	}
	switch g := s.tokens[name]; {
	case s.err != nil:
		return nil, s.meta, s.err
	case g == nil:
		return nil, s.meta, &mvcc.Error{Code: mvcc.Denied, Text: "ACL not found"}
	default:
		return g, s.meta, nil
	}
}

// TestClient resolves tokens on a client agent, with and without reachable servers.
func TestClient(t *testing.T) {
	known := map[string]*acl.Granted{
		"reader":  {Accessor: "r", Grants: []acl.GrantedRules{{Policy: "p", Rules: `agent_prefix "" { policy = "read" }`}}},
		"expired": {Accessor: "e", ExpiresAt: 1, Open: true},
		"broken":  {Accessor: "b", Open: true, Grants: []acl.GrantedRules{{Policy: "p", Rules: `agent "x" {`}}},
		"off":     {},
	}
	lost := &mvcc.Error{Code: mvcc.NoLeader, Text: "no server can be reached"}
	leader, before := mvcc.Meta{KnownLeader: true}, mvcc.Meta{LastContact: time.Minute}
	const open, may, mayNot, refused = "open", "may", "may not", "refused"
	for _, c := range []struct {
		name, token string
		meta        mvcc.Meta
		err         *mvcc.Error
		down        Down
		want        string
	}{
		{"known", "reader", leader, nil, Down{Policy: "deny"}, may},
		{"unknown", "guess", leader, nil, Down{Policy: "allow"}, refused},
		{"expired", "expired", leader, nil, Down{Policy: "allow"}, refused},
		{"unreadable rules", "broken", leader, nil, Down{Policy: "allow"}, refused},
		{"off at the servers", "off", leader, nil, Down{Policy: "allow"}, refused},
		{"recovery", "recovery", before, lost, Down{Policy: "deny"}, may},
		{"down, known, allow", "reader", before, nil, Down{Policy: "allow", TTL: time.Second}, open},
		{"down, known, deny", "reader", before, nil, Down{Policy: "deny", TTL: time.Second}, refused},
		{"down, known for a moment, deny", "reader", before, nil, Down{Policy: "deny", TTL: time.Hour}, may},
		{"down, known, extend", "reader", before, nil, Down{Policy: "extend-cache", TTL: time.Second}, may},
		{"down, known, async", "reader", before, nil, Down{Policy: "async-cache", TTL: time.Second}, may},
		{"down, unknown, allow", "guess", before, lost, Down{Policy: "allow"}, open},
		{"down, unknown, deny", "guess", before, lost, Down{Policy: "deny", Open: true}, refused},
		{"down, unknown, extend", "guess", before, lost, Down{Policy: "extend-cache"}, refused},
		{"down, unknown, extend, open", "guess", before, lost, Down{Policy: "extend-cache", Open: true}, open},
	} {
		t.Run(c.name, func(t *testing.T) {
			from := &servers{tokens: known, meta: c.meta}
			if c.err != nil {
				from.err = c.err
			}
			again := &servers{err: lost} // a denied token is looked up a second time
			a := Client(cachetest.Pool(), "n1", func() string { return "recovery" }, again, from, link(0), c.down, time.Now)
			authorizer, err := a.Authorizer(t.Context(), c.token)
			got := refused
			switch {
			case err != nil:
			case authorizer.Decide(acl.Key, "x", acl.Write).Allowed:
				got = open
			case authorizer.Decide(acl.Agent, "n1", acl.Read).Allowed:
				got = may
			default:
				got = mayNot
			}
			if got != c.want {
				t.Errorf("%s, want %s (%v)", got, c.want, err)
			}
			if c.token == "recovery" && (from.asked+again.asked > 0 || !authorizer.Decide(acl.Agent, "n1", acl.Write).Allowed || authorizer.Decide(acl.Agent, "n2", acl.Read).Allowed) {
				t.Errorf("the recovery token is for this agent alone, and no server is asked (%d were)", from.asked+again.asked)
			}
		})
	}
	from := &servers{tokens: known, meta: leader}
	a := Client(cachetest.Pool(), "n1", func() string { return "" }, from, from, link(0), Down{}, time.Now)
	if _, err := a.Authorizer(t.Context(), ""); mvcc.CodeOf(err) != mvcc.Denied {
		t.Errorf("no token is the recovery token: %v", err)
	}
	if authorizer, err := a.AuthorizerOf(t.Context(), "root", "reader"); err != nil || authorizer.Accessor != "r" {
		t.Errorf("the owner of another token: %+v, %v", authorizer, err)
	}
}

// TestServer resolves tokens on a server that has no leader yet, and on one whose view lacks a new
// token.
func TestServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		led := false
		view := func(ctx context.Context, o mvcc.ReadOptions) (*state.View, mvcc.Meta, error) {
			if !led {
				<-ctx.Done()
				return nil, mvcc.Meta{}, ctx.Err()
			}
			return state.NewMachine().View(), mvcc.Meta{}, nil
		}
		others := &servers{tokens: map[string]*acl.Granted{"new": {Accessor: "n", Open: true}}}
		a := Server("n1", func() string { return "recovery" }, others, view, enforce.New(enforce.Config{Caches: cachetest.Pool()}))
		if _, err := a.Authorizer(t.Context(), "new"); mvcc.CodeOf(err) != mvcc.NoLeader {
			t.Errorf("without a leader: %v", err)
		}
		if _, err := a.Authorizer(t.Context(), "recovery"); err != nil {
			t.Errorf("the recovery token: %v", err)
		}
		led = true
		if authorizer, err := a.Authorizer(t.Context(), "new"); err != nil || authorizer.Accessor != "n" {
			t.Errorf("a new token: %v", err)
		}
		if _, err := a.Authorizer(t.Context(), "guess"); mvcc.CodeOf(err) != mvcc.Denied {
			t.Errorf("an unknown token: %v", err)
		}
	})
}

func TestResetFile(t *testing.T) {
	f := ResetFile{Path: filepath.Join(t.TempDir(), ResetFileName), Logger: slog.New(slog.DiscardHandler)}
	for _, c := range []struct {
		content string
		want    uint64
		fails   bool
	}{{"", 0, true}, {"x", 0, true}, {"0", 0, true}, {"12\n", 12, false}} {
		if err := os.WriteFile(f.Path, []byte(c.content), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := f.Index(); got != c.want || (err != nil) != c.fails {
			t.Errorf("%q is %d, %v", c.content, got, err)
		}
	}
	f.Used()
	if got, err := f.Index(); got != 0 || err != nil {
		t.Errorf("no file is %d, %v", got, err)
	}
}

func TestResetFileEncodings(t *testing.T) {
	f := ResetFile{Path: filepath.Join(t.TempDir(), ResetFileName)}
	for _, content := range []string{"\xef\xbb\xbf42\r\n", "\xff\xfe4\x002\x00\r\x00\n\x00"} {
		if err := os.WriteFile(f.Path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if index, err := f.Index(); index != 42 || err != nil {
			t.Errorf("%q: got %d, %v; want 42", content, index, err)
		}
	}
}

// slowLeader never responds.
type slowLeader struct{}

func (slowLeader) Read(ctx context.Context, _ mvcc.ReadOptions, _ any) (any, mvcc.Meta, error) {
	<-ctx.Done()
	return nil, mvcc.Meta{}, ctx.Err()
}

func TestOnlyTheLeaderDeniesAnUnknownToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		behind := &servers{tokens: map[string]*acl.Granted{"expired": {Accessor: "e", ExpiresAt: 1}}, meta: mvcc.Meta{KnownLeader: true}}
		for name, c := range map[string]struct {
			token         string
			local, leader Reader
			want          mvcc.Code
		}{
			"slow leader": {"new", behind, slowLeader{}, mvcc.RetryLater},
			"rate limit":  {"new", behind, &servers{err: &mvcc.Error{Code: mvcc.RetryElsewhere}}, mvcc.RetryLater},
			"confirmed":   {"guess", behind, behind, mvcc.Denied},
			"expired":     {"expired", behind, slowLeader{}, mvcc.Denied},
			"down policy": {"new", &servers{err: &mvcc.Error{Code: mvcc.NoLeader}}, slowLeader{}, mvcc.Denied},
		} {
			_, err := Client(cachetest.Pool(), "n1", func() string { return "" }, c.leader, c.local, link(0), Down{Policy: "deny"}, time.Now).Authorizer(t.Context(), c.token)
			if mvcc.CodeOf(err) != c.want || !errors.Is(err, &mvcc.Error{Code: mvcc.Denied}) || c.want != mvcc.Denied && strings.Contains(err.Error(), "ACL not found") {
				t.Errorf("%s: got code %d, want %d: %v", name, mvcc.CodeOf(err), c.want, err)
			}
		}
	})
}

// distant is a Reader whose responses take roundTrip to arrive.
type distant struct {
	Reader
	roundTrip time.Duration
}

func (d distant) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	select {
	case <-time.After(d.roundTrip):
		return d.Reader.Read(ctx, o, q)
	case <-ctx.Done():
		return nil, mvcc.Meta{}, ctx.Err()
	}
}

func TestDistantLeaderResolvesANewToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := distant{&servers{tokens: map[string]*acl.Granted{"new": {Accessor: "n"}}}, 1200 * time.Millisecond}
		a := Client(cachetest.Pool(), "n1", func() string { return "" }, leader, &servers{}, link(leader.roundTrip), Down{Policy: "deny"}, time.Now)
		if _, err := a.Authorizer(t.Context(), "new"); err != nil {
			t.Error(err)
		}
	})
}

// link is a link to servers with a fixed round-trip time.
type link time.Duration

func (l link) PreferredRoundTrip() time.Duration { return time.Duration(l) }
