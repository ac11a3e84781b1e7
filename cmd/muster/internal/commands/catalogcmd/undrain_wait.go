package catalogcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

const (
	// readinessInterval is the pause between two polls of the health of the node or instance to
	// undrain.
	readinessInterval = 500 * time.Millisecond
	// readinessTimeout is the timeout of one such poll. It exceeds the time for which an agent
	// waits for a leader.
	readinessTimeout = 15 * time.Second
)

var errHiddenChecks = errors.New("ACLs hide some checks; the token needs node:read, and service:read for each service of the node")

// awaitHealth waits until check results from after the start of this call show that the target is
// healthy. It returns an error if that does not happen within -wait.
func (r *undrainRunner) awaitHealth(streams cli.Streams) error {
	began := time.Now()
	drained, err := r.selectDrainedNode()
	if err != nil {
		return explainFailure("read the drain of "+targetText(r.target), err)
	}
	end := streams.Progress(func() string {
		return fmt.Sprintf("Waiting for health checks (%v)", time.Since(began).Round(time.Second))
	})
	defer end()
	state := readiness{seen: map[string]time.Time{}}
	for isFinal := false; ; {
		if !isFinal {
			state.before, isFinal = r.checksAt(cmp.Or(drained, began))
		}
		state = readiness{instance: r.target.ServiceID, seen: state.seen, before: state.before}
		err := r.pollTarget(&state, began)
		left := r.wait - time.Since(began)
		if err == nil {
			obstacle, warnings := state.judge(time.Now())
			if obstacle == "" {
				end()
				for _, warning := range warnings {
					fmt.Fprintf(streams.Err, "Warning: %s.\n", warning)
				}
				return nil
			}
			if left <= 0 {
				end()
				fmt.Fprintf(streams.Err, "Did not undrain %s, because %s.\n", targetText(r.target), obstacle)
				r.connection.HintFiltered(streams.Err, len(state.checks), "node:read and service:read")
				if !state.registered {
					printSuggestion(streams.Err, r.similarName())
				}
				return cli.ExitStatus(exitUnconfirmed)
			}
		} else if left <= 0 || isPermanent(err) { // retry other errors: an agent or the leader may be restarting
			return fmt.Errorf("cannot read the health of %s: %w", targetText(r.target), err)
		}
		time.Sleep(min(left, readinessInterval))
	}
}

func isPermanent(err error) bool {
	status, ok := errors.AsType[api.StatusError](err)
	return (ok && status.Code < http.StatusInternalServerError && status.Code != http.StatusTooManyRequests) || errors.Is(err, errHiddenChecks)
}

// selectDrainedNode sets the target's node from the matching drain, if -node was not given.
// Otherwise a healthy instance with the same ID on another node could end the wait. It returns the
// time when the drain began, or zero if there is no drain.
func (r *undrainRunner) selectDrainedNode() (drained time.Time, _ error) {
	drains, err := r.matchingDrains()
	switch {
	case len(drains) > 1:
		return drained, fmt.Errorf("it exists on %d nodes; select one with -node", len(drains))
	case len(drains) == 1:
		r.target.Node, drained = cmp.Or(r.target.Node, drains[0].Node), drains[0].Time
	}
	return drained, err
}

// checksAt returns the checks of the target's node as they were at the given time. They are needed
// only to decide whether a current warning is new.
//
// It returns nil if the servers cannot provide these checks. After a temporary error, it returns an
// empty list, with which every warning counts as new, and isFinal is false so that the caller tries
// again.
func (r *undrainRunner) checksAt(at time.Time) (checks []catalogCheck, isFinal bool) {
	config, err := r.connection.Config()
	if err != nil || r.target.Node == "" {
		return nil, true
	}
	query := url.Values{"at": {at.UTC().Format(time.RFC3339Nano)}}
	err = r.connection.CallJSON(config, http.MethodGet, "/v1/health/node/"+r.target.Node, query, nil, &checks)
	switch {
	case err == nil:
		return checks, true
	case isPermanent(err):
		return nil, true
	}
	return []catalogCheck{}, false
}

// pollTarget fills in state. It reads the target's checks from the catalog, and asks the target's
// agent for the results of the runs after since.
func (r *undrainRunner) pollTarget(state *readiness, since time.Time) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), readinessTimeout)
	defer cancel()
	read := r.readNode
	if r.target.ServiceID != "" {
		read = r.readInstance
	}
	if err := read(state, r.connection.QueryOptions().WithContext(ctx)); err != nil || !state.registered {
		return err
	}
	state.agentResults, err = r.agent.DrainChecks(ctx, r.target, time.Since(since))
	return err
}

func (r *undrainRunner) readInstance(state *readiness, o *api.QueryOptions) error {
	var entries []struct {
		Node   struct{ Node string }
		Checks []catalogCheck
	}
	o.Filter = "Service.ID == " + filterString(r.target.ServiceID)
	_, err := r.agent.Consul().Raw().Query("/v1/health/service/"+r.target.Service, &entries, o)
	for _, e := range entries {
		r.target.Node = cmp.Or(r.target.Node, e.Node.Node)
		if catalog.SameName(r.target.Node, e.Node.Node) {
			state.registered, state.checks, state.instances = true, e.Checks, []string{r.target.ServiceID}
		}
	}
	return err
}

func (r *undrainRunner) readNode(state *readiness, o *api.QueryOptions) error {
	meta, err := r.agent.Consul().Raw().Query("/v1/health/node/"+r.target.Node, &state.checks, o)
	if err != nil {
		return err
	}
	if meta.ResultsFilteredByACLs {
		return errHiddenChecks
	}
	// Check that the node is registered after reading its checks, not before. If the node left in
	// between, its empty list of checks would look healthy.
	node, _, err := r.agent.Consul().Catalog().NodeServiceList(r.target.Node, o)
	state.registered = node != nil && node.Node != nil
	if state.registered {
		for _, s := range node.Services {
			// The leader registers the service "consul" for each server, and gives it no check.
			if s.Service != "consul" {
				state.instances = append(state.instances, s.ID)
			}
		}
		slices.Sort(state.instances)
	}
	return err
}
