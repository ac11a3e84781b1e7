package simulator

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv/etcd"
)

var withFlag = flag.String("with", "", "comma-separated features that every history has")

// The optional features of a history. Each seed selects a subset of them. All other settings have
// their defaults.
const (
	withACLs          = "ACLs"
	withFullMemory    = "full memory"
	withAgents        = "client agents"
	withTraffic       = "traffic policy"
	withBridge        = "bridge"
	withImport        = "import"
	withCorruption    = "corrupt row"
	withFastTimers    = "fast timers"
	withManySnapshots = "frequent snapshots"
	withSlowSyncs     = "slow syncs"
	withSharedNode    = "shared node"
)

// features maps each feature to the probability that a history has it, in percent.
var features = map[string]int{
	withACLs: 45, withFullMemory: 25, withAgents: 30, withTraffic: 30, withBridge: 35, withImport: 20,
	withCorruption: 15, withFastTimers: 40, withManySnapshots: 45, withSlowSyncs: 50, withSharedNode: 30,
}

const (
	managementToken = "11111111-2222-4333-8444-000000000000"
	// smallLimit is a memory limit in bytes that a few hundred rows fill.
	smallLimit = 2 << 20
	// oldProtocol is the protocol version of release 0.4.
	oldProtocol = 8
)

func (h *history) chooseFeatures(r *rand.Rand) {
	for _, name := range sortedKeys(features) {
		h.with[name] = r.IntN(100) < features[name] && !slices.Contains(strings.Split(*withoutFlag, ","), name) ||
			slices.Contains(strings.Split(*withFlag, ","), name)
	}
	h.with[withCorruption] = h.with[withCorruption] && !testing.Short() // the race detector would report it
	for _, name := range sortedKeys(features) {
		if h.with[name] {
			h.trace.add("FEATURE %s", name)
		}
	}
}

// settings returns the configuration that the features need on every agent.
func (h *history) settings(server bool) (hcl []string) {
	if h.tls != "" {
		hcl = append(hcl, h.tls)
	}
	if h.with[withACLs] {
		tokens := `agent = "T" default = "T"`
		if server {
			tokens += ` initial_management = "T" etcd = "T" zookeeper = "T"`
		}
		hcl = append(hcl, "encrypt_verify_incoming = false", `acl { enabled = true default_policy = "deny" tokens { `+strings.ReplaceAll(tokens, "T", managementToken)+` } }`)
	}
	if server && h.with[withFastTimers] {
		hcl = append(hcl, `performance { leave_drain_time = "100ms" } autopilot { server_stabilization_time = "1s" }`)
	}
	if server && h.with[withManySnapshots] {
		hcl = append(hcl, fmt.Sprintf(`raft_snapshot_threshold = %d raft_snapshot_interval = "500ms" raft_trailing_logs = %d`, h.snapshotThreshold, h.trailingLogs))
	}
	if server && h.with[withSharedNode] {
		hcl = append(hcl, fmt.Sprintf("shared_node = %q", sharedNode))
	}
	return hcl
}

// prepareFeatures writes the data that the history's features need. It runs before any snapshot is
// saved, so no restore removes that data.
func (h *history) prepareFeatures() {
	s := h.servers[0]
	if h.with[withTraffic] {
		h.awaitRequest(s, "PUT /v1/traffic/web", `{"Weights": [{"ServiceID": "`+drainedID+`", "Weight": 0}, {"ServiceID": "file", "Percent": 5}], "PreferZone": true}`)
	}
	if h.with[withBridge] {
		token := ""
		if h.with[withACLs] {
			token = managementToken
		}
		h.defineBridge(token)
	}
	if h.with[withSharedNode] {
		h.prepareSharedNode()
	}
	if h.with[withCorruption] {
		h.awaitRequest(s, "PUT /v1/kv/fragile", "right")
	}
	if h.with[withFullMemory] {
		h.fill("PUT /v1/kv/fill/#", strings.Repeat("x", 20_000))
	}
}

func (h *history) defineBridge(token string) {
	h.awaitRequest(h.leaderOrAny(), "PUT /v1/bridge/grpc", fmt.Sprintf(`{"Format": "grpc", "Path": "services/", "Token": %q}`, token))
}

// fill repeats a request, in which # stands for a unique name, until it is refused for lack of memory.
func (h *history) fill(line, body string) {
	h.await("the servers are full", convergeTime, func() (err error) {
		for n := 0; err == nil && n < 1000; n++ {
			name := unique()
			_, err = h.request(h.ctx, h.leaderOrAny(), strings.ReplaceAll(line, "#", name), strings.ReplaceAll(body, "#", name), nil)
		}
		if !strings.Contains(fmt.Sprint(err), "out of memory for data") {
			return errors.Join(errors.New("they still accept data"), err)
		}
		return nil
	})
}

