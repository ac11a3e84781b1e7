// Package doctor implements "muster doctor": it examines a datacenter, and reports each fault with
// a remedy.
//
// One server, called the examiner, runs the examination. It inspects the servers and the catalog,
// and broadcasts a survey, to which every agent responds with a [Report] about its own host. The
// examiner turns the results into findings (errors and warnings) and notes (facts that may be
// intended). DESIGN.md describes the data flow.
package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"github.com/muster-sd/muster/agent/auth/access"
	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/cluster/membership"
	"github.com/muster-sd/muster/agent/cluster/operator"
	"github.com/muster-sd/muster/agent/cluster/witness"
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/routing/route"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/health/overview"
	"github.com/muster-sd/muster/internal/mvcc"
)

const noServerFix = "Unless another finding has the cause, start the servers, and check retry_join, the firewall and the TLS settings."

// Doctor implements [apitype.Doctor].
type Doctor struct {
	Node, Datacenter string
	// Dev is set on a development agent, which is not expected to tolerate failures.
	Dev bool
	// Router forwards a request for an examination to a server. The doctor does not use
	// Router.Handler.
	Router    route.Router
	Store     apitype.Reader
	Inspector *membership.Inspector
	Operator  *operator.Operator
	Surveyor  *Surveyor
	// Access is nil if ACLs are disabled.
	Access  *access.Access
	Running *config.Running
	// Witness is set on a client agent, and Responder on a server.
	Witness   *witness.Witness
	Responder *witness.Responder
	Logger    *slog.Logger
}

var _ apitype.Doctor = (*Doctor)(nil)

func (d *Doctor) newFindings(e apitype.Examination) *findings {
	return &findings{datacenter: d.Datacenter, omittedKinds: e.Skip, recent: e.Recent && len(e.Skip) == 0}
}

// Examine asks a server to examine the datacenter that o names. If no server of the local
// datacenter can do so, Examine returns the faults that this agent can find by itself.
func (d *Doctor) Examine(ctx context.Context, o mvcc.ReadOptions, e apitype.Examination) (apitype.Diagnosis, error) {
	if err := checkKinds(e.Skip); err != nil {
		return apitype.Diagnosis{}, err
	}
	f := d.newFindings(e)
	// Never use the stale mode. A stale read abandons a slow server before that server's probes
	// have timed out.
	//
	// The client agent still sends the request to a second server if the first is slow or restarts,
	// even if the first is merely waiting for one slow probe.
	o.Mode = mvcc.Default
	if mvcc.IsRemote(o.Datacenter, d.Datacenter) {
		return d.call(ctx, o, e)
	}
	limited, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if d.Witness != nil {
		if refusal, ok := d.Witness.Refusal(); ok {
			return d.examineRefusing(ctx, f, o.Token, refusal), nil
		}
	}
	caller, err := d.caller(ctx, o.Token)
	switch {
	case errors.Is(err, &mvcc.Error{Code: mvcc.Denied}) && !access.IsUnreachable(err): // even if the leader has not confirmed the denial
		// The denial may come from the cache during an outage. The caller then gets the same
		// anonymous diagnosis as a caller whose token cannot be resolved at all.
		if outage := d.outage(limited, o.Token); outage != nil {
			return d.unauthenticated(ctx, f, outage), nil
		}
		return apitype.Diagnosis{}, err
	case err != nil:
		return d.unauthenticated(ctx, f, err), nil
	case d.Inspector.Node != nil:
		return d.examine(ctx, f, o.Token, caller), nil
	case isRecovery(caller):
		return d.examineClient(ctx, f, caller, "the agent recovery token is not valid on servers", false), nil
	case gossip.IsRefusal(d.Inspector.Members.Refused()):
		return d.examineClient(ctx, f, caller, "the gossip pool rejects it", true), nil
	}
	out, err := d.call(limited, o, e)
	switch code := mvcc.CodeOf(err); {
	case err == nil, code == mvcc.Denied:
		return out, err
	case limited.Err() != nil:
		return d.examineClient(ctx, f, caller, fmt.Sprintf("no server responded within %v", callTimeout), true), nil
	}
	return d.examineClient(ctx, f, caller, err.Error(), true), nil
}

