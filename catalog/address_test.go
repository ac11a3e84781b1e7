package catalog

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/internal/mvcc"
)

// scanOwners finds the owners of an address without the index.
func scanOwners(t Table, ip netip.Addr) (owners []AddressOwner) {
	has := func(address string) bool { parsed, _ := netip.ParseAddr(address); return parsed == ip }
	nodes, _ := t.Nodes(&Nodes{}, nil)
	for _, n := range nodes {
		if has(n.Address) || has(n.TaggedAddresses[tagIPv4]) || has(n.TaggedAddresses[tagIPv6]) {
			owners = append(owners, AddressOwner{Node: n})
		}
	}
	instances, _ := t.Instances(&Instances{}, nil)
	for _, i := range instances {
		if s := i.Service; has(s.Address) || has(s.TaggedAddresses[tagIPv4].Address) || has(s.TaggedAddresses[tagIPv6].Address) {
			owners = append(owners, AddressOwner{Node: i.Node, Service: i.Service})
		}
	}
	return owners
}

func indexedOwners(t Table, ip netip.Addr, w *mvcc.Watch) (owners []AddressOwner) {
	all, _ := t.AddressOwners(&AddressQuery{Address: ip.String()}, w)
	for o := range all {
		owners = append(owners, *o)
	}
	return owners
}

func changeAddresses(x *Txn, r *rand.Rand) {
	addresses := []string{"10.0.0.1", "10.0.0.10", "2001:db8::1", "2001:DB8:0::1", "host.example", ""}
	node, id, address := fmt.Sprint("n", r.IntN(3)), fmt.Sprint("i", r.IntN(3)), addresses[r.IntN(len(addresses))]
	v4, v6 := []string{"", "10.0.0.1", "10.0.0.10"}[r.IntN(3)], []string{"", "", "2001:db8::1"}[r.IntN(3)]
	switch kind := r.IntN(8); {
	case x.Node(node) == nil, kind < 2:
		x.SetNode(Node{Name: node, Address: address, TaggedAddresses: map[string]string{tagIPv4: v4, tagIPv6: v6}})
	case kind < 6:
		x.SetService(Service{Node: node, ID: id, Name: fmt.Sprint("s", r.IntN(2)), Address: address,
			TaggedAddresses: map[string]ServiceAddress{tagIPv4: {Address: v4}, tagIPv6: {Address: v6}}})
	case kind < 7:
		x.DeleteService(node, id)
	default:
		for _, s := range x.ServicesOn(node) {
			x.DeleteService(node, s.ID)
		}
		x.DeleteNode(node)
	}
}

func TestAddressIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, table := rand.New(rand.NewPCG(1, 2)), NewTable()
		for step := range uint64(2000) {
			ip := netip.MustParseAddr([]string{"10.0.0.1", "2001:db8::1"}[step%2])
			var watch, unrelated mvcc.Watch
			before := indexedOwners(table, ip, &watch)
			indexedOwners(table, netip.MustParseAddr("10.0.0.2"), &unrelated)
			x := table.Txn(nil, step+1)
			changeAddresses(x, r)
			table = x.Commit()
			x.Notify()
			loading := NewTable().Txn(nil, 0)
			table.Rows(func(row any) bool { return loading.Load(nil, row) })

			want := scanOwners(table, ip)
			if !slices.Equal(indexedOwners(table, ip, nil), want) || !slices.Equal(indexedOwners(loading.Commit(), ip, nil), want) {
				t.Fatalf("step %d: the index and a scan find different owners of %v", step, ip)
			}
			if !slices.Equal(before, want) && !watch.Wait(t.Context(), time.After(time.Second)) {
				t.Fatalf("step %d: the watch of %v has missed a change", step, ip)
			}
			if unrelated.Wait(t.Context(), time.After(time.Second)) {
				t.Fatalf("step %d has woken the watch of an unused address", step)
			}
			watch.Reset()
			unrelated.Reset()
		}
	})
}

// Registration copies an address into the tag of its family. That copy must not take memory in the
// index, and an additional address must not make an instance appear twice among those of a host.
func TestAdditionalAddressesInTheIndex(t *testing.T) {
	x := NewTable().Txn(nil, 1)
	x.SetNode(Node{Name: "n", Address: "10.0.0.1", TaggedAddresses: map[string]string{tagIPv4: "10.0.0.1", tagIPv6: "2001:db8::1"}})
	x.SetService(Service{Node: "n", ID: "inherits", Name: "a"})
	x.SetService(Service{Node: "n", ID: "one", Name: "a", Address: "10.0.0.2", TaggedAddresses: map[string]ServiceAddress{tagIPv4: {Address: "10.0.0.2"}}})
	x.SetService(Service{Node: "n", ID: "two", Name: "a", Address: "10.0.0.3", TaggedAddresses: map[string]ServiceAddress{tagIPv6: {Address: "2001:db8::1"}}})
	table := x.Commit()
	if nodes, instances := table.nodesByAddress.Len(), table.servicesByAddress.Len(); nodes != 2 || instances != 3 {
		t.Errorf("the indexes have %d entries for nodes and %d for instances, want 2 and 3", nodes, instances)
	}
	if found := table.InstancesAt("2001:db8::1"); len(found) != 0 {
		t.Errorf("%d instances are registered at the additional address", len(found))
	}
}
