package simulator

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/status"
)

const (
	// patientTime is the timeout of a client that waits long enough to receive Muster's own error,
	// instead of timing out first.
	patientTime = 20 * time.Second
	// promptElection is the time within which a new leader must appear for all writes to succeed.
	promptElection = 5 * time.Second
)

// answered reports whether an error comes from Muster, and not from a client's timeout or connection.
func answered(err error) bool {
	_, overHTTP := errors.AsType[*statusError](err)
	return overHTTP || err != nil && strings.HasPrefix(status.Convert(err).Message(), "etcdserver:")
}

// checkOrder verifies that no failed write took effect after a write that began after the failure.
// effects maps each value to the Raft index at which it was written.
//
// A ZooKeeper client cannot tell who closed its connection, so its failed writes are compared only
// with its own later writes. An abandoned write is compared with the writes that began more than
// [abandonGrace] after its client left.
func (h *history) checkOrder(effects map[string]uint64) {
	for value, failed := range h.writes.byValue {
		_, zooKeeper := failed.store.(zooKeeperStore)
		if failed.err == nil || effects[value] == 0 || !zooKeeper && !failed.abandoned && !answered(failed.err) {
			continue
		}
		outcome, ended := "failed", failed.ended
		if failed.abandoned {
			outcome, ended = "was abandoned", ended.Add(abandonGrace)
		}
		for other, index := range effects {
			w := h.writes.byValue[other]
			if _, same := w.store.(zooKeeperStore); w.began.After(ended) && index < effects[value] && (same || !zooKeeper) {
				h.fail("the write of %s by %T %s with %q, but took effect in entry %d, after the later write of %s in entry %d",
					value, failed.store, outcome, failed.err, effects[value], other, index)
			}
		}
	}
}

// overtakeWrites isolates a follower until its writes have failed and a later write has succeeded.
// The leader then receives the failed writes, and [history.checkOrder] verifies that they had no
// effect. This is a separate step because the follower's connection rarely survives the random
// faults.
func (h *history) overtakeWrites(r *rand.Rand) {
	const key, writes = "/overtaken", 8
	h.await("all servers are healthy voters", convergeTime, h.healthy)
	leader := h.leader()
	if leader == nil || len(h.present()) < len(h.servers) {
		return
	}
	follower := pick(r, slices.DeleteFunc(h.present(), func(s *server) bool { return s == leader })...)
	stores := []store{consulStore{h, follower}, h.dialEtcd()[slices.Index(h.servers, follower)]}
	h.write(h.ctx, stores[0], key, unique()) // reads the leader's clock, so that the next writes are sent without a ping
	h.trace.add("FAULT isolate until its writes are overtaken: %s", follower.name)
	for _, s := range h.servers {
		h.network.Cut(follower.name, s.name)
	}
	var writers sync.WaitGroup
	for i := range writes {
		writers.Go(func() { _ = h.writeWithin(h.ctx, patientTime, stores[i%len(stores)], key, unique()) })
	}
	writers.Wait()
	sleep(h.ctx, time.Millisecond)
	h.write(h.ctx, consulStore{h, leader}, key, unique())
	for _, s := range h.servers {
		h.network.Mend(follower.name, s.name)
	}
	sleep(h.ctx, time.Second)
	h.await("all servers have the same state", convergeTime, h.converged)
}

// checkElection cuts the leader off while clients write at all other agents. No write may fail.
func (h *history) checkElection() {
	h.await("all servers are healthy voters", convergeTime, h.healthy)
	leader := h.leader()
	if leader == nil || len(h.present()) < len(h.servers) {
		return
	}
	var stores []store
	etcd, others := h.dialEtcd(), slices.DeleteFunc(h.agents(), func(s *server) bool { return s == leader })
	for _, s := range others {
		stores = append(stores, consulStore{h, s})
		if i := slices.Index(h.servers, s); i >= 0 {
			stores = append(stores, etcd[i], etcd[i], etcd[i]) // enough etcd clients that their writes are batched
		}
	}
	var writers sync.WaitGroup
	failures := make([]error, len(stores))
	writing, stop := context.WithTimeout(h.ctx, 20*time.Millisecond)
	defer stop()
	for i, s := range stores {
		writers.Go(func() {
			for failures[i] == nil && writing.Err() == nil {
				failures[i] = h.writeWithin(h.ctx, patientTime, s, fmt.Sprint("/election", i), unique())
			}
		})
	}
	sleep(h.ctx, upTo(h.random(), 10*time.Millisecond))
	h.trace.add("FAULT isolate for an election: %s", leader.name)
	for _, s := range others {
		h.network.CutFor(leader.name, s.name, promptElection)
		h.network.CutFor(s.name, leader.name, promptElection)
	}
	sleep(h.ctx, promptElection)
	next := h.leader()
	writers.Wait()
	if err := errors.Join(failures...); next != nil && next != leader && err != nil {
		h.fail("an election made writes fail: %v", err)
	}
	h.trace.add("writes have met an election")
	h.await("all servers have the same state", convergeTime, h.converged)
}

// checkStaleness verifies that a stale read has every write that was acknowledged before its reported lag.
func (c *clients) checkStaleness(r *rand.Rand) {
	const key = "/register"
	ctx, cancel := context.WithTimeout(c.load, requestTime)
	defer cancel()
	began, s := time.Now(), consulStore{c.history, pick(r, c.agents()...)}
	got, err := c.request(ctx, s.server, "GET "+keyPath(key)+"?raw&stale", "", nil)
	if err != nil {
		return
	}
	lag := time.Duration(got.number("X-Consul-LastContact")+1) * time.Millisecond
	if lag > 2*time.Second && got.header.Get("X-Consul-KnownLeader") == "true" {
		c.trace.add("%s lags despite a leader", s.server.name)
	}
	steps := c.reference.since(c.writes.acknowledgedBefore(began.Add(-lag)))
	if !slices.ContainsFunc(steps, func(at step) bool { return s.lookUp(at.View, key) == got.body }) {
		c.fail("%s reports a lag of %v, but returns %q, which was replaced before that", s.server.name, lag, got.body)
	}
}