// outage returns an error if this is a client agent, and no server responds to a test read.
func (d *Doctor) outage(ctx context.Context, token string) error {
	if d.Inspector.Node != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if _, _, err := d.Store.Read(ctx, mvcc.ReadOptions{Mode: mvcc.Stale, Token: token}, &bridge.List{}); err == nil || mvcc.CodeOf(err) == mvcc.Denied {
		return nil
	}
	return errors.New("no server responds")
}

func (d *Doctor) call(ctx context.Context, o mvcc.ReadOptions, e apitype.Examination) (out apitype.Diagnosis, err error) {
	request, _ := json.Marshal(e) // strings always encode
	body, err := d.Router.Call(ctx, o, method.Examine, request)
	if err != nil {
		return out, err
	}
	if err := json.Unmarshal(body, &out); err != nil {
		return out, fmt.Errorf("cannot decode the diagnosis: %w", err)
	}
	return out, nil
}

// Serve handles the RPC [method.Examine] on a server: it authorizes the caller, runs the
// examination, and sends the diagnosis.
func (d *Doctor) Serve(ctx context.Context, r *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	caller, err := d.caller(ctx, r.Token)
	if err != nil {
		return err
	}
	var request apitype.Examination
	if len(body) > 0 {
		if err := json.Unmarshal(body, &request); err != nil {
			return &mvcc.Error{Code: mvcc.Invalid, Text: "cannot decode the examination: " + err.Error()}
		}
	}
	f := d.newFindings(request)
	return method.SendJSON(send, d.examine(ctx, f, r.Token, caller))
}

// caller resolves a token to its permissions. It returns an error unless the token has
// operator:read or is the agent recovery token. Both results are nil if ACLs are disabled.
func (d *Doctor) caller(ctx context.Context, token string) (*acl.Authorizer, error) {
	if d.Access == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	caller, err := d.Access.Authorizer(ctx, token)
	if err != nil || isRecovery(caller) {
		return caller, err
	}
	return caller, caller.Check(acl.Operator, "", acl.Read)
}

func isRecovery(caller *acl.Authorizer) bool {
	return caller != nil && caller.Accessor == access.RecoveryAccessor
}

