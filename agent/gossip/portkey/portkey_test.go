package portkey

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
)

type fakePool struct {
	mu              sync.Mutex
	keys            [][]byte
	members, remote []gossip.Member
	size            int
}

func (p *fakePool) change(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

func (p *fakePool) ProvenKeys() (keys [][]byte) {
	p.change(func() { keys = p.keys })
	return keys
}

func (p *fakePool) Members() (members []gossip.Member) {
	p.change(func() { members = p.members })
	return members
}

func (p *fakePool) Server(id string) (gossip.Member, bool) {
	for _, m := range p.Members() {
		if m.ID == id {
			return m, true
		}
	}
	return gossip.Member{}, false
}

func (p *fakePool) Size() int { return p.size }

func (p *fakePool) RemoteServers() []gossip.Member { return p.remote }

func (p *fakePool) gate() *Gate {
	return &Gate{Pool: p, WAN: p}
}

func member(id, role string, status gossip.Status, proves bool) gossip.Member {
	m := gossip.Member{ID: id, Name: id, Status: status, Tags: map[string]string{"role": role}}
	if proves {
		m.Tags["ft_key"] = "1"
	}
	return m
}

var first, second = []byte("first"), []byte("second")

func TestWhichMembersKeepThePortOpen(t *testing.T) {
	const server, client = gossip.RoleServer, gossip.RoleClient
	for name, c := range map[string]struct {
		member gossip.Member
		remote bool
		want   string // whether servers, clients and datacenters may omit the proof
	}{
		"an upgraded server":         {member: member("a", server, gossip.Alive, true), want: "false false false"},
		"an old server":              {member: member("a", server, gossip.Alive, false), want: "true false false"},
		"a leaving server":           {member: member("a", server, gossip.Leaving, false), want: "true false false"},
		"a failed server":            {member: member("a", server, gossip.Failed, false), want: "false false false"},
		"an old client":              {member: member("a", client, gossip.Alive, false), want: "false true false"},
		"a failed client":            {member: member("a", client, gossip.Failed, false), want: "false false false"},
		"a client that has left":     {member: member("a", client, gossip.Left, false), want: "false false false"},
		"an upgraded datacenter":     {member: member("a", server, gossip.Alive, true), remote: true, want: "false false false"},
		"a failed datacenter":        {member: member("a", server, gossip.Failed, false), remote: true, want: "false false false"},
		"an old datacenter":          {member: member("a", server, gossip.Alive, false), remote: true, want: "false false true"},
		"a datacenter that has left": {member: member("a", server, gossip.Left, false), remote: true, want: "false false false"},
	} {
		pool := &fakePool{keys: [][]byte{first}, members: []gossip.Member{c.member}}
		if c.remote {
			pool.members, pool.remote = nil, pool.members
		}
		p := pool.gate().Policy()
		if got := fmt.Sprint(p.UnprovenServers, p.UnprovenClients, p.UnprovenDatacenters); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
	if p := new(fakePool).gate().Policy(); p != nil {
		t.Errorf("without a key, the policy is %+v", p)
	}
}

func TestWhichServersGetAProof(t *testing.T) {
	pool := &fakePool{
		keys:    [][]byte{first, second},
		members: []gossip.Member{member("old", gossip.RoleServer, gossip.Alive, false), member("new", gossip.RoleServer, gossip.Alive, true)},
		remote:  []gossip.Member{member("new", gossip.RoleServer, gossip.Alive, false), member("old", gossip.RoleServer, gossip.Alive, true)},
	}
	g := pool.gate()
	got := fmt.Sprintf("%q", [][]byte{g.KeyFor("old"), g.KeyFor("new"), g.KeyFor("unknown"), g.RemoteKeyFor("old"), g.RemoteKeyFor("new")})
	if want := `["" "first" "first" "first" ""]`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestPolicyFollowsTheMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := &fakePool{keys: [][]byte{first}}
		g := pool.gate()
		before := g.Policy()
		time.Sleep(policyAge)
		if g.Policy() != before {
			t.Error("an unchanged policy has another pointer")
		}
		pool.members = []gossip.Member{member("a", gossip.RoleClient, gossip.Alive, false)}
		time.Sleep(policyAge)
		if !g.Policy().UnprovenClients {
			t.Error("an old agent that has joined is not admitted")
		}
	})
}

// After a rotation, agents reconnect at different times, but all before the servers close the
// connections that have proven the removed key.
func TestRotationSpreadsTheReconnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const agents = 200
		pool := &fakePool{keys: [][]byte{first}, size: 10_000}
		server := pool.gate()
		server.Policy()
		var reconnected atomic.Int32
		for range agents {
			go pool.gate().Run(t.Context(), func(upgraded bool) {
				if !upgraded {
					reconnected.Add(1)
				}
			})
		}
		synctest.Wait()
		pool.change(func() { pool.keys = [][]byte{second} })
		if p := server.Policy(); fmt.Sprintf("%s %s", p.Keys, p.Removed) != "[second] [first]" {
			t.Fatalf("just after the removal, the policy is %+v", p)
		}
		var counts []int32
		for len(server.Policy().Removed) > 0 && len(counts) < 200 {
			time.Sleep(time.Second)
			synctest.Wait()
			counts = append(counts, reconnected.Swap(0))
		}
		var total int32
		for _, n := range counts {
			total += n
		}
		if total != agents || slices.Max(counts) > agents/8 || len(counts) != 101 {
			t.Errorf("the reconnections per second are %v", counts)
		}
	})
}

func TestReconnectsOnceAServerIsUpgraded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := &fakePool{keys: [][]byte{first}, members: []gossip.Member{member("a", gossip.RoleServer, gossip.Alive, false)}, size: 1_000_000}
		g := pool.gate()
		g.IsServer = true
		var reconnected atomic.Int32
		go g.Run(t.Context(), func(upgraded bool) {
			if upgraded {
				reconnected.Add(1)
			}
		})
		g.KeyFor("a")
		for want := range int32(2) {
			time.Sleep(2 * checkInterval)
			synctest.Wait()
			if got := reconnected.Load(); got != want {
				t.Errorf("the agent has reconnected %d times, want %d", got, want)
			}
			pool.change(func() { pool.members = []gossip.Member{member("a", gossip.RoleServer, gossip.Alive, true)} })
		}
	})
}
