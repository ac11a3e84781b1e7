package sharednode

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/registration"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/coalesce"
	"github.com/muster-sd/muster/internal/mvcc"
)

// probe is a request to another member to run a check once. It names the check instead of the
// target, and the receiving member looks the target up in its own state.
type probe struct {
	Node    string
	CheckID []byte // bytes, because an ID need not be valid UTF-8
	Defined uint64
	// LostPort, if it is set, asks whether the check has lost that port, instead of running the
	// check. Forget makes the member forget such a loss; see [Member.askRunners].
	LostPort netip.AddrPort `json:",omitzero"`
	Forget   bool           `json:",omitempty"`

	to    string
	limit time.Duration
}

// probeResult is the outcome of a check that another member has run once on request; see [probe].
type probeResult byte

const (
	undecided probeResult = iota // the member did not respond or could not run the check
	failed
	succeeded
	portLost
)

// confirm is called when a check's target has not responded to this server. It asks the other
// members to run the check too, and reports whether the failure should be recorded. If another
// member reaches the target, confirm reassigns the check to that member and returns false.
//
// A connection that [Guard] refuses also counts as no response, because the target's host name may
// resolve to an allowed address at another member.
func (c *checks) confirm(ctx context.Context, j *job, slow bool) bool {
	for began := time.Now(); ; {
		others := shared.Others(c.view().Shared.Members(c.name, nil), c.cfg.Self.ID)
		taker, failures := c.askOthers(ctx, j.check, others, slow)
		switch {
		case taker != "":
			c.markDirty(j, &shared.Result{TakenBy: taker})
			return false
		case failures > 0 && failures == len(others):
			return true
		case !c.hasQuorum(ctx):
			// Without a quorum, this server may itself be cut off from the network. Its failure to
			// reach the target then says nothing about the target.
			return false
		case len(others) == 0 || time.Since(began) >= maxUndecided:
			// No other member can confirm the failure. This server may have been cut off until just
			// now, so run the check once more, and require a quorum afterwards too.
			return check.Once(ctx, registration.Runnable(j.check), c.cfg.CheckOptions) == health.Critical && c.hasQuorum(ctx)
		case !backoff.Sleep(ctx, heartbeatInterval):
			return false
		}
	}
}

func (c *checks) hasQuorum(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	_, _, err := c.cfg.Replica.View(ctx, mvcc.ReadOptions{Mode: mvcc.Consistent})
	return err == nil && ctx.Err() == nil
}

// askOthers asks the other members to run a check once. It returns the ID of the first member for
// which the check succeeds. If there is none, it returns the number of members for which the check
// failed.
func (c *checks) askOthers(ctx context.Context, row *shared.Check, others []shared.Member, slow bool) (taker string, failures int) {
	type response struct {
		from string
		probeResult
	}
	responses := make(chan response, len(others))
	for _, other := range others {
		c.tasks.Go(func() {
			p := probe{Node: c.name, CheckID: []byte(row.ID), Defined: row.Defined, to: other.ID, limit: probeLimit(row)}
			// Send the requests in batches, because one RPC per check could use up the RPC capacity
			// that writes need. Batch only checks with similar expected durations, because the
			// response to a batch is sent only after its slowest check has finished.
			v, _ := c.probes.Do(fmt.Sprint(p.to, p.limit, slow), p, 1, len(p.CheckID))
			responses <- response{other.ID, v}
		})
	}
	for range others {
		select {
		case <-ctx.Done():
			return "", 0
		case r := <-responses:
			if r.probeResult == succeeded {
				return r.from, 0
			} else if r.probeResult == failed {
				failures++
			}
		}
	}
	return "", failures
}

// probeLimit returns how long another member may take to run a check. Only probes with equal limits
// can share a batch. probeLimit therefore maps all timeouts to just three values, which keeps the
// number of concurrent batches small.
func probeLimit(c *shared.Check) time.Duration {
	switch timeout := c.Definition.Timeout; {
	case timeout > check.DefaultTimeout:
		return maxProbeTime
	case timeout > 0 && timeout <= probeMargin:
		return probeMargin
	}
	return check.DefaultTimeout
}

func (m *Member) sendProbes(ctx context.Context, batch []probe) (results []probeResult, err error) {
	ctx, cancel := context.WithTimeout(ctx, batch[0].limit+probeMargin)
	defer cancel()
	body, _ := json.Marshal(batch) // strings and numbers always encode
	if body, err = m.cfg.Servers.Call(ctx, batch[0].to, method.RunChecks.Request(body)); err != nil {
		return nil, err
	}
	if len(body) != len(batch) {
		return nil, fmt.Errorf("got %d results for %d checks", len(body), len(batch))
	}
	for _, b := range body {
		results = append(results, probeResult(b))
	}
	return results, nil
}

// ServeProbes handles the RPC [method.RunChecks]. It runs each check in the request once on behalf
// of another member, and replies with one result byte for each check.
func (m *Member) ServeProbes(ctx context.Context, _ *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	var batch []probe
	if err := json.Unmarshal(body, &batch); err != nil || len(batch) > coalesce.BatchCount {
		return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf("the request must be a JSON list of at most %d checks", coalesce.BatchCount)}
	}
	results, v := make([]byte, len(batch)), m.view()
	var runs sync.WaitGroup
	for i, p := range batch {
		c := v.Shared.Check(p.Node, string(p.CheckID))
		if c == nil || c.Defined != p.Defined || !catalog.SameName(p.Node, m.cfg.Settings.SharedNode()) {
			continue
		}
		if p.LostPort.IsValid() {
			results[i] = byte(m.answerLostPort(p))
			continue
		}
		runs.Go(func() { results[i] = byte(m.runProbe(ctx, c)) })
	}
	runs.Wait()
	return send(rpc.Reply{Body: results})
}

// runProbe runs a check once on behalf of another member. It returns before that member's RPC times
// out. If the concurrency limit has kept the check from finishing by then, the result is undecided.
func (m *Member) runProbe(ctx context.Context, c *shared.Check) probeResult {
	ctx, cancel := context.WithTimeout(ctx, probeLimit(c)+probeMargin/2)
	defer cancel()
	d := registration.Runnable(c)
	d.Timeout = min(d.Timeout, maxProbeTime)
	result := make(chan health.Status, 1)
	dequeue := queue{m, c, m.probeSlots}.Add(ctx, func(ctx context.Context) bool {
		status := check.Once(ctx, d, m.cfg.CheckOptions)
		if status == "" && ctx.Err() != nil {
			return false
		}
		result <- status
		return true
	})
	var status health.Status
	select {
	case status = <-result:
	case <-ctx.Done():
		dequeue()
	}
	switch status {
	case "":
		return undecided
	case health.Critical:
		return failed
	}
	return succeeded
}
