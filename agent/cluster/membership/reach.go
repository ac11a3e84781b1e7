package membership

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/muster-sd/muster/agent/cluster/leader"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/mvcc"
)

// ServeReach serves the leader's request to ping a list of members. It replies with the names of
// the members that respond.
func (i *Inspector) ServeReach(ctx context.Context, _ *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	var names []string
	if err := json.Unmarshal(body, &names); err != nil {
		return &mvcc.Error{Code: mvcc.Invalid, Text: "cannot read the names of the members to ping: " + err.Error()}
	}
	if len(names) > leader.MaxReach {
		return &mvcc.Error{Code: mvcc.TooLarge, Text: fmt.Sprintf("%d members to ping exceed the limit of %d", len(names), leader.MaxReach)}
	}
	return method.SendJSON(send, i.Members.Reach(ctx, names))
}

// maxBlindRounds is how often [Inspector.Reach] repeats its pings while it hears from nobody.
const maxBlindRounds = 10

// Reach pings the named members from this server and from all other servers, and returns the
// members that responded to any of them. A server that replies too late contributes no names.
//
// If neither a member nor another server has responded, the round says nothing about the members. This
// server may be cut off from gossip, and the replies of the other servers may be late or lost with their
// connections. A leader has a quorum, so some other voter is running, and Reach repeats the round.
func (i *Inspector) Reach(ctx context.Context, names []string) map[string]bool {
	for round := 1; ; round++ {
		reached, replies := i.reachOnce(ctx, names)
		if len(reached) > 0 || replies > 0 || round == maxBlindRounds || !i.hasOtherVoters() || !backoff.Sleep(ctx, i.Members.ReachTime()) {
			return reached
		}
	}
}

func (i *Inspector) hasOtherVoters() bool {
	return slices.ContainsFunc(i.Members.Peers(), func(p consensus.Peer) bool { return p.Voter && p.ID != i.Members.ID })
}

// reachOnce runs one round of pings. replies is the number of other servers that have taken part.
func (i *Inspector) reachOnce(ctx context.Context, names []string) (reached map[string]bool, replies int) {
	type result struct {
		reached []string
		replies int
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	query, _ := json.Marshal(names) // encoding strings cannot fail
	servers, timeout := i.Members.Servers(), i.Members.ReachTime(names...)+i.Members.ReachTime()
	results, asked := make(chan result, len(servers)+1), 1
	go func() { results <- result{reached: i.Members.Reach(ctx, names)} }()
	for _, s := range servers {
		if s.ID == i.Members.ID || s.Status == gossip.Left || i.Members.Crashed(s.Name) {
			continue
		}
		asked++
		go func() {
			// The call takes one round trip, and the members may be that much farther from the other server.
			ctx, cancel := context.WithTimeout(ctx, timeout+2*i.Members.RoundTrip(&s))
			defer cancel()
			var r result
			if body, err := i.Servers.Call(ctx, s.ID, method.Reach.Request(query)); err == nil && json.Unmarshal(body, &r.reached) == nil {
				r.replies = 1
			}
			results <- r
		}()
	}
	reached = map[string]bool{}
	for ; asked > 0 && len(reached) < len(names); asked-- {
		r := <-results
		replies += r.replies
		for _, name := range r.reached {
			reached[name] = true
		}
	}
	return reached, replies
}
