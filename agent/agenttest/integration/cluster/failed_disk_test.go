package cluster_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/health/check"
)

// diskFaults lists the ways in which a server's disk can stop working.
var diskFaults = map[string]func(*disk){"hangs": (*disk).hang, "fails": (*disk).fail}

// forEachDiskFault runs a test in virtual time once for each entry of diskFaults.
func forEachDiskFault(t *testing.T, test func(t *testing.T, breakDisk func(*disk))) {
	t.Parallel()
	for name, breakDisk := range diskFaults {
		t.Run(name, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) { test(t, breakDisk) })
		})
	}
}

// startWithDisks starts three servers whose disks can fail, and some client agents. It returns the
// disks by agent name. A disk that hangs does not report its free space either.
//
// The agents write nothing by themselves, so only the test's requests reveal a fault. Their node
// IDs are fixed, so that with six client agents, each server is the first choice of at least one.
func startWithDisks(t *testing.T, clients int, options ...agenttest.Option) (*agenttest.Cluster, map[string]*disk) {
	disks := map[string]*disk{}
	c := agenttest.StartCluster(t, 3, clients, agenttest.HCL(`disable_coordinates = true`), agenttest.Each(func(name string) []agenttest.Option {
		d := new(disk)
		disks[name] = d
		return append([]agenttest.Option{
			agenttest.HCL(fmt.Sprintf("node_id = %q", integration.UUID(len(disks)))),
			agenttest.Faults(consensus.Faults{Log: d.call, Stable: d.call, Space: func() { _ = d.call() }}),
		}, options...)
	}))
	t.Cleanup(func() {
		for _, d := range disks {
			d.mend()
		}
	})
	time.Sleep(30 * time.Second) // all servers become voters, and the agents finish their first syncs
	return c, disks
}

// within waits until check returns nil, and fails the test if that has taken longer than limit.
func within(t *testing.T, limit time.Duration, what string, check func() error) {
	t.Helper()
	began := time.Now()
	agenttest.Eventually(t, what, check)
	if took := time.Since(began); took > limit {
		t.Errorf("waited %v until %s, want at most %v", took, what, limit)
	}
}

// awaitInstances waits until the DNS answers of all agents have the wanted number of instances.
func awaitInstances(t *testing.T, c *agenttest.Cluster, limit time.Duration, service string, want int) {
	t.Helper()
	within(t, limit, fmt.Sprintf("DNS has %d instances of %s", want, service), func() error {
		for _, a := range c.Agents() {
			if got := integration.Lookup(t, a, service+".service.consul.").Answer; len(got) != want {
				return fmt.Errorf("%s answers %v", a.Name, got)
			}
		}
		return nil
	})
}

// registerWithTTL registers a passing instance with a TTL check, and waits until it is in DNS.
func registerWithTTL(t *testing.T, c *agenttest.Cluster, a *agenttest.Agent, service string) {
	t.Helper()
	a.Put(t, "/v1/agent/service/register", `{"Name": "`+service+`", "Check": {"TTL": "1h", "Status": "passing"}}`)
	awaitInstances(t, c, 5*time.Second, service, 1)
}

// depose breaks the leader's disk, and returns when another server has taken over.
func depose(t *testing.T, c *agenttest.Cluster, disks map[string]*disk, breakDisk func(*disk)) (former *agenttest.Agent) {
	t.Helper()
	former, follower := c.Leader(), c.Followers()[0]
	breakDisk(disks[former.Name])
	within(t, 7*time.Second, "another server leads", func() error { return follower.WriteKey(t.Context(), "probe", "") })
	if c.Leader() == former {
		t.Fatalf("%s still leads", former.Name)
	}
	return former
}

func TestLeaderThatCannotMeasureItsDiskIsReplaced(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c, disks := startWithDisks(t, 0)
		former, follower := c.Leader(), c.Followers()[0]
		disks[former.Name].hang()
		time.Sleep(5 * time.Second) // the leader's last measurement of the free space expires
		within(t, 7*time.Second, "a write succeeds", func() error { return follower.WriteKey(t.Context(), "key", "") })
		integration.AwaitResponse(t, follower, "GET /v1/operator/autopilot/health", http.StatusTooManyRequests, `"Healthy":false`)
	})
}

func TestShortDiskHangsCauseNoElection(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c, disks := startWithDisks(t, 0)
		leader := c.Leader()
		term := integration.Stats(t, leader)["raft"]["term"]
		for i := range 7 {
			time.Sleep(time.Duration(i) * 400 * time.Millisecond) // with and without a recent measurement
			disks[leader.Name].hang()
			time.AfterFunc(consensus.HangLimit-100*time.Millisecond, disks[leader.Name].mend)
			leader.Put(t, "/v1/kv/key", "")
		}
		if now := integration.Stats(t, leader)["raft"]["term"]; now != term || term == "" {
			t.Errorf("the term has changed from %q to %q", term, now)
		}
	})
}

