package membership

import (
	"bytes"
	"context"
	"encoding/binary"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/transport/rpc"
)

const (
	// linksRequest begins the body of a status request that also asks for [ServerStats.Links]. The
	// number of live members that the caller sees follows in four bytes.
	linksRequest = "links"
	// linkTimeout is how long a server waits for a response when it tests a link.
	linkTimeout = time.Second
)

// Links asks another server to test its links to the voters. The result says for each voter's ID
// whether that server's link to the voter works. A link whose test was inconclusive has no entry.
func (i *Inspector) Links(ctx context.Context, id string) (map[string]bool, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*linkTimeout)
	defer cancel()
	stats, err := i.fetch(ctx, id, binary.BigEndian.AppendUint32([]byte(linksRequest), uint32(i.Members.Live())))
	return stats.Links, err
}

// parseLinksRequest returns the caller's number of live members, if body asks for a test of the
// links.
func parseLinksRequest(body []byte) (live int, ok bool) {
	count, ok := bytes.CutPrefix(body, []byte(linksRequest))
	if !ok || len(count) != 4 {
		return 0, false
	}
	return int(binary.BigEndian.Uint32(count)), true
}

// testLinks calls all voters concurrently, and returns the result for [Inspector.Links]. leaderLive
// is the number of live members that the leader sees.
func (i *Inspector) testLinks(ctx context.Context, voters []string, leaderLive int) map[string]bool {
	ctx, cancel := context.WithTimeout(ctx, linkTimeout)
	defer cancel()
	var (
		mu    sync.Mutex
		calls sync.WaitGroup
		links = map[string]bool{}
	)
	for _, id := range voters {
		calls.Go(func() {
			_, err := i.Status(ctx, id)
			test := linkTest{
				responded: err == nil, connected: rpc.Throttled(err) || i.Client.Reachable(id),
				failedInGossip: i.hasFailed(id), live: i.Members.Live(), leaderLive: leaderLive,
			}
			if works, known := test.result(); known {
				mu.Lock()
				defer mu.Unlock()
				links[id] = works
			}
		})
	}
	calls.Wait()
	return links
}

// linkTest holds this server's observations of its link to one voter.
type linkTest struct {
	// responded is true if the voter responded to a call in time. connected is false if this server
	// can get no connection to the voter.
	responded, connected bool
	failedInGossip       bool
	// live and leaderLive are the numbers of live members that this server and the leader see.
	live, leaderLive int
}

// result reports whether the link works. known is false if the test is inconclusive.
func (t linkTest) result() (works, known bool) {
	switch {
	case !t.responded && !t.connected:
		return false, true
	case t.failedInGossip:
		// Unless this server sees more members than the leader, this server may be the one that is
		// cut off from gossip. As the next leader, it would not notice hosts that fail.
		return false, t.live > t.leaderLive
	}
	// A voter that is connected but responds late may just be busy. The load would follow the
	// leadership to another server, so a late response is no reason for a transfer.
	return t.responded, t.responded
}

// hasFailed reports whether gossip lists the server with the ID as failed.
func (i *Inspector) hasFailed(id string) bool {
	m, known := i.Members.Server(id)
	return known && m.Status == gossip.Failed
}
