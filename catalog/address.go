package catalog

import (
	"iter"
	"net/netip"

	"github.com/muster-sd/muster/kv/mvcc"
)

// Address answers an [AddressQuery] with the first of [Table.AddressOwners].
func (t Table) Address(q *AddressQuery, w *mvcc.Watch) (*AddressOwner, uint64) {
	owners, index := t.AddressOwners(q, w)
	for owner := range owners {
		return owner, index
	}
	return nil, index
}

// AddressOwners yields the nodes that have an address, and then the instances. It adds them to w as it does so.
// The index also rises with other addresses, but they do not wake w.
func (t Table) AddressOwners(q *AddressQuery, w *mvcc.Watch) (iter.Seq[*AddressOwner], uint64) {
	return func(yield func(*AddressOwner) bool) {
		prefix, ok := addressPrefix(q.Address)
		if !ok {
			return
		}
		for _, n := range t.nodesAt.Prefix(prefix, w) {
			if !yield(&AddressOwner{Node: n}) {
				return
			}
		}
		for _, s := range t.servicesAt.Prefix(prefix, w) {
			if n, _ := t.nodes.Get(fold(s.Node), w); !yield(&AddressOwner{Node: n, Service: s}) {
				return
			}
		}
	}, max(t.NodesIndex(nil), t.mark(markServices, nil))
}

// addressPrefix returns the start of the keys of an IP address, which is the same for all the forms that an
// IPv6 address can be written in (RFC 4291 §2.2). Host names have none.
func addressPrefix(address string) (string, bool) {
	if address == "" {
		return "", false
	}
	ip, err := netip.ParseAddr(address)
	if err != nil {
		return "", false
	}
	return ip.String() + "\x00", true
}

// moveNode replaces a node in the index of addresses. Either version may be nil.
func (x *Txn) moveNode(old, now *Node) {
	move(x.nodesAt, old, now, func(n *Node) (string, string) { return n.Address, fold(n.Name) })
}

// moveService does the same for an instance.
func (x *Txn) moveService(old, now *Service) {
	move(x.servicesAt, old, now, func(s *Service) (string, string) { return s.Address, nameKey(s.Name, s.Node, s.ID) })
}

func move[T any](index *mvcc.Txn[*T], old, now *T, locate func(*T) (address, key string)) {
	keyOf := func(row *T) string {
		if row != nil {
			address, key := locate(row)
			if prefix, ok := addressPrefix(address); ok {
				return prefix + key
			}
		}
		return ""
	}
	from, to := keyOf(old), keyOf(now)
	if from != "" && from != to {
		index.Delete(from)
	}
	if to != "" {
		index.Set(to, now)
	}
}
