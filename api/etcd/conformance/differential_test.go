package conformance

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"regexp"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
)

var (
	seed   = flag.Uint64("seed", 1, "the seed of TestDifferentialRandom")
	rounds = flag.Int("rounds", 20, "rounds of 100 random requests at each kind of agent")
)

// Muster and etcd agree on random requests at a leader, a follower and a client agent.
func TestDifferentialRandom(t *testing.T) {
	t.Parallel()
	etcd := startEtcd(t, 1)[0]
	g := &generator{Rand: rand.New(rand.NewPCG(*seed, 0)), current: 1}
	for _, endpoint := range startRoles(t) {
		p, events := newPair(t, etcd.endpoint, endpoint), 0
		p.do(&pb.RangeRequest{Key: g.key()}) // brings the server up to date for serializable reads
		for range *rounds {
			events += randomRound(p, g)
		}
		t.Logf("seed %d: compared %d responses and %d events", *seed, p.compared, events)
	}
}

// randomRound sends random requests and watches to both servers, and returns the number of watch
// events. It compacts only after its watches have ended, because the result would otherwise depend
// on timing.
func randomRound(p *pair, g *generator) (events int) {
	w := p.openWatch()
	for range 100 {
		if g.oneIn(10) {
			w.create(g.watch())
		}
		request := g.request()
		g.current = max(g.current, p.do(request))
		if r, ok := request.(*pb.RangeRequest); ok {
			p.do(streamedRange{r})
		}
	}
	for range 2 { // reaches the start of every watch
		g.current = p.do(&pb.PutRequest{Key: g.key()})
	}
	events = w.finish(g.current)
	if r := (&pb.CompactionRequest{Revision: max(1, g.revision())}); p.do(r) != 0 {
		g.compacted = r.Revision
	}
	return events
}

func startPair(t *testing.T) *pair {
	muster := startMuster(t, 1, 0, "")
	awaitReads(t, muster)
	return newPair(t, startEtcd(t, 1)[0].endpoint, muster[0].endpoint)
}

// Muster and etcd agree on invalid requests, limits and alarms.
func TestDifferentialLimits(t *testing.T) {
	t.Parallel()
	p := startPair(t)
	const get, put = `success {request_range {key: "a"}} `, `success {request_put {key: "a"}} `
	nest := func(depth int, inner string) string {
		return strings.Repeat("success {request_txn {", depth) + inner + strings.Repeat("}}", depth)
	}
	large := func(kib int) string { return fmt.Sprintf(`key: "large" value: %q`, strings.Repeat("x", kib<<10)) }
	for _, group := range []struct {
		request proto.Message
		texts   []string
	}{
		{&pb.PutRequest{}, []string{``, `key: "a"`, `key: "a" lease: 9`, `key: "b" ignore_lease: true`, large(1535), large(1536), large(2048)}},
		{&pb.RangeRequest{}, []string{``, `range_end: "z"`, `key: "a" sort_order: 9`, `key: "a" sort_target: 9`, `key: "a" revision: -5`}},
		{&pb.DeleteRangeRequest{}, []string{``, `range_end: "z"`, `key: "z" range_end: "a"`}},
		{&pb.TxnRequest{}, []string{
			``, `success {}`, `compare {}`, `failure {request_put {}}`, put + put, put + nest(1, put),
			strings.Repeat(get, 128), strings.Repeat(get, 129), strings.Repeat(`compare {key: "a"} `, 129),
			strings.Repeat(get, 63) + nest(1, strings.Repeat(get, 64)), strings.Repeat(get, 63) + nest(1, strings.Repeat(get, 65)),
			nest(16, put), nest(127, put), nest(128, put), "failure {request_put {" + large(1536) + "}}",
		}},
		{&pb.CompactionRequest{}, []string{`revision: 99`, `revision: -1`, `revision: 2 physical: true`, `revision: 2`, ``}},
		{&pb.LeaseGrantRequest{}, []string{`ID: 1 TTL: 9000000001`, `ID: 1 TTL: 9000000000`, `ID: 1 TTL: 5`, `ID: 2 TTL: 1`, `ID: 3`, `ID: 4 TTL: -1`}},
		{&pb.LeaseRevokeRequest{}, []string{``, `ID: 9`}},
		{&pb.AlarmRequest{}, []string{``, `action: ACTIVATE memberID: 1 alarm: NOSPACE`, ``}},
		{&pb.PutRequest{}, []string{`key: "a"`}},
		{&pb.TxnRequest{}, []string{get, put}},
		{&pb.LeaseGrantRequest{}, []string{`ID: 5 TTL: 60`}},
		{&pb.DeleteRangeRequest{}, []string{`key: "a"`}},
		{&pb.AlarmRequest{}, []string{`action: DEACTIVATE memberID: 2 alarm: NOSPACE`, `action: DEACTIVATE memberID: 1 alarm: NOSPACE`, ``}},
		{&pb.PutRequest{}, []string{`key: "a"`}},
	} {
		for _, text := range group.texts {
			check(t, prototext.Unmarshal([]byte(text), group.request))
			p.do(group.request)
		}
	}
}