// examine runs an examination with this server as the examiner, or reuses a recent one if f.recent
// allows that.
func (d *Doctor) examine(ctx context.Context, f *findings, token string, caller *acl.Authorizer) apitype.Diagnosis {
	f.caller = caller
	if f.recent && !isRecovery(caller) {
		return d.examineRecent(ctx, f, token)
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return d.diagnose(ctx, f, token, func() results { return d.Surveyor.collect(ctx) })
}

// diagnose runs all checks concurrently, and returns the diagnosis. It calls survey to get the
// reports of the agents.
func (d *Doctor) diagnose(ctx context.Context, f *findings, token string, survey func() results) apitype.Diagnosis {
	o, caller := mvcc.ReadOptions{Mode: mvcc.Stale, Token: token}, f.caller
	f.examiner, f.view = d.Node, d.Inspector.Machine.View()
	refusers := refusingAgents{d.Node, d.Responder.Refusers()}
	var probes sync.WaitGroup
	f.servers.Go(func() { f.checkServers(d.inspectServers(ctx, o, isRecovery(caller))) })
	if isRecovery(caller) {
		probes.Go(func() { d.checkOtherClusters(ctx, f, nil) })
		d.checkOwn(ctx, f)
		f.skip(checkAll, "The agent recovery token gives no access to the catalog or to other agents' reports.")
	} else {
		history := d.Inspector.Machine.History()
		records, _ := history.Since(history.Oldest())
		probes.Go(func() {
			members, surveyed := d.Inspector.Members.Members(), survey()
			refusers = refusers.withReported(surveyed)
			members, surveyed.members = refusers.removeFrom(members), refusers.removeFrom(surveyed.members)
			f.checkMembers(members, surveyed.tested)
			f.checkAgents(surveyed.members, surveyed)
			f.skipNewcomers(members, surveyed.members)
			f.checkRemovals(overview.Unintended(removalsIn(f.view), f.view.Health), members, surveyed)
			f.checkWithdrawnTags(records, surveyed)
			d.checkOtherClusters(ctx, f, surveyed.reports)
			d.checkNewCluster(f, surveyed.reports)
			f.checkRepeatedRemovals(records, surveyed)
			f.began = surveyed.began
		})
		probes.Go(func() { d.checkServices(ctx, o, f) })
		probes.Go(func() { f.checkLeftovers(ctx, f.view, d.checkBridges(ctx, o, f)) })
		probes.Go(func() { f.checkAddresses(ctx, f.view) })
		probes.Go(func() { d.checkDrains(ctx, o, f) })
		probes.Go(func() { d.checkQuotas(ctx, o, f) })
		if c, ok := f.view.Autopilot(); ok {
			f.checkAutopilot(c)
		}
		f.checkFlapping(records, d.Surveyor.Now())
		f.checkChurn(records, d.Surveyor.Now())
		f.checkSharedNodes(d.Inspector.Machine.View(), d.Inspector.Members.Members(), d.Surveyor.Now())
	}
	if probes.Wait(); !f.isLeaderless() && !isRecovery(caller) {
		// Take a new view of the catalog, because a member may have been pruned while the probes
		// ran.
		f.view = d.Inspector.Machine.View()
		f.checkOrphans(d.Inspector.Members.Members())
	}
	if f.isLeaderless() {
		f.adviseFormerServer(d.Inspector.Members.ForeignServers(), d.Inspector.Members.Members())
	}
	f.checkRefusers(refusers)
	return f.diagnosis()
}

// examineClient returns a diagnosis from the checks that a client agent can run without a server.
// reason says why no server ran the examination. If unreachable is set, that reason is also
// reported as an error.
func (d *Doctor) examineClient(ctx context.Context, f *findings, caller *acl.Authorizer, reason string, unreachable bool) apitype.Diagnosis {
	f.caller, f.examiner = caller, d.Node
	if unreachable {
		f.add(apitype.Finding{Kind: kindNoServer.code, Node: d.Node,
			Summary: fmt.Sprintf("Agent %s cannot use any server: %s.", d.Node, reason),
			Fix:     noServerFix,
			Command: logCommand})
	}
	d.checkOwn(ctx, f)
	f.skip(checkAll, "Only the member list and agent %s were examined: %s.", d.Node, reason)
	return f.diagnosis()
}

// checkOwn reports the faults that this agent can find without a survey, from its own report and
// its member list.
func (d *Doctor) checkOwn(ctx context.Context, f *findings) {
	members := d.Inspector.Members.Members()
	var probes sync.WaitGroup
	probes.Go(func() { f.checkMembers(members, testPaths(ctx, d.Inspector.Members.Pool, absentMembers(members))) })
	r := d.ownReport(ctx, f)
	f.checkReport(r)
	f.skipUnfinished([]Report{r})
	f.checkRefusals(members, slices.Clone(r.Refusals))
	f.checkLinks(members, map[string][]Link{r.Node: r.Links})
	probes.Wait()
}

// unauthenticated returns the diagnosis for a caller whose token cannot be resolved, as happens
// without a leader. The caller's permissions are unknown, so the diagnosis describes causes only in
// general terms, and contains no host names or data. Concurrent callers share one round of probes,
// so they cannot multiply the agent's work.
func (d *Doctor) unauthenticated(ctx context.Context, f *findings, err error) apitype.Diagnosis {
	f.add(apitype.Finding{Kind: kindNoLeader.code,
		Summary: fmt.Sprintf("This agent has no leader that could validate the token: %v.", err),
		Fix:     noServerFix, Command: logCommand})
	r := d.ownReport(ctx, f)
	f.checkAnonymously(r)
	if d.Inspector.Node != nil {
		f.adviseFormerServer(d.Inspector.Members.ForeignServers(), nil)
	}
	if slices.ContainsFunc(r.Expiring, func(c certs.Expiring) bool { return r.Now.After(c.At) }) {
		f.add(apitype.Finding{Kind: kindCertExpired.code, Summary: "A certificate of this agent has expired.",
			Fix: renewFix("this host"), Command: renewCommand})
	}
	f.skip(checkAll, "Nothing else was examined, because the token could not be validated.")
	return f.diagnosis()
}
