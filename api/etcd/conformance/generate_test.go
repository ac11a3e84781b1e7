package conformance

import (
	"math/rand/v2"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// generator produces random requests, some of them invalid.
type generator struct {
	*rand.Rand
	current, compacted int64 // the store's revisions
	deletesToEnd       bool  // whether the request so far deletes an open-ended range
}

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }

// rarely returns value with a probability of 1 in n, and otherwise zero.
func (g *generator) rarely(n int, value int64) int64 {
	if g.oneIn(n) {
		return value
	}
	return 0
}

// key returns one of twelve keys at random. With more keys, etcd would sort equal elements in an
// unspecified order, and its responses could not be compared.
func (g *generator) key() []byte {
	return []byte(pick(g, "\x00", "a", "a\x00", "a\x00\x01", "a/", "a/1", "a/2", "a0", "a\xff", "b", "é", "\xff\xff"))
}

func (g *generator) span() (key, end []byte) {
	if g.oneIn(4) {
		return []byte{0}, []byte{0}
	}
	return g.key(), pick(g, nil, nil, g.key(), g.key(), []byte{0})
}

func (g *generator) value() []byte { return []byte(pick(g, "", "1", "10", "2", "\x00\xff")) }

func (g *generator) lease() int64 { return pick[int64](g, 1, 2, 1<<62, -7) }

// revision returns a random revision, with a bias toward the compacted revision and the current
// one.
func (g *generator) revision() int64 {
	return pick(g, g.compacted-1+g.Int64N(3), g.current+1-g.Int64N(12), g.compacted+g.Int64N(g.current-g.compacted+1))
}

func (g *generator) request() proto.Message {
	g.deletesToEnd = false
	switch n := g.IntN(100); {
	case n < 25:
		return g.put()
	case n < 55:
		return g.get()
	case n < 58:
		return g.delete()
	case n < 86:
		return g.txn(2)
	case n < 92:
		return &pb.LeaseGrantRequest{ID: g.lease(), TTL: 3600 + g.Int64N(10)}
	default:
		return pick[proto.Message](g, &pb.LeaseRevokeRequest{ID: g.lease()}, &pb.LeaseKeepAliveRequest{ID: g.lease()},
			&pb.LeaseTimeToLiveRequest{ID: g.lease(), Keys: !g.oneIn(4)}, &pb.LeaseLeasesRequest{})
	}
}

func (g *generator) put() *pb.PutRequest {
	r := &pb.PutRequest{Key: g.key(), Lease: g.rarely(4, g.lease()), PrevKv: g.oneIn(2), IgnoreValue: g.oneIn(12), IgnoreLease: g.oneIn(12)}
	if g.deletesToEnd { // etcd 3.7.4 crashes if such a put follows the deletion of its key
		r.IgnoreValue, r.IgnoreLease = false, false
	}
	if !r.IgnoreValue || g.oneIn(8) {
		r.Value = g.value()
	}
	return r
}

func (g *generator) get() *pb.RangeRequest {
	r := &pb.RangeRequest{
		Limit: g.rarely(2, g.Int64N(6)-1), Revision: g.rarely(3, g.revision()),
		SortOrder: pb.RangeRequest_SortOrder(g.rarely(2, g.Int64N(3))), SortTarget: pb.RangeRequest_SortTarget(g.rarely(2, g.Int64N(5))),
		Serializable: g.oneIn(3), KeysOnly: g.oneIn(5), CountOnly: g.oneIn(8),
		MinModRevision: g.rarely(10, g.revision()), MaxModRevision: g.rarely(10, g.revision()),
		MinCreateRevision: g.rarely(10, g.revision()), MaxCreateRevision: g.rarely(10, g.revision()),
	}
	r.Key, r.RangeEnd = g.span()
	return r
}

func (g *generator) delete() *pb.DeleteRangeRequest {
	r := &pb.DeleteRangeRequest{Key: g.key(), PrevKv: g.oneIn(2)}
	if g.oneIn(2) {
		r.Key, r.RangeEnd = g.span()
	}
	g.deletesToEnd = g.deletesToEnd || string(r.RangeEnd) == "\x00"
	return r
}

func (g *generator) txn(depth int) *pb.TxnRequest {
	r := &pb.TxnRequest{Success: g.operations(depth), Failure: g.operations(depth)}
	for range g.IntN(3) {
		c := pick(g,
			&pb.Compare{Target: pb.Compare_VERSION, TargetUnion: &pb.Compare_Version{Version: g.Int64N(3)}},
			&pb.Compare{Target: pb.Compare_CREATE, TargetUnion: &pb.Compare_CreateRevision{CreateRevision: g.rarely(2, g.revision())}},
			&pb.Compare{Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: g.rarely(2, g.revision())}},
			&pb.Compare{Target: pb.Compare_VALUE, TargetUnion: &pb.Compare_Value{Value: g.value()}},
			&pb.Compare{Target: pb.Compare_LEASE, TargetUnion: &pb.Compare_Lease{Lease: g.rarely(2, g.lease())}},
			&pb.Compare{Target: pb.Compare_CompareTarget(g.IntN(5))})
		c.Result = pb.Compare_CompareResult(g.IntN(4))
		c.Key, c.RangeEnd = g.span()
		r.Compare = append(r.Compare, c)
	}
	return r
}

func (g *generator) operations(depth int) []*pb.RequestOp {
	ops := make([]*pb.RequestOp, g.IntN(4))
	for i := range ops {
		ops[i] = &pb.RequestOp{}
		switch n := g.IntN(8); {
		case n < 3:
			ops[i].Request = &pb.RequestOp_RequestPut{RequestPut: g.put()}
		case n == 3:
			ops[i].Request = &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: g.delete()}
		case n == 4 && depth > 0:
			ops[i].Request = &pb.RequestOp_RequestTxn{RequestTxn: g.txn(depth - 1)}
		default:
			ops[i].Request = &pb.RequestOp_RequestRange{RequestRange: g.get()}
		}
	}
	return ops
}

// watch returns a watch that starts between the compacted revision and two revisions from now.
func (g *generator) watch() *pb.WatchCreateRequest {
	r := &pb.WatchCreateRequest{
		StartRevision: pick(g, 0, g.current+2, g.compacted, max(g.compacted, g.revision())),
		WatchId:       g.rarely(3, g.Int64N(6)), PrevKv: g.oneIn(2), Fragment: g.oneIn(4),
	}
	r.Key, r.RangeEnd = g.span()
	for range g.rarely(2, g.Int64N(3)) {
		r.Filters = append(r.Filters, pick(g, pb.WatchCreateRequest_NOPUT, pb.WatchCreateRequest_NODELETE))
	}
	return r
}