// Muster and etcd agree on fragments, and on watches that start at or before a compaction.
func TestDifferentialWatchBoundaries(t *testing.T) {
	t.Parallel()
	p, all := startPair(t), []byte{0}
	for i := range byte(5) {
		p.do(&pb.PutRequest{Key: []byte{'a' + i}, Value: make([]byte, 1<<20)})
	}
	p.do(streamedRange{&pb.RangeRequest{Key: all, RangeEnd: all, Limit: 4}})
	w := p.openWatch()
	w.create(&pb.WatchCreateRequest{RangeEnd: all, PrevKv: true, Fragment: true})
	w.create(&pb.WatchCreateRequest{RangeEnd: all, PrevKv: true})
	w.create(&pb.WatchCreateRequest{RangeEnd: all, StartRevision: -1})
	revision := p.do(&pb.DeleteRangeRequest{Key: all, RangeEnd: all})
	w.finish(revision)

	p.do(&pb.CompactionRequest{Revision: revision, Physical: true})
	w = p.openWatch()
	w.create(&pb.WatchCreateRequest{RangeEnd: all, StartRevision: revision, PrevKv: true})
	if events := w.finish(revision); events != 5 {
		t.Errorf("got %d deletions at the compacted revision, want 5", events)
	}
	w = p.openWatch()
	defer w.close()
	compacted := &pb.WatchCreateRequest{RangeEnd: all, StartRevision: revision - 1}
	w.create(compacted)
	w.compare(compacted, w.want.await(isControl), w.got.await(isControl))
}

// The JSON gateways agree on status codes, field names and the encoding of values.
func TestDifferentialGateway(t *testing.T) {
	t.Parallel()
	p, identity := startPair(t), regexp.MustCompile(`("(cluster_id|member_id|raft_term)":)"\d+"`)
	post := func(endpoint, path, body string) string {
		response, err := send(testContext(t), http.DefaultClient, "POST", "http://"+endpoint+path, body)
		check(t, err)
		defer response.Body.Close()
		var fields map[string]any
		check(t, json.NewDecoder(response.Body).Decode(&fields))
		if fields["error"] == fields["message"] {
			delete(fields, "error") // Muster repeats the message for older clients
		}
		sorted, err := json.Marshal(fields)
		check(t, err)
		return response.Status + " " + identity.ReplaceAllString(string(sorted), "${1}0")
	}
	for _, c := range []struct{ path, body string }{
		{"/v3/lease/grant", `{"ID": 7, "TTL": "3600"}`},
		{"/v3/lease/grant", `{"ID": 7, "TTL": 3600}`},
		{"/v3/kv/put", `{"key": "YQ==", "value": "/w==", "lease": 7, "unknown": 1}`},
		{"/v3beta/kv/put", `{"key": "YQ==", "prevKv": true}`},
		{"/v3/kv/put", ``},
		{"/v3/kv/range", `{"key": "AA==", "range_end": "AA==", "sort_order": "DESCEND", "sort_target": 1}`},
		{"/v3/kv/range", `{"key": "YQ==", "revision": 99}`},
		{"/v3/kv/txn", `{"compare": [{"key": "Yg==", "target": "CREATE", "create_revision": 0}], "success": [{"request_put": {"key": "Yg=="}}]}`},
		{"/v3/watch", `{"create_request": {"key": "YQ=="}}`},
		{"/v3/kv/deleterange", `{"key": "YQ==", "prev_kv": true}`},
		{"/v3/kv/compaction", `{"revision": 3}`},
		{"/v3/lock/lock", `{"name": "bg==", "lease": 7}`},
		{"/v3/lock/lock", `{"name": "bg==", "lease": 8}`},
		{"/v3beta/lock/unlock", `{"key": "bi83"}`},
		{"/v3/election/leader", ``},
		{"/v3/election/campaign", `{"name": "ZQ==", "lease": "7", "value": "YQ=="}`},
		{"/v3/election/proclaim", `{"leader": {"key": "ZS83", "rev": 8, "lease": 7}, "value": "Yg=="}`},
		{"/v3/election/leader", `{"name": "ZQ=="}`},
		{"/v3/election/observe", `{"name": "ZQ=="}`},
		{"/v3/election/resign", `{"leader": null}`},
		{"/v3/election/resign", `{"leader": {"key": "ZS83", "rev": "8", "lease": 7}}`},
		{"/v3/lease/keepalive", `{"ID": 7}`},
		{"/v3/lease/leases", `{}`},
		{"/v3/kv/lease/revoke", `{"ID": 7}`},
		{"/v3/lease/revoke", `{"ID": 7}`},
		{"/v3/lease/timetolive", `{"ID": 7}`},
		{"/v3/auth/authenticate", `{"name": "a", "password": "b"}`},
	} {
		if want, got := post(p.etcd.Target(), c.path, c.body), post(p.muster.Target(), c.path, c.body); got != want {
			t.Errorf("%s %s\netcd:   %s\nMuster: %s", c.path, c.body, want, got)
		}
	}
}
