package membership

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/internal/method"
	"github.com/muster-sd/muster/agent/leader"
	"github.com/muster-sd/muster/agent/peer"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/kv/mvcc"
)

// AnswerReach serves the leader's request to ping a list of members. It replies with the names of
// the members that respond.
func (i *Inspector) AnswerReach(ctx context.Context, _ *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	var names []string
	if err := json.Unmarshal(body, &names); err != nil {
		return &mvcc.Error{Code: mvcc.Invalid, Text: "cannot read the names of the members to ping: " + err.Error()}
	}
	if len(names) > leader.MaxReach {
		return &mvcc.Error{Code: mvcc.TooLarge, Text: fmt.Sprintf("%d members to ping exceed the limit of %d", len(names), leader.MaxReach)}
	}
	return peer.SendJSON(send, i.Members.Reach(ctx, names))
}

// Reach pings the named members from this server and from all other servers, and returns the
// members that responded to any of them. A server that replies too late, or runs an earlier
// release, contributes no names.
func (i *Inspector) Reach(ctx context.Context, names []string) map[string]bool {
	ctx, cancel := context.WithTimeout(ctx, 2*i.Members.ReachTime())
	defer cancel()
	query, _ := json.Marshal(names) // encoding strings cannot fail
	servers := i.Members.Servers()
	results, asked := make(chan []string, len(servers)+1), 1
	go func() { results <- i.Members.Reach(ctx, names) }()
	for _, s := range servers {
		if s.ID == i.Members.ID || s.Status == gossip.Left || i.Members.Crashed(s.Name) {
			continue
		}
		asked++
		go func() {
			var reached []string
			if body, err := i.Call(ctx, s.ID, method.Reach.Request(query)); err == nil {
				_ = json.Unmarshal(body, &reached)
			}
			results <- reached
		}()
	}
	reached := map[string]bool{}
	for ; asked > 0 && len(reached) < len(names); asked-- {
		for _, name := range <-results {
			reached[name] = true
		}
	}
	return reached
}
