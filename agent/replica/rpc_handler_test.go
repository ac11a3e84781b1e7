package replica

import (
	"bytes"
	"slices"
	"testing"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// A server must never encode a large result into a separate buffer for each caller.
func TestLargeResultIsCachedOrStreamed(t *testing.T) {
	service := func(size int) []health.Entry {
		return []health.Entry{{Checks: []*health.Check{{Output: string(make([]byte, size))}}}}
	}
	for name, c := range map[string]struct {
		q, value any
		streamed bool
	}{
		"not cacheable":           {&kv.List{}, []*kv.Entry{{Value: make([]byte, rpc.LargeBytes)}}, true},
		"cacheable":               {&health.ServiceQuery{}, service(rpc.LargeBytes), false},
		"too large for the cache": {&health.ServiceQuery{}, service(maxEncodedBytes / 4), true},
	} {
		h := NewRPCHandler(&Store{}, map[byte]method.Handler{})
		query, _ := state.EncodeQuery(c.q)
		first, err := h.encode(query, c.q, mvcc.Meta{Index: 1}, c.value)
		second, _ := h.encode(query, c.q, mvcc.Meta{Index: 1}, c.value)
		if err != nil || first.Digest == (rpc.Digest{}) || first.Digest != second.Digest || (first.Source != nil) != c.streamed {
			t.Fatalf("%s: got the digests %x and %x, streamed %t: %v", name, first.Digest, second.Digest, first.Source != nil, err)
		}
		body := bytes.NewBuffer(first.Body)
		if c.streamed {
			err = first.Source.Write(body)
		} else if &first.Body[0] != &second.Body[0] {
			t.Errorf("%s: each caller got its own copy", name)
		}
		if want, _ := state.EncodeQueryResult(c.value); err != nil || !bytes.Equal(body.Bytes(), want) {
			t.Errorf("%s: the body differs: %v", name, err)
		}
		if c.streamed && cache.Len(h.encoded) > 0 {
			t.Errorf("%s: the cache keeps the rows of a streamed result", name)
		}
	}
}

// Queries of the state are streamed by Handler.encode, but every other RPC builds its own reply. If
// this test fails for a new RPC whose reply can grow with the stored data, declare a query instead,
// or send the reply through rpc.NewReply or a Writer.
func TestNoOtherRPCBuildsAReplyThatGrowsWithTheData(t *testing.T) {
	streamed := []method.Method{method.Save, method.State, method.Subscribe, method.Differences, method.ListDifferences, method.Consumers, method.Relay}
	// The replies of these RPCs have a fixed limit, or grow only with the request or the number of agents.
	bounded := []method.Method{
		method.Committed, method.Stats, method.Admit, method.Keepalive, method.OperatorRead, method.OperatorChange, method.Upload,
		method.Restore, method.RestoreTarget, method.DryRestore, method.Status, method.Bootstrap, method.Reach, method.Examine,
		method.Report, method.Probe, method.FireEvent, method.Datacenters, method.Coordinates, method.Keyring, method.Resubscribe,
		method.RunChecks, method.ConsumerReport, method.Recheck, method.Witness, method.FindOriginal,
	}
	for _, m := range method.All {
		if !slices.Contains(streamed, m) && !slices.Contains(bounded, m) {
			t.Errorf("the reply of the RPC %#x is not known to be streamed or bounded", m.Number)
		}
	}
}
