package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent"
	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/internal/testenv"
)

func TestRestartOrders(t *testing.T) {
	for _, c := range []struct {
		name    string
		servers int
		script  string
	}{
		{"the last to leave starts last", 3, "leave:a write leave:b write leave:c start:ab wait leaderless start:c"},
		{"the last to leave starts first", 3, "leave:c leave:b write leave:a start:a write start:b start:c"},
		{"all leave at once", 3, "leave:abc start:cba"},
		{"the stalest server starts first", 3, "stop:c write stop:a stop:b start:c wait leaderless start:b write start:a"},
		{"the leader leaves just after its only follower stops", 3, "leave:c write stop:b leave:a start:abc"},
		{"a server leaves while another is down", 3, "stop:c wait leave:b start:b write start:c"},
		{"the only voter leaves before the others vote again", 3, "leave:c leave:b start:bc write leave:a start:a"},
		{"five servers", 5, "stop:e leave:a write leave:b write stop:c leave:d start:abe wait start:dc"},
	} {
		t.Run(c.name, func(t *testing.T) { runRestarts(t, c.servers, c.script) })
	}
}

// TestAllRestartOrders restarts three servers in every combination of shutdown order, stopping or
// leaving, and start order. With -short, each shutdown order is tested with only one mix of
// stopping and leaving. The other mixes run the same code, and take minutes under the race
// detector.
func TestAllRestartOrders(t *testing.T) {
	testenv.Long(t)
	orders := []string{"abc", "acb", "bac", "bca", "cab", "cba"}
	for i, down := range orders {
		for mix := range 8 {
			if testing.Short() && mix != i+1 {
				continue
			}
			var script []string
			for n, server := range down {
				script = append(script, fmt.Sprintf("%s:%c", []string{"stop", "leave"}[mix>>n&1], server))
			}
			for _, server := range orders[(i+mix)%len(orders)] {
				script = append(script, fmt.Sprintf("start:%c", server))
			}
			t.Run(strings.Join(script, ","), func(t *testing.T) {
				t.Run("at once", func(t *testing.T) { runRestarts(t, 3, strings.Join(script, " ")) })
				t.Run("with writes", func(t *testing.T) { runRestarts(t, 3, strings.Join(script, " try ")) })
			})
		}
	}
}

// restarts is a cluster whose servers are named by letters. Server a is the first leader.
type restarts struct {
	*agenttest.Cluster
	t        *testing.T
	lettered []*agenttest.Agent
	attempts int
	written  []string // the acknowledged keys
}

// runRestarts runs the steps of a script. Afterwards, all servers must vote and have every acknowledged write.
func runRestarts(t *testing.T, servers int, script string) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, servers, 0)
		r := &restarts{Cluster: c, t: t, lettered: append([]*agenttest.Agent{c.Leader()}, c.Followers()...)}
		for step := range strings.FieldsSeq("write " + script + " write") {
			r.step(step)
		}
		c.Eventually("all servers vote", func() error {
			r.leaders()
			voters, err := voterIDs(t, c.Leader())
			return integration.Check(len(voters) == servers, "the voters are %v, %v", voters, err)
		})
		integration.AwaitSameState(t, c)
		for _, key := range r.written {
			if got, err := c.Leader().ReadKey(t.Context(), key, "&consistent"); got != key {
				t.Errorf("the acknowledged key %s is %q, %v", key, got, err)
			}
		}
	})
}

func (r *restarts) step(step string) {
	verb, letters, _ := strings.Cut(step, ":")
	var servers []*agenttest.Agent
	for _, letter := range letters {
		servers = append(servers, r.lettered[letter-'a'])
	}
	switch verb {
	case "stop", "leave":
		shutDown(r.t, verb == "leave", servers...)
	case "start":
		for _, s := range servers {
			s.JoinVia(r.Servers...)
			s.Rerun()
		}
	case "write":
		r.Eventually("a write succeeds", func() error { return r.write(r.Leader()) })
	case "try":
		for _, s := range r.Servers {
			if s.Running() {
				_ = r.write(s) // there may be no quorum
			}
		}
	case "wait": // long enough for failure detection and elections
		for range 300 {
			time.Sleep(100 * time.Millisecond)
			r.leaders()
		}
	case "leaderless":
		if names := r.leaders(); len(names) > 0 {
			r.t.Fatalf("%v leads without the latest writes", names)
		}
	default:
		r.t.Fatalf("unknown step %q", step)
	}
	r.leaders()
}

func (r *restarts) write(at *agenttest.Agent) error {
	r.attempts++
	key := fmt.Sprint("key", r.attempts)
	err := at.WriteKey(r.t.Context(), key, key)
	if err == nil {
		r.written = append(r.written, key)
	}
	return err
}

// leaders returns the servers that lead, and fails the test if there are several.
func (r *restarts) leaders() (names []string) {
	for _, s := range r.Servers {
		if s.Running() && s.Leads() {
			names = append(names, s.Name)
		}
	}
	if len(names) > 1 {
		r.t.Fatalf("several servers lead: %v", names)
	}
	return names
}

// shutDown stops servers. If leave is set, they first leave concurrently.
func shutDown(t *testing.T, leave bool, servers ...*agenttest.Agent) {
	var leaving sync.WaitGroup
	for _, s := range servers {
		if leave {
			leaving.Go(func() {
				if err := s.Leave(t.Context()); err != nil {
					t.Errorf("%s cannot leave: %v", s.Name, err)
				}
			})
		}
	}
	leaving.Wait()
	for _, s := range servers {
		if err := s.Stop(); err != nil {
			t.Fatalf("%s did not shut down cleanly: %v", s.Name, err)
		}
	}
}

// A server that has left must not start with the node ID of the only remaining voter, because it
// would then elect itself leader.
func TestServerThatLeftCannotTakeTheVotersID(t *testing.T) {
	testenv.Long(t)
	root := t.TempDir()
	c := agenttest.StartCluster(t, 2, 0, agenttest.Each(func(name string) []agenttest.Option {
		return []agenttest.Option{agenttest.OnDisk(filepath.Join(root, name))}
	}))
	follower := c.Followers()[0]
	dir, voter := filepath.Join(root, follower.Name), c.Leader().NodeID()
	shutDown(t, true, follower)
	if err := os.WriteFile(filepath.Join(dir, "node-id"), []byte(voter), 0o600); err != nil {
		t.Fatal(err)
	}
	before, err := consensus.Inspect(filepath.Join(dir, "raft"))
	if err != nil {
		t.Fatal(err)
	}
	_, err = agent.New(integration.AgentOptions(t, fmt.Sprintf("server = true\nnode_id = %q\ndata_dir = %q", voter, dir)))
	if err == nil || !strings.Contains(err.Error(), "written with the node ID "+follower.NodeID()) {
		t.Fatalf("got %v", err)
	}
	if after, err := consensus.Inspect(filepath.Join(dir, "raft")); err != nil || !reflect.DeepEqual(before, after) {
		t.Errorf("the Raft data changed from %+v to %+v, %v", before, after, err)
	}
}