// The write that reveals the fault is the leader's own check result.
func TestLeaderWithFailedDiskReportsItsChecks(t *testing.T) {
	forEachDiskFault(t, func(t *testing.T, breakDisk func(*disk)) {
		c, disks := startWithDisks(t, 0)
		leader := c.Leader()
		registerWithTTL(t, c, leader, "web")
		breakDisk(disks[leader.Name])
		leader.Put(t, "/v1/agent/check/fail/service:web", "")
		awaitInstances(t, c, 6*time.Second, "web", 0)
	})
}

func TestDiscoveryAtServerWithFailedDisk(t *testing.T) {
	forEachDiskFault(t, func(t *testing.T, breakDisk func(*disk)) {
		c, disks := startWithDisks(t, 0)
		other := c.Followers()[0]
		registerWithTTL(t, c, c.Leader(), "web")
		registerWithTTL(t, c, other, "db")
		former := depose(t, c, disks, breakDisk)

		other.Put(t, "/v1/agent/check/fail/service:db", "")
		awaitInstances(t, c, time.Second, "db", 0)
		for _, query := range []string{"", "&consistent", "&stale", "&stale&index=1"} {
			if _, body, err := former.Do(t.Context(), http.MethodGet, "/v1/health/service/db?passing"+query, nil); strings.TrimSpace(body) != "[]" {
				t.Errorf("the passing instances with %q are %s, %v", query, body, err)
			}
		}

		// The periodic full sync reads the catalog. It must still repair the catalog, and must not
		// delay check results.
		other.Put(t, "/v1/catalog/deregister", `{"Node": "`+former.Name+`", "ServiceID": "web"}`)
		time.Sleep(3 * time.Minute)
		for range 10 {
			awaitInstances(t, c, time.Second, "web", 1)
			time.Sleep(7 * time.Second)
			former.Put(t, "/v1/agent/check/fail/service:web", "")
			awaitInstances(t, c, time.Second, "web", 0)
			former.Put(t, "/v1/agent/check/pass/service:web", "")
		}

		disks[former.Name].mend()
		integration.AwaitSameState(t, c)
	})
}

