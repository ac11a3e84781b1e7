package state

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/migration"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/testenv"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/session"
	"github.com/muster-sd/muster/kv/znode"
)

// rowShape sets the variable parts of a generated row.
type rowShape struct {
	// id is unique, and text and data have the same length.
	id, text string
	data     []byte
	// list and pairs have the same number of short, distinct elements.
	list  []string
	pairs map[string]string
	n     int64
}

func newRowShape(n, textBytes, elements int) rowShape {
	s := rowShape{id: fmt.Sprintf("%08x", uint32(n*2654435761)), text: strings.Repeat("x", textBytes), data: make([]byte, textBytes), n: int64(n + 2)}
	if elements > 0 {
		s.pairs = map[string]string{}
	}
	for i := range elements {
		element := fmt.Sprint(i, "-", n)
		s.list, s.pairs[element] = append(s.list, element), element
	}
	return s
}

func each[T any](list []string, make func(string) T) (out []T) {
	for _, element := range list {
		out = append(out, make(element))
	}
	return out
}

func links(s rowShape) []acl.Link {
	return each(s.list, func(id string) acl.Link { return acl.Link{ID: id} })
}

// generatedRows has a generator for each row type of which there can be many.
var generatedRows = map[string]func(rowShape) any{
	"KV": func(s rowShape) any {
		return &kv.Entry{Key: s.id + strings.Join(s.list, "/"), Value: s.data, Session: strings.Join(s.list[:min(len(s.list), 6)], "")}
	},
	"KVMark":      func(s rowShape) any { return &kv.LastModified{Name: "prefix/" + s.id + s.text} },
	"KVTombstone": func(s rowShape) any { return &kv.Tombstone{Key: s.id + s.text} },
	"KVLockDelay": func(s rowShape) any { return &kv.Delay{Key: s.id + s.text} },
	"Node":        func(s rowShape) any { return &catalog.Node{Name: s.id, Address: s.text, Meta: s.pairs} },
	"Service": func(s rowShape) any {
		return &catalog.Service{Node: "node", ID: s.id, Name: "web", Tags: s.list, Meta: s.pairs, Proxy: s.data, Ports: append(catalog.Ports(nil), somePorts...)}
	},
	"CatalogMark": func(s rowShape) any { return &catalog.LastModified{Name: "service/" + s.id + s.text} },
	"NodeSync":    func(s rowShape) any { return &nodeSync{Node: s.id} },
	"Coordinate":  func(s rowShape) any { return &catalog.Coordinate{Node: s.id} },
	"Check": func(s rowShape) any {
		return &health.Check{Node: "node", ID: s.id, ServiceID: s.id, Output: s.text, ServiceTags: s.list}
	},
	"TrafficPolicy": func(s rowShape) any {
		rules := each(s.list, func(tag string) health.WeightRule { return health.WeightRule{Tag: tag} })
		return &health.TrafficPolicy{Service: s.id + s.text, Weights: rules}
	},
	"Drain": func(s rowShape) any { return &health.Drain{Target: health.DrainTarget{Node: s.id}, Reason: s.text} },
	"ACLPolicy": func(s rowShape) any {
		rules := each(s.list, func(key string) string { return fmt.Sprintf(`key %q { policy = "read" }`, key) })
		return &acl.Policy{ID: s.id, Name: s.id, Description: s.text, Rules: strings.Join(rules, "\n")}
	},
	"ACLRole": func(s rowShape) any {
		return &acl.Role{ID: s.id, Name: s.id, Description: s.text, Grants: acl.Grants{Policies: links(s)}}
	},
	"ACLToken": func(s rowShape) any {
		return &acl.Token{Accessor: s.id, Secret: acl.Secret(s.id), Description: s.text, Roles: links(s), Local: true}
	},
	"ACLAuthMethod":  func(s rowShape) any { return &acl.AuthMethod{Name: s.id, Description: s.text} },
	"ACLBindingRule": func(s rowShape) any { return &acl.BindingRule{ID: s.id, Description: s.text} },
	"ACLDeletedToken": func(s rowShape) any {
		digest := sha256.Sum256([]byte(s.id))
		return &acl.DeletedToken{Digest: digest[:]}
	},
	"Session": func(s rowShape) any {
		return &session.Session{ID: s.id, Node: "node", Name: s.text, NodeChecks: s.list}
	},
	"PreparedQuery": func(s rowShape) any {
		return &prepared.Query{ID: s.id, Name: s.id, Service: prepared.Service{Near: s.text, Tags: s.list, NodeMeta: s.pairs}}
	},
	"Znode": func(s rowShape) any {
		grants := each(s.list, func(id string) znode.Grant { return znode.Grant{Scheme: "digest", ID: id} })
		return &znode.Node{Path: "/" + s.id, Data: s.data, ACL: grants, Owner: int64(len(s.list))}
	},
	"ZooKeeperSession": func(s rowShape) any { return &znode.Session{ID: s.n, PasswordHash: make([]byte, 32), Client: s.id} },
	"EtcdLease":        func(s rowShape) any { return &etcd.Lease{ID: s.n} },
	"EtcdVersion": func(s rowShape) any {
		key := s.id
		if len(s.list) > 0 { // many versions of few keys
			key = fmt.Sprint("/registry/leases/", s.n%10)
		}
		return &etcd.Version{Key: key, Value: s.data, ModRevision: s.n, Version: 1}
	},
	"SharedCheck": func(s rowShape) any {
		return &shared.Check{Node: "node", ID: s.id, Definition: shared.Definition{Definition: health.Definition{Body: s.text, Header: map[string][]string{"X": s.list}}}}
	},
	"SharedReplacement": func(s rowShape) any { return &shared.Replacement{Node: "node", ServiceID: s.id, Address: s.text} },
	"BridgeClaim":       func(s rowShape) any { return &bridge.Claim{Bridge: "b", Service: s.id, Name: s.text} },
	"Bridge":            func(s rowShape) any { return &bridge.Bridge{Name: s.id, CACert: s.text} },
	"MigrationMark":     func(s rowShape) any { return &migration.Object{Kind: "key", ID: s.id + s.text} },
}

