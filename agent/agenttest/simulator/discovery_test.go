package simulator

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/internal/sys/vfs/vfstest"
	"github.com/muster-sd/muster/internal/testenv"
)

var discoveriesFlag = flag.Int("discoveries", 1, "number of histories of TestDiscovery")

const (
	clientAgents = 8
	// drainedID is the instance that [withTraffic] drains.
	drainedID = "i1"
	// changeTime is how long the test keeps changing registrations after a fault has begun.
	// catchUpTime is how long DNS answers may then stay out of date. It counts from the end of the
	// fault if the fault leaves the agents no way to a quorum.
	changeTime  = 4 * time.Second
	catchUpTime = 20 * time.Second
)

// TestDiscovery runs three kinds of histories. Two kinds compare DNS answers with a model of the
// registrations, one while links fail, and one while logs and data directories stall. The third
// compares every committed state with the applications' actual condition during everyday
// operations.
func TestDiscovery(t *testing.T) {
	testenv.Long(t)
	first := *seedFlag
	if first == 0 {
		first = uint64(time.Now().UnixMicro())
	}
	for n := range uint64(*discoveriesFlag) {
		for name, multipliers := range map[string][]int{"one server": {2}, "three servers": {2, 2, 2}} {
			t.Run(fmt.Sprint(name, "/seed=", first+n), func(t *testing.T) {
				t.Parallel()
				runHistory(t, first+n, func(h *history) { h.operate(multipliers...) })
			})
		}
		t.Run(fmt.Sprint("stalls/seed=", first+n), func(t *testing.T) {
			t.Parallel()
			runHistory(t, first+n, func(h *history) {
				h.addServers(2, 2, 2)
				h.form()
				newDiscovery(h, 2).checkStalls()
			})
		})
		t.Run(fmt.Sprint("links/seed=", first+n), func(t *testing.T) {
			t.Parallel()
			runHistory(t, first+n, func(h *history) {
				h.addServers(2, 2, 2)
				h.form()
				d := newDiscovery(h, clientAgents)
				for _, i := range d.rand.Perm(len(linkFaults)) {
					d.round(linkFaults[i])
				}
			})
		})
	}
}

// linkFault is a network fault or restart that ends by itself after some time.
type linkFault struct {
	name string
	// passable is set if all client agents can still reach a server that has a leader.
	passable bool
	// begin returns how long the fault lasts, and the client agent that may fail, if any.
	begin func(d *discovery) (time.Duration, *server)
}

var linkFaults = []linkFault{
	{"a host is cut off", false, func(d *discovery) (time.Duration, *server) {
		victim, length := pick(d.rand, d.clients...), pick(d.rand, 3*time.Second, 4*time.Second, 12*time.Second)
		d.sever([]*server{victim}, slices.Concat(d.servers, d.clients), length)
		return length, victim
	}},
	{"a host cannot receive", false, func(d *discovery) (time.Duration, *server) {
		victim, length := pick(d.rand, d.clients...), upTo(d.rand, 15*time.Second)
		for _, other := range slices.Concat(d.servers, d.clients) {
			d.network.CutFor(other.name, victim.name, length)
		}
		return length, victim
	}},
	{"an agent restarts", false, func(d *discovery) (time.Duration, *server) {
		victim := pick(d.rand, d.clients...)
		p := victim.process.Load()
		p.crash()
		<-p.ended
		d.http.CloseIdleConnections()
		sleep(d.ctx, upTo(d.rand, 3*time.Second))
		victim.start()
		return 0, victim
	}},
	{"the servers are unreachable", false, func(d *discovery) (time.Duration, *server) {
		d.sever(d.servers, d.clients, 15*time.Second)
		return 15 * time.Second, nil
	}},
	{"the leader is cut from the clients", true, func(d *discovery) (time.Duration, *server) {
		d.sever([]*server{d.leaderOrAny()}, d.clients, changeTime+catchUpTime)
		return changeTime + catchUpTime, nil
	}},
	{"a server is cut from its peers", true, func(d *discovery) (time.Duration, *server) {
		d.sever([]*server{pick(d.rand, d.servers...)}, d.servers, changeTime+catchUpTime)
		return changeTime + catchUpTime, nil
	}},
	{"single links fail in one direction", true, func(d *discovery) (time.Duration, *server) {
		for _, c := range d.clients {
			ends := [2]*server{c, pick(d.rand, slices.Concat(d.servers, d.clients)...)}
			from := d.rand.IntN(2)
			d.network.CutFor(ends[from].name, ends[1-from].name, changeTime+catchUpTime)
		}
		return changeTime + catchUpTime, nil
	}},
}