// Each kind of read takes the detour in all consistency modes. Otherwise the holder of a lock could
// not read it, or a stale read would return an older result than a default read before it.
func TestReadsAtServerWithFailedDiskDoNotGoBack(t *testing.T) {
	forEachDiskFault(t, func(t *testing.T, breakDisk func(*disk)) {
		c, disks := startWithDisks(t, 0)
		other := c.Followers()[0]
		write := func(value string) {
			other.Put(t, "/v1/kv/key", value)
			other.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": "host", "Address": "192.0.2.1",
				"Service": {"Service": "web", "Tags": [%q]}, "Check": {"Name": "ping", "ServiceID": "web", "Output": %[1]q}}`, value))
		}
		write("earlier")
		integration.AwaitSameState(t, c)
		former := depose(t, c, disks, breakDisk)
		write("later")
		time.Sleep(time.Second) // the other follower applies the writes

		for _, path := range []string{
			"/v1/health/service/web?", "/v1/health/node/host?", "/v1/catalog/node/host?", "/v1/catalog/node-services/host?",
			"/v1/kv/key?raw", "/v1/catalog/service/web?", "/v1/health/checks/web?", "/v1/health/state/any?", "/v1/catalog/services?",
		} {
			for _, mode := range []string{"", "&stale", "&index=1&wait=1s", "&stale&index=1&wait=1s"} {
				if _, body, err := former.Do(t.Context(), http.MethodGet, path+mode, nil); !strings.Contains(body, "later") {
					t.Errorf("%s returned %s, %v", path+mode, body, err)
				}
			}
		}
	})
}

// The alias check runs at the server with the failed disk, and follows an instance of another node.
func TestAliasCheckAtServerWithFailedDisk(t *testing.T) {
	forEachDiskFault(t, func(t *testing.T, breakDisk func(*disk)) {
		c, disks := startWithDisks(t, 0)
		other := c.Followers()[0]
		registerWithTTL(t, c, other, "db")
		c.Leader().Put(t, "/v1/agent/service/register", `{"Name": "web", "Check": {"AliasNode": "`+other.Name+`", "AliasService": "db"}}`)
		awaitInstances(t, c, 5*time.Second, "web", 1)
		depose(t, c, disks, breakDisk)
		follow := func(limit time.Duration) {
			t.Helper()
			other.Put(t, "/v1/agent/check/fail/service:db", "")
			awaitInstances(t, c, limit, "web", 0)
			other.Put(t, "/v1/agent/check/pass/service:db", "")
			awaitInstances(t, c, limit, "web", 1)
		}
		follow(5 * time.Second)
		time.Sleep(2 * check.AliasMaxStale) // the server's own state becomes too old for the check
		for range 3 {
			follow(time.Second)
		}
	})
}

// Without another server to ask, a server answers from its own state without delay, and its errors
// name its disk.
func TestLastServerWithFailedDiskMakesNoDetour(t *testing.T) {
	forEachDiskFault(t, func(t *testing.T, breakDisk func(*disk)) {
		c, disks := startWithDisks(t, 0)
		registerWithTTL(t, c, c.Leader(), "web")
		former := depose(t, c, disks, breakDisk)
		for _, s := range integration.Without(c.Servers, former) {
			if err := s.Stop(); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Minute) // gossip marks the servers as failed
		within(t, 100*time.Millisecond, "DNS has the instance", func() error {
			got := integration.Lookup(t, former, "web.service.consul.").Answer
			return integration.Check(len(got) == 1, "the answer is %v", got)
		})
		if err := former.WriteKey(t.Context(), "key", ""); err == nil || !strings.Contains(err.Error(), "disk") {
			t.Errorf("got %v, want an error that names the disk", err)
		}
	})
}

// Gossip lists the other servers as alive, because the client agents reach all servers. The first
// query waits for the detour's timeout. No later query may wait while the partition lasts.
func TestCutOffServerWithFailedDiskAnswersAtOnce(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c, disks := startWithDisks(t, 2)
		leader, stranded, other := c.Leader(), c.Followers()[0], c.Followers()[1]
		registerWithTTL(t, c, leader, "web")
		disks[stranded.Name].fail()
		leader.Put(t, "/v1/kv/probe", "")
		time.Sleep(10 * time.Second) // the server falls behind

		c.Net.Part([]string{stranded.Name}, []string{leader.Name, other.Name})
		slow := 0
		for range 400 {
			began := time.Now()
			if got := integration.Lookup(t, stranded, "web.service.consul.").Answer; len(got) != 1 {
				t.Fatalf("the answer is %v", got)
			}
			if time.Since(began) > 100*time.Millisecond {
				slow++
			}
			time.Sleep(250 * time.Millisecond)
		}
		if slow > 1 {
			t.Errorf("%d queries have waited, want at most the first", slow)
		}

		// The detour resumes by itself, so that even the first query after a while is up to date.
		leader.Put(t, "/v1/agent/check/fail/service:web", "")
		c.Net.Heal()
		time.Sleep(30 * time.Second)
		if got := integration.Lookup(t, stranded, "web.service.consul.").Answer; len(got) != 0 {
			t.Errorf("after the partition, the answer is %v", got)
		}
	})
}

// Another server would deny an etcd write that took the detour, and the client would give up
// instead of trying another server.
func TestServersOnlyCommandsTakeNoDetour(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c, disks := startWithDisks(t, 0, agenttest.Etcd())
		former := depose(t, c, disks, (*disk).fail)
		got := integration.Do(t, http.MethodPost, "http://"+former.EtcdAddr()+"/v3/kv/put", `{"key": "YQ=="}`)
		if got.Code != http.StatusServiceUnavailable {
			t.Errorf("got %d %s, want status 503", got.Code, got.Body)
		}
	})
}

// The write already waits for a leader when its server finds that it cannot store the new term.
func TestWaitingWriteTakesTheDetour(t *testing.T) {
	forEachDiskFault(t, func(t *testing.T, breakDisk func(*disk)) {
		c, disks := startWithDisks(t, 0)
		former, others := c.Leader(), c.Followers()
		c.Net.Part([]string{former.Name}, []string{others[0].Name, others[1].Name})
		time.Sleep(2 * time.Second) // the former leader steps down
		others[0].Put(t, "/v1/kv/probe", "")
		breakDisk(disks[former.Name])
		time.AfterFunc(time.Second, c.Net.Heal)
		if status, body, err := former.Do(t.Context(), http.MethodPut, "/v1/kv/key?cas=0", nil); strings.TrimSpace(body) != "true" {
			t.Errorf("got %d %q, %v", status, body, err)
		}
	})
}

// The fault finds the leader's own writes at every stage, and they are repeated through another
// server. The writes are create-only, so they return false if they are executed twice.
func TestDetourAppliesWritesOnce(t *testing.T) {
	forEachDiskFault(t, func(t *testing.T, breakDisk func(*disk)) {
		c, disks := startWithDisks(t, 0)
		c.Net.Delay(20*time.Millisecond, 10*time.Millisecond)
		// The disk recovers just after a hang is detected, during the election, and long after it.
		for _, length := range []time.Duration{consensus.HangLimit + 10*time.Millisecond, 3 * time.Second, 10 * time.Second} {
			leader := c.Leader()
			writing, stop := context.WithTimeout(t.Context(), length+2*time.Second)
			var writers sync.WaitGroup
			for w := range 8 {
				writers.Go(func() {
					time.Sleep(time.Duration(w) * 7 * time.Millisecond) // keeps the writes from forming one batch
					for n := 0; writing.Err() == nil; n++ {
						path := fmt.Sprintf("/v1/kv/%v/%d/%d?cas=0", length, w, n)
						if status, body, err := leader.Do(t.Context(), http.MethodPut, path, nil); strings.TrimSpace(body) != "true" {
							t.Errorf("%s: got %d %q, %v", path, status, body, err)
						}
					}
				})
			}
			time.Sleep(500 * time.Millisecond)
			breakDisk(disks[leader.Name])
			time.Sleep(length)
			disks[leader.Name].mend()
			writers.Wait()
			stop()
			integration.AwaitSameState(t, c)
		}
	})
}

// A write that its client has abandoned at the hung leader must not undo the client's next write,
// whichever route that one takes, and whenever the disk recovers.
func TestDetourKeepsWritesInOrder(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c, disks := startWithDisks(t, 0)
		for _, length := range []time.Duration{900 * time.Millisecond, 2100 * time.Millisecond, 3100 * time.Millisecond, 10 * time.Second} {
			leader := c.Leader()
			disks[leader.Name].hang()
			time.AfterFunc(length, disks[leader.Name].mend)
			var clients sync.WaitGroup
			const keys = 10
			for i := range keys {
				clients.Go(func() {
					// The writes wait for the free space, for Raft's queue or for the disk.
					time.Sleep(time.Duration(i) * 300 * time.Millisecond)
					impatient, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
					defer cancel()
					_ = leader.WriteKey(impatient, fmt.Sprint(length, "/", i), "old")
					time.Sleep(1500 * time.Millisecond) // the agent notices that the client has gone
					if err := leader.WriteKey(t.Context(), fmt.Sprint(length, "/", i), "new"); err != nil {
						t.Error(err)
					}
				})
			}
			clients.Wait()
			time.Sleep(length + 30*time.Second)
			for i := range keys {
				if got, err := integration.ReadKey(t, leader, fmt.Sprint(length, "/", i), ""); got != "new" {
					t.Errorf("after a hang of %v, key %d is %q (error: %v), want the acknowledged value", length, i, got, err)
				}
			}
		}
	})
}

// expectLeaderStatus checks that /v1/status/leader returns want at all client agents within a
// second.
func expectLeaderStatus(t *testing.T, c *agenttest.Cluster, want string) {
	t.Helper()
	for _, a := range c.Clients {
		var got string
		began := time.Now()
		err := a.GetJSON(t.Context(), "/v1/status/leader", &got)
		if took := time.Since(began); err != nil || got != want || took > time.Second {
			t.Errorf("%s names the leader %q after %v (error: %v), want %q", a.Name, got, took, err, want)
		}
	}
}

func TestIdleClientsLeaveServerWithFailedDisk(t *testing.T) {
	forEachDiskFault(t, func(t *testing.T, breakDisk func(*disk)) {
		c, disks := startWithDisks(t, 6)
		depose(t, c, disks, breakDisk)
		time.Sleep(4 * time.Second)
		expectLeaderStatus(t, c, c.Leader().ServerAddr())
	})
}

// Client agents skip a server that is cut off from the leader. If no server has a leader, they
// still respond promptly, with an empty address and without an error.
func TestLeaderStatusDuringPartitions(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c, _ := startWithDisks(t, 6)
		names := []string{"s1", "s2", "s3"}
		isolate := func(i int) { c.Net.Part(names[i:i+1], slices.Delete(slices.Clone(names), i, i+1)) }
		isolate(0)
		time.Sleep(6 * time.Second)
		expectLeaderStatus(t, c, c.Leader().ServerAddr())

		isolate(1)
		time.Sleep(6 * time.Second)
		for range 20 {
			expectLeaderStatus(t, c, "")
			time.Sleep(time.Second)
		}

		c.Net.Heal()
		time.Sleep(30 * time.Second)
		expectLeaderStatus(t, c, c.Leader().ServerAddr())
	})
}
