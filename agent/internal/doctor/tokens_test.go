package doctor

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/access"
	"github.com/muster-sd/muster/agent/backoff"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/kv/mvcc"
)

// slowDenial is a server that takes this long to deny any token.
type slowDenial time.Duration

func (d slowDenial) Read(ctx context.Context, _ mvcc.ReadOptions, _ any) (any, mvcc.Meta, error) {
	if !backoff.Sleep(ctx, time.Duration(d)) {
		return nil, mvcc.Meta{}, ctx.Err()
	}
	return nil, mvcc.Meta{}, &mvcc.Error{Code: mvcc.Denied, Text: "ACL not found"}
}

func TestDeletedTokenNeverPassesForValid(t *testing.T) {
	for name, c := range map[string]struct {
		server, leader  time.Duration
		tokens, invalid int
	}{
		"a slow server":   {time.Second, 0, 1, 1},
		"a silent leader": {0, time.Hour, 1, 1},
		"a silent server": {time.Hour, 0, 1, 0},
		"many tokens":     {20 * time.Millisecond, 0, 1000, 1000},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), linkTimeout)
			defer cancel()
			a := access.Client("a", func() string { return "" }, slowDenial(c.leader), slowDenial(c.server), access.Down{}, time.Now)
			const servicesPerToken = 3
			var tokens []string
			for i := range servicesPerToken * c.tokens {
				tokens = append(tokens, fmt.Sprint(i%c.tokens))
			}
			tested, complete := testTokens(ctx, a, tokens)
			found := 0
			for _, token := range tokens {
				if tested[token].invalid {
					found++
				}
			}
			f, r := &findings{recent: true}, Report{Node: "a", Tokens: TokenFaults{Untested: !complete}}
			f.checkAgents([]gossip.Member{{Name: "a", Status: gossip.Alive}}, results{reports: map[string]received{"a": {Report: r}}})
			if admitted := strings.Contains(fmt.Sprint(f.unchecked), "tokens were tested on a"); found != servicesPerToken*c.invalid || admitted != (c.invalid < c.tokens) {
				t.Errorf("%s: %d are invalid, and the gaps are %v", name, found, f.unchecked)
			}
		})
	}
}

func TestManyTokensAreOnlyANoteOfTheDoctor(t *testing.T) {
	f := new(findings)
	if f.skipUnfinished([]Report{{Node: "a", Tokens: TokenFaults{TooMany: true}}}); len(f.unchecked) != 0 || len(f.notes) != 1 {
		t.Errorf("got the gaps %v and the notes %v", f.unchecked, f.notes)
	}
}
