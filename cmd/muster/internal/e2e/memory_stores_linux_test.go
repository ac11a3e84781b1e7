package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/miekg/dns"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// fillable is a store that a test can fill with incompressible values, and empty again.
type fillable struct {
	name  string
	put   func(i int) error
	clear func(count int) error
}

func fillableStores(s *protocolAgent) []fillable {
	const size = 400_000
	ctx, kv, tree := s.t.Context(), pb.NewKVClient(s.dialEtcd()), s.dialZooKeeper()
	return []fillable{{
		"etcd",
		func(i int) error {
			return errorOf(kv.Put(ctx, &pb.PutRequest{Key: fmt.Append(nil, "fill/", i), Value: randomBytes(size)}))
		},
		func(int) error {
			deleted, err := kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("fill/"), RangeEnd: []byte("fill0")})
			return errors.Join(err, errorOf(kv.Compact(ctx, &pb.CompactionRequest{Revision: deleted.GetHeader().GetRevision(), Physical: true})))
		},
	}, {
		"ZooKeeper",
		func(i int) error {
			return errorOf(tree.Create(fmt.Sprint("/fill", i), randomBytes(size), 0, zk.WorldACL(zk.PermAll)))
		},
		func(count int) (err error) {
			for i := range count {
				err = errors.Join(err, tree.Delete(fmt.Sprint("/fill", i), -1))
			}
			return err
		},
	}, {
		"KV",
		func(i int) error { return s.put(fmt.Sprint("fill/", i), randomBytes(size)) },
		nil, // the last backup has its data
	}}
}

// rollout replaces the instances of a service one by one, and knows which addresses DNS must return.
type rollout struct {
	agents  []*protocolAgent
	healthy []int
	next    int
}

func rolloutAddress(i int) string { return fmt.Sprintf("10.0.%d.%d", i/250, 1+i%250) }

func (r *rollout) send(instance int, path, body string) {
	s := r.agents[instance%len(r.agents)]
	s.must(s.call("PUT", path, strings.NewReader(body), io.Discard))
	var want []string
	for _, i := range r.healthy {
		want = append(want, rolloutAddress(i))
	}
	slices.Sort(want)
	for _, s := range r.agents {
		eventually(s.t, settleLimit, "DNS follows "+path, func(context.Context) error {
			reply, _, err := (&dns.Client{Net: "tcp"}).Exchange(new(dns.Msg).SetQuestion("web.service.consul.", dns.TypeA), s.DNSAddress())
			if err != nil {
				return err
			}
			var got []string
			for _, rr := range reply.Answer {
				got = append(got, rr.(*dns.A).A.String())
			}
			if slices.Sort(got); !slices.Equal(got, want) {
				return fmt.Errorf("got %v, want %v", got, want)
			}
			return nil
		})
	}
}

// step adds an instance. Once there are five, the oldest fails its check with a long output and is deregistered.
func (r *rollout) step() {
	i := r.next
	r.next, r.healthy = i+1, append(r.healthy, i)
	r.send(i, "/v1/agent/service/register", fmt.Sprintf(`{"Name": "web", "ID": "%d", "Address": %q, "Check": {"TTL": "1h", "Status": "passing"}}`, i, rolloutAddress(i)))
	if len(r.healthy) == 5 {
		i, r.healthy = r.healthy[0], r.healthy[1:]
		r.send(i, fmt.Sprint("/v1/agent/check/update/service:", i), fmt.Sprintf(`{"Status": "critical", "Output": "%4000d"}`, i))
		r.send(i, fmt.Sprint("/v1/agent/service/deregister/", i), "")
	}
}

// stallBackup starts to download a snapshot and never reads past its first bytes.
func (s *protocolAgent) stallBackup() {
	conn, err := net.Dial("tcp", s.Address())
	s.must(err)
	s.t.Cleanup(func() { conn.Close() })
	s.must(conn.SetDeadline(time.Now().Add(recoverLimit)))
	s.must(errorOf(io.WriteString(conn, "GET /v1/snapshot?stale HTTP/1.1\r\nHost: localhost\r\n\r\n")))
	start := make([]byte, 12)
	if s.must(errorOf(io.ReadFull(conn, start))); !bytes.HasSuffix(start, []byte("200")) {
		s.t.Fatalf("the backup began with %q", start)
	}
}

// testStoresInTurn fills each store in turn on three servers with a memory limit, through an agent
// with the given role. Meanwhile, a service's instances are being replaced, and stalled snapshot
// downloads keep the previous data in memory.
func testStoresInTurn(t *testing.T, via role) {
	agents := startProtocolAgents(t, newCluster(t, 3, via.clients, ""), via)
	first, r := agents[0], &rollout{agents: agents}
	for _, store := range fillableStores(first) {
		count := 0
		for ; store.put(count) == nil; count++ {
			if count%50 == 0 {
				r.step()
			}
		}
		if err := first.put("refused", nil); count < 400 || !strings.Contains(fmt.Sprint(err), "bytes in the "+store.name+" store") {
			t.Fatalf("%s took %d values, and the next write returned %v", store.name, count, err)
		}
		for _, s := range agents {
			s.stallBackup()
			r.step()
			r.step()
		}
		if store.clear != nil {
			first.must(store.clear(count))
			eventually(t, settleLimit, "writes resume", func(context.Context) error { return first.put("after-"+store.name, nil) })
		}
	}
	file, err := os.Create(t.TempDir() + "/last.snap")
	first.must(err)
	first.must(first.call("GET", "/v1/snapshot", nil, file))
	first.must(errorOf(file.Seek(0, io.SeekStart)))
	empty := startProtocolAgents(t, newCluster(t, 1, 0, ""), leaderRole)[0]
	empty.must(empty.call("PUT", "/v1/snapshot", file, io.Discard))
	empty.must(empty.call("GET", "/v1/kv/fill/399", nil, io.Discard))
}
