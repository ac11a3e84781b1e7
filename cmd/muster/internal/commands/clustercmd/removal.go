package clustercmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

const (
	// removalWait is how long force-leave waits for the leader to remove a server. It is longer
	// than a round of Autopilot, whose next report says why a removal is waiting.
	removalWait = 3 * time.Second
	removalPoll = 100 * time.Millisecond
)

// raftID returns the node ID of a matching server in the Raft configuration. It returns "" if no
// server matches, or if the configuration cannot be read promptly.
func raftID(client *api.Client, matches func(*api.RaftServer) bool) string {
	ctx, cancel := context.WithTimeout(context.Background(), removalWait)
	defer cancel()
	config, err := client.Operator().RaftGetConfiguration((&api.QueryOptions{AllowStale: true}).WithContext(ctx))
	if err != nil {
		return ""
	}
	if i := slices.IndexFunc(config.Servers, matches); i >= 0 {
		return config.Servers[i].ID
	}
	return ""
}

// warnIfStillInRaft waits briefly for the leader to remove a server that was forced to leave. If
// the server stays in the Raft configuration, it prints the leader's reason.
func warnIfStillInRaft(w io.Writer, client *api.Client, name, id string) {
	for end := time.Now().Add(removalWait); time.Now().Before(end); time.Sleep(removalPoll) {
		if raftID(client, func(s *api.RaftServer) bool { return s.ID == id }) == "" {
			return
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), removalWait)
	defer cancel()
	var report autopilotReport
	_, _ = client.Raw().Query("/v1/operator/autopilot/state", &report, (&api.QueryOptions{}).WithContext(ctx)) // an error leaves the reason empty
	reason := cmp.Or(report.Servers[id].Reason, `only a leader can remove it; "muster status" shows whether there is one`)
	fmt.Fprintf(w, "Warning: %q is still in the Raft configuration: %s\n", name, cli.Printable(reason))
}