// discovery is a history with client agents. Each agent has one instance of "web" that never
// changes, one instance that reloads replace, and some instances that are registered and
// deregistered over HTTP.
type discovery struct {
	*history
	rand    *rand.Rand
	clients []*server
	// model has the address of each healthy instance by its ID, and "" for a critical one.
	model map[string]string
	last  netip.Addr
}

// newDiscovery adds client agents to a cluster that has formed.
func newDiscovery(h *history, agents int) *discovery {
	d := &discovery{history: h, rand: h.random(), model: map[string]string{}, last: netip.MustParseAddr("198.18.0.0")}
	for i := range agents {
		c := h.newClient(i)
		d.configure(c)
		d.clients = append(d.clients, c)
	}
	h.clientAgents = d.clients
	for _, c := range d.clients {
		c.start()
	}
	d.awaitModel(slices.Concat(d.servers, d.clients), catchUpTime)
	return d
}

func (d *discovery) newAddress() string {
	d.last = d.last.Next()
	return d.last.String()
}

// configure gives a client agent a new configuration file.
func (d *discovery) configure(c *server) {
	d.model[c.name+"-fixed"], d.model[c.name+"-file"] = c.addr.String(), d.newAddress()
	c.definitions = fmt.Sprintf(`services = [{ name = "web", id = "fixed" }, { name = "web", id = "file", address = %q }]`, d.model[c.name+"-file"])
}

// newClient returns the machine for the client agent with the zero-based number i.
func (h *history) newClient(i int) *server {
	name := fmt.Sprint("c", i+1)
	c := &server{h: h, name: name, addr: netip.AddrFrom4([4]byte{10, 0, 2, byte(i + 1)}), dir: filepath.Join(h.dir, name), disk: new(vfstest.Disk)}
	c.clientConfig = fmt.Sprintf(`
		node_name = %q
		data_dir = %q
		bind_addr = %q
		client_addr = %[3]q
		retry_interval = "300ms"
		disable_coordinates = true
		ports { dns = -1 }`,
		c.name, c.dir, c.addr)
	return c
}

// sever cuts all links between two groups in both directions.
func (h *history) sever(side, other []*server, length time.Duration) {
	for _, a := range side {
		for _, b := range other {
			if a != b {
				h.network.CutFor(a.name, b.name, length)
				h.network.CutFor(b.name, a.name, length)
			}
		}
	}
}

// round injects one fault, changes registrations meanwhile, and waits for all answers to be right.
func (d *discovery) round(fault linkFault) {
	if d.ctx.Err() != nil {
		return
	}
	sessions := map[*server]string{}
	for _, c := range d.clients {
		var created struct{ ID string }
		d.await("a session is created", convergeTime, func() error {
			_, err := d.request(d.ctx, d.leaderOrAny(), "PUT /v1/session/create", fmt.Sprintf(`{"Node": %q}`, c.name), &created)
			return err
		})
		sessions[c] = created.ID
	}
	d.trace.add("FAULT: %s", fault.name)
	length, victim := fault.begin(d)
	began := time.Now()
	bystanders := slices.DeleteFunc(slices.Clone(d.clients), func(c *server) bool { return c == victim })
	watching, stop := context.WithCancel(d.ctx)
	defer stop()
	d.tasks.Go(func() { d.watchBystanders(watching, bystanders) })

	for time.Since(began) < changeTime-time.Second && sleep(d.ctx, upTo(d.rand, 200*time.Millisecond)) {
		d.change(pick(d.rand, d.clients...))
	}
	if fault.passable {
		d.awaitModel(d.clients, length-time.Since(began)-time.Second)
	}
	sleep(d.ctx, length-time.Since(began))
	d.trace.add("the fault has ended")
	d.awaitModel(slices.Concat(d.servers, d.clients), catchUpTime)
	sleep(d.ctx, 10*time.Second) // false suspicions take this long to become failures
	d.await("all servers are healthy voters", convergeTime, d.healthy)
	d.awaitCopies()
	for _, c := range bystanders {
		if d.awaitRequest(d.leaderOrAny(), "GET /v1/session/info/"+sessions[c], "").body == "[]" {
			d.fail("%s has lost its session while %s", c.name, fault.name)
		}
	}
}