// fewRows are the row types whose number does not grow with the data.
const fewRows = "Fact HealthMark ACLMark ACLSource SessionMark PreparedQueryMark ZooKeeperCounter EtcdMeta Migration LogBasis RestorePart Protocol SharedNode SharedReceipt"

func TestEstimateAgreesWithTheHeap(t *testing.T) {
	testenv.Long(t)
	if testing.Short() {
		t.Skip("the race detector, which runs the short tests, enlarges small allocations")
	}
	for _, spec := range schema.rows.all {
		generate := generatedRows[spec.name]
		if generate == nil {
			if !strings.Contains(" "+fewRows+" ", " "+spec.name+" ") {
				t.Errorf("the row type %s has no generator", spec.name)
			}
			continue
		}
		for name, c := range map[string]struct{ rows, textBytes, elements int }{
			"smallest": {3000, 0, 0}, "largest": {40, 100_000, 0}, "most fragmented": {300, 0, 60},
		} {
			rows := newRowEncoder()
			before := heap()
			tx := newView().begin(rows, 1, 1)
			for n := range c.rows {
				// Decode the row from its encoding, so that it has the same allocations as on a
				// server.
				row := spec.new()
				if err := newDecoder().decode(rows.inPlace(nil, generate(newRowShape(n, c.textBytes, c.elements)))[1:], row); err != nil {
					t.Fatal(err)
				}
				tx.load(nil, row)
			}
			v := tx.commit()
			live, estimate := float64(heap())-float64(before), float64(v.Bytes()+v.ReclaimableBytes())
			if ratio := estimate / live; live > 100<<10 && (ratio < 0.7 || ratio > 1.3) { // smaller measurements are mostly noise
				t.Errorf("%s, %s: estimated %.0f bytes per row, measured %.0f", spec.name, name, estimate/float64(c.rows), live/float64(c.rows))
			}
			runtime.KeepAlive(v)
		}
	}
}

// Release 0.4 counted a row as its encoded size plus 640 bytes. A higher estimate would refuse data that it accepted.
func TestCommonRowsCountNoMoreThanBefore(t *testing.T) {
	meta := newRowShape(0, 0, 60).pairs
	for name, generate := range map[string]func(rowShape) any{
		"keys": generatedRows["KV"], "znodes": generatedRows["Znode"], "etcd versions": generatedRows["EtcdVersion"],
		"instances": generatedRows["Service"],
		"instances with equal metadata": func(s rowShape) any {
			return &catalog.Service{Node: "node", ID: s.id, Name: "web", Meta: meta}
		},
	} {
		tx := newView().begin(newRowEncoder(), 1, 1)
		for n := range 1000 {
			tx.load(nil, generate(newRowShape(n, 100, 0)))
		}
		rows, encoded := tx.journal.Growth()
		if got, released := tx.commit().Bytes(), int64(rows)*640+encoded; got > released {
			t.Errorf("%s: estimated %d bytes, and 0.4 only %d", name, got, released)
		}
	}
}

