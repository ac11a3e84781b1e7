package fleet

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/rpc"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/testenv"
)

// agentsPerWorker keeps a worker below 16,384 open files.
const agentsPerWorker = 5000

var isWorker = flag.Bool("worker", false, "simulate agents for a parent process")

type pipes struct {
	io.Reader
	io.WriteCloser
}

func TestMain(m *testing.M) {
	testenv.Isolate()
	if flag.Parse(); !*isWorker {
		defer proctest.RemoveBuilds()
		m.Run()
		return
	}
	if err := rpc.Register(&Worker{clients: map[int]*client{}}); err != nil {
		panic(err)
	}
	rpc.ServeConn(pipes{os.Stdin, os.Stdout})
}

func startWorker(b *testing.B) *rpc.Client {
	cmd := exec.Command(os.Args[0], "-worker", fmt.Sprint("-agents=", *agents), fmt.Sprint("-watches=", *watches), fmt.Sprint("-large=", *large))
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	in, err := cmd.StdinPipe()
	must(b, err)
	out, err := cmd.StdoutPipe()
	must(b, err)
	must(b, cmd.Start())
	b.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	return rpc.NewClient(pipes{out, in})
}

// Worker runs simulated agents in a child process. The parent calls one method at a time.
type Worker struct {
	servers serverList
	clients map[int]*client
}

// SetServers replaces the list of live servers.
func (w *Worker) SetServers(servers []gossip.Member, _ *int) error {
	w.servers.Store(&servers)
	return nil
}

// Start starts the simulated agents with the given numbers.
func (w *Worker) Start(numbers []int, _ *int) error {
	for _, number := range numbers {
		c, err := newClient(number, &w.servers)
		if err != nil {
			return err
		}
		w.clients[number] = c
		go c.run(context.Background())
	}
	return nil
}

// Change tells the listed agents to set a new output for one of their checks.
type Change struct {
	Agents []int
	Check  string
	Output string
}

// Update applies a change to those agents that this worker runs.
func (w *Worker) Update(change Change, _ *int) error {
	for _, number := range change.Agents {
		if c := w.clients[number]; c != nil {
			if err := c.registry.UpdateTTL(context.Background(), mvcc.WriteOptions{}, change.Check, health.Passing, change.Output); err != nil {
				return err
			}
		}
	}
	return nil
}

// Reconnect closes all connections and schedules a full sync, as the end of a partition does.
func (w *Worker) Reconnect(int, *int) error {
	var group sync.WaitGroup
	for _, c := range w.clients {
		group.Go(func() {
			for _, s := range w.servers.Servers() {
				c.calls.Forget(s.ID)
			}
			c.registry.ServersUp()
		})
	}
	group.Wait()
	return nil
}

// Rounds holds the numbers of the last rounds of changes to the small services and to the large
// service.
type Rounds struct{ Small, Large int64 }

// Current returns an error unless every agent is connected, and has received the changes of the
// given rounds.
func (w *Worker) Current(rounds Rounds, _ *int) error {
	var disconnected, behind int
	for _, c := range w.clients {
		if !c.connected.Load() {
			disconnected++
		}
		for i := range c.seen {
			if seen := c.seen[i].Load(); i == 0 && seen != rounds.Large || i > 0 && seen != rounds.Small {
				behind++
			}
		}
	}
	if disconnected+behind > 0 {
		return fmt.Errorf("%d agents are disconnected and %d names are behind", disconnected, behind)
	}
	return nil
}

// Traffic holds the counters of all agents, summed since their start.
type Traffic struct{ Connections, Bytes, TagChanges int64 }

// Traffic adds up the counters of the agents.
func (w *Worker) Traffic(_ int, total *Traffic) error {
	for _, c := range w.clients {
		total.Connections += c.connections.Load()
		total.Bytes += c.received.Load()
		total.TagChanges += c.unsynced.changes.Load()
	}
	return nil
}