// change reloads an agent, or registers, removes or updates one of its instances.
func (d *discovery) change(c *server) {
	id := fmt.Sprint("i", d.rand.IntN(2))
	key := c.name + "-" + id
	address, exists := d.model[key]
	var line, body string
	switch action := d.rand.IntN(4); {
	case action == 0:
		d.configure(c)
		c.reload()
		return
	case !exists:
		d.model[key] = d.newAddress()
		line, body = "PUT /v1/agent/service/register", registration(id, d.model[key])
		if id == drainedID && d.with[withTraffic] {
			d.model[key] = ""
		}
	case action == 1 || address == "":
		delete(d.model, key)
		line = "PUT /v1/agent/service/deregister/" + id
	default:
		d.model[key] = ""
		line = pick(d.rand, "PUT /v1/agent/check/fail/service:"+id, "PUT /v1/agent/service/maintenance/"+id+"?enable=true")
	}
	d.trace.add("%s: %s %s", c.name, line, body)
	switch _, err := d.request(d.ctx, c, line, body, nil); {
	case err == nil:
	case !strings.Contains(err.Error(), "no server can be reached to resolve the token"):
		d.fail("%s at %s: %v", line, c.name, err)
	case exists: // the agent has refused the change
		d.model[key] = address
	default:
		delete(d.model, key)
	}
}

func registration(id, address string) string {
	return fmt.Sprintf(`{"Name": "web", "ID": %q, "Address": %q, "Check": {"TTL": "1h", "Status": "passing"}}`, id, address)
}

// resolve queries an agent's DNS server for a service, and returns the addresses in the answer.
func (h *history) resolve(ctx context.Context, s *server, service string) ([]string, error) {
	stream, err := h.client.DialTCP(ctx, s.address(dnsPort))
	if err != nil {
		return nil, err
	}
	defer stream.Close()
	_ = stream.SetDeadline(time.Now().Add(time.Second))
	conn := &dns.Conn{Conn: stream}
	if err := conn.WriteMsg(new(dns.Msg).SetQuestion(service+".service.consul.", dns.TypeA)); err != nil {
		return nil, err
	}
	reply, err := conn.ReadMsg()
	if err != nil {
		return nil, err
	}
	var addresses []string
	for _, record := range reply.Answer {
		addresses = append(addresses, record.(*dns.A).A.String())
	}
	slices.Sort(addresses)
	return addresses, nil
}

func (d *discovery) awaitModel(agents []*server, limit time.Duration) {
	want := slices.DeleteFunc(slices.Sorted(maps.Values(d.model)), func(address string) bool { return address == "" })
	d.await("DNS agrees with the model", limit, func() error {
		for _, s := range agents {
			got, err := d.resolve(d.ctx, s, "web")
			if err == nil && !slices.Equal(got, want) {
				err = fmt.Errorf("it lacks %v and has %v in excess", without(want, got), without(got, want))
			}
			if err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
		}
		return nil
	})
}

// awaitCopies waits until each client agent's cached result, which the agent builds from
// incremental updates, equals the leader's result.
func (d *discovery) awaitCopies() {
	d.await("every agent's copy equals the server's result", badNewsTime, func() error {
		want, err := d.request(d.ctx, d.leaderOrAny(), "GET /v1/health/service/web", "", nil)
		for _, c := range d.clients {
			// A stale blocking query with an old index returns at once, with the result that the
			// agent has from its subscription.
			got, failed := d.request(d.ctx, c, "GET /v1/health/service/web?stale&index=1", "", nil)
			if err = errors.Join(err, failed); err == nil && got.body != want.body {
				return fmt.Errorf("%s has %s instead of %s", c.name, got.body, want.body)
			}
		}
		return err
	})
}

func without(all, some []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(s string) bool { return slices.Contains(some, s) })
}

// watchBystanders checks that the agents which a fault does not touch always list each other.
func (d *discovery) watchBystanders(ctx context.Context, bystanders []*server) {
	for n := 0; sleep(ctx, 250*time.Millisecond); n++ {
		asked := bystanders[n%len(bystanders)]
		got, err := d.resolve(ctx, asked, "web")
		for _, c := range bystanders {
			if !slices.Contains(got, c.addr.String()) && ctx.Err() == nil {
				d.fail("%v", errors.Join(fmt.Errorf("the answer of %s lacks the healthy instance on %s", asked.name, c.name), err))
			}
		}
	}
}