func TestEstimateFollowsTheData(t *testing.T) {
	m := NewMachine()
	m.ApplyBatch(randomLog(t, 5, 2000))
	var file bytes.Buffer
	if err := WriteSnapshot(&file, m.View()); err != nil {
		t.Fatal(err)
	}
	loaded, err := ReadSnapshot(&file)
	if err != nil {
		t.Fatal(err)
	}
	for s, got := range m.View().memory.bytes {
		want, tolerance := loaded.memory.bytes[s], int64(0)
		if store(s) == catalogStore { // which instances share their metadata depends on their order
			tolerance = want / 8
		}
		if got < want-tolerance || got > want+tolerance {
			t.Errorf("store %d: the log leads to %d bytes, and its snapshot to %d", s, got, want)
		}
	}
}

func TestGrowth(t *testing.T) {
	register := func(service *catalog.Service, checks ...health.Check) *health.Register {
		return &health.Register{Node: catalog.Node{Name: "n", Address: "192.0.2.1"}, Service: service, Checks: checks}
	}
	checks := func(service string, n int) (list []health.Check) {
		for i := range n {
			list = append(list, health.Check{ID: fmt.Sprint(service, i), ServiceID: service})
		}
		return list
	}
	policy := func(rules string) *acl.SetPolicy {
		return &acl.SetPolicy{Policy: acl.Policy{ID: "11111111-2222-3333-4444-555555555555", Name: "p", Rules: rules}}
	}
	created, stricter := policy(""), policy(strings.Repeat(`key "a" { policy = "deny" }`+"\n", 20))
	created.Create = true
	m := NewMachine()
	mustSubmit(t, m, &kv.Set{Key: "old"}, created, register(&catalog.Service{ID: "web", Name: "web"}),
		register(&catalog.Service{ID: "db", Name: "db"}, checks("db", freeChecks)...))
	long := strings.Repeat("x", 100_000)
	for name, c := range map[string]struct {
		cmd  any
		want Growth
	}{
		"new key":               {&kv.Set{Key: "new"}, ApplicationGrowth},
		"longer value":          {&kv.Set{Key: "old", Value: []byte(long)}, ApplicationGrowth},
		"key in a transaction":  {&health.Transaction{Ops: []health.TxnOp{{KV: &kv.TxnOp{Verb: kv.VerbSet, Key: "new"}}}}, ApplicationGrowth},
		"etcd put":              {&etcd.Write{Op: etcd.Op{Put: &etcd.Put{Key: "k"}}}, ApplicationGrowth},
		"new instance":          {register(&catalog.Service{ID: "api", Name: "api"}), DiscoveryGrowth},
		"login":                 {&acl.Login{}, DiscoveryGrowth},
		"too many checks":       {register(nil, checks("web", freeChecks+1)...), DiscoveryGrowth},
		"one check too many":    {register(nil, health.Check{ID: "more", ServiceID: "db"}), DiscoveryGrowth},
		"new checks":            {register(nil, checks("web", freeChecks)...), NoGrowth},
		"maintenance":           {register(nil, health.Check{ID: health.ServiceMaintenancePrefix + "db", ServiceID: "db"}), NoGrowth},
		"node maintenance":      {register(nil, health.Check{ID: health.NodeMaintenance}), NoGrowth},
		"result with long text": {register(nil, health.Check{ID: "db0", ServiceID: "db", Output: long}), NoGrowth},
		"stricter ACL policy":   {stricter, NoGrowth},
		"drain":                 {&health.SetTrafficPolicy{Policy: health.TrafficPolicy{Service: "web"}}, NoGrowth},
		"deletion":              {&health.Transaction{Ops: []health.TxnOp{{KV: &kv.TxnOp{Verb: kv.VerbDelete, Key: "old"}}}}, NoGrowth},
	} {
		ShortenOutputs(c.cmd)
		if got := m.View().Growth(c.cmd); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