// startFeatureClients uses the features during the faults.
func (c *clients) startFeatureClients(etcd []etcdStore) {
	if c.with[withACLs] {
		c.repeat(time.Second, func(r *rand.Rand) {
			s := consulStore{c.history, pick(r, c.servers...)}
			if c.write(c.load, s, "/forbidden?token=22222222-2222-4333-8444-000000000000", unique()) {
				c.fail("a write with an unknown token was accepted")
			}
		})
	}
	if c.with[withFullMemory] { // keep the data just above or just below the memory limit
		c.repeat(500*time.Millisecond, func(r *rand.Rand) {
			ctx, cancel := context.WithTimeout(c.load, requestTime)
			defer cancel()
			s, key := consulStore{c.history, pick(r, c.servers...)}, fmt.Sprint("/spare/", r.IntN(3))
			if keys := c.keys("fill/"); r.IntN(2) == 0 && len(keys) > 0 {
				_, _ = c.request(ctx, s.server, "DELETE "+keyPath(keys[0]), "", nil)
			}
			c.write(ctx, s, key, unique()+strings.Repeat("x", r.IntN(60_000)))
		})
	}
	if c.with[withBridge] {
		c.repeat(time.Second, func(r *rand.Rand) {
			ctx, cancel := context.WithTimeout(c.load, requestTime)
			defer cancel()
			_ = pick(r, etcd...).put(ctx, fmt.Sprint("services/bridged/", r.IntN(3)), fmt.Sprintf(`{"Addr": "192.0.2.%d:80"}`, 1+r.IntN(200)))
		})
		c.checks = append(c.checks, c.checkBridge)
	}
	if c.with[withSharedNode] {
		c.startSharedClients()
	}
	if c.with[withImport] {
		c.running.Go(c.importSubtree)
	}
	if c.with[withCorruption] {
		c.corruptRow()
	}
}

// checkBridge returns an error unless DNS has the addresses that the etcd store has.
func (h *history) checkBridge() error {
	var want []string
	for version := range h.reference.current().Etcd.Current(etcd.Span{Key: "services/", End: "services0"}) {
		address, _, _ := strings.Cut(strings.TrimPrefix(string(version.Value), `{"Addr": "`), ":")
		want = append(want, address)
	}
	slices.Sort(want)
	got, err := h.resolve(h.ctx, h.leaderOrAny(), "bridged")
	if err == nil && !slices.Equal(got, slices.Compact(want)) {
		err = fmt.Errorf("the bridge has published %v instead of %v", got, want)
	}
	return err
}

// importSubtree imports znodes beside the other clients. It retries each step, and may leave the import unfinished.
func (c *clients) importSubtree() {
	r := c.random()
	const open = `"ACL": [{"Perms": 31, "Scheme": "world", "ID": "anyone"}]`
	steps := []string{`"begin"`, `"copy", "Nodes": [{"Path": "/imported", ` + open + `}, {"Path": "/imported/a", "Data": "YQ==", ` + open + `}]`, `"finish"`}
	restores := c.reference.last().restores
	for i, step := range steps[:2+r.IntN(2)] {
		for err := errNotFound; err != nil; {
			if !sleep(c.load, upTo(r, 2*time.Second)) {
				return
			}
			ctx, cancel := context.WithTimeout(c.load, requestTime)
			_, err = c.request(ctx, pick(r, c.servers...), "PUT /v1/zookeeper/import", `{"Run": "r", "Root": "/imported", "Action": `+step+`}`, nil)
			cancel()
		}
		if last := c.reference.last(); i == 2 && last.restores == restores {
			if c.trace.add("the import has finished"); (zooKeeperStore{}).lookUp(last.View, "/imported/a") != "a" {
				c.fail("a finished import lacks its data")
			}
		}
	}
}

// corruptRow changes a stored value in the memory of one server. The corrupt value must never
// spread to another server.
func (c *clients) corruptRow() {
	r := c.random()
	victim := pick(r, c.servers...)
	c.running.Go(func() {
		sleep(c.load, upTo(r, faultTime))
		if p := victim.running(); p != nil {
			if e := entry(p.machine.View(), "fragile"); e != nil {
				copy(e.Value, "wrong")
				c.trace.add("a row of %s is corrupt", victim.name)
			}
		}
	})
	c.checks = append(c.checks, func() error {
		for _, s := range c.present() {
			// Saving a snapshot makes the server verify its rows against the state hash, which it
			// otherwise does only every five minutes.
			backup, err := c.request(c.ctx, s, "GET /v1/snapshot?stale", "", nil)
			if err != nil {
				return err
			}
			_, v, err := state.VerifySnapshotFile(strings.NewReader(backup.body), nil)
			if err != nil || (consulStore{}).lookUp(v, "fragile") != "right" {
				c.fail("the backup of %s is corrupt: %v", s.name, err)
			}
		}
		return nil
	})
}
