package clustercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/api/client"
)

// Timeouts of "muster doctor". After doctorHedgeDelay without a result, the command also asks the
// fallback agents. An examination takes up to 4 seconds on a server, and up to 8 seconds on an
// agent that cannot reach any server.
const (
	doctorConnectTimeout = 3 * time.Second
	doctorHedgeDelay     = 5 * time.Second
	doctorTimeout        = 9500 * time.Millisecond
)

// examination is one agent's response to the request for a diagnosis. first is set for the
// configured agent, and unset for a fallback agent.
type examination struct {
	first bool
	client.Diagnosis
	err error
}

// Ranks of examinations, from the least useful to the most useful. A diagnosis that finds no leader
// ranks lower, because that agent may merely be cut off, and other agents may know more. It has
// rankAnonymous if it also does not name the agent that made it.
const (
	rankFailed = iota
	rankAnonymous
	rankLeaderless
	rankComplete
)

func (e *examination) rank() int {
	switch {
	case e.err != nil:
		return rankFailed
	case !e.lacksLeader():
		return rankComplete
	case e.Examiner == "":
		return rankAnonymous
	}
	return rankLeaderless
}

// lacksLeader reports whether the agent found no leader, even if -skip has removed that finding
// from the list.
func (e *examination) lacksLeader() bool {
	return e.Skipped["no-leader"]+e.Skipped["no-server"] > 0 ||
		slices.ContainsFunc(e.Findings, func(f client.Finding) bool { return f.Check == "quorum" && f.Severity == "error" })
}

// examine asks the configured agent and its fallbacks for a diagnosis, and returns the most useful
// one. If that is from a fallback, it adds findings that describe the problem of the configured
// agent.
func (r *doctorRunner) examine() (client.Diagnosis, error) {
	configs, err := r.connection.Configs(doctorConnectTimeout, doctorTimeout)
	if err != nil {
		return client.Diagnosis{}, fmt.Errorf("cannot examine the datacenter: %w", err)
	}
	fallbacks := r.testFallbacks(configs)
	first, best := r.requestDiagnoses(configs)
	switch address := r.connection.ServerAddress(); {
	case best.err != nil:
		return client.Diagnosis{}, r.explain(configs, first.err)
	case best.first:
	case first.rank() == rankAnonymous:
		for _, f := range first.Findings {
			f.Summary = "At " + address + ": " + f.Summary
			best.Findings, best.Causes = append(best.Findings, f), append(best.Causes, causeOf(f))
		}
		slices.SortStableFunc(best.Findings, func(a, b client.Finding) int { return cmp.Compare(a.Severity, b.Severity) })
		slices.SortStableFunc(best.Causes, func(a, b client.FindingGroup) int { return cmp.Compare(a.Severity, b.Severity) })
	default:
		f := client.Finding{Severity: "warning", Check: "api", RunOn: "the host of " + address,
			Summary: fmt.Sprintf("The agent at %s could not examine the datacenter, so %s did: %v.", address, cmp.Or(best.Examiner, "another"), cmp.Or(first.err, errors.New("it has no leader"))),
			Fix:     "Check that agent, its API port and certificate, and the firewall.", Command: "sudo systemctl status muster"}
		best.Findings, best.Causes = append(best.Findings, f), append(best.Causes, causeOf(f))
	}
	if first.rank() == rankAnonymous {
		for _, line := range r.recentWarnings() {
			best.Notes = append(best.Notes, client.Note{Check: "log", Text: "This host's journal has: " + line})
		}
	}
	best.Notes = append(best.Notes, fallbacks()...)
	return best.Diagnosis, nil
}

// testFallbacks starts a test request to the HTTP API of each fallback agent. The agents cannot
// test each other's API ports and certificates in the way that a client uses them. The returned
// function waits for the requests, and returns a note for each that failed.
func (r *doctorRunner) testFallbacks(configs []*api.Config) func() []client.Note {
	notes := make([][]client.Note, len(configs))
	var calls sync.WaitGroup
	for i := 1; i < len(configs); i++ {
		calls.Go(func() {
			config, httpClient := *configs[i], *configs[i].HttpClient
			config.HttpClient, httpClient.Timeout = &httpClient, doctorConnectTimeout
			// Send no credentials. The address may be out of date and belong to another host by
			// now, and this endpoint needs none.
			config.Token, config.HttpAuth = "", nil
			err := r.connection.CallJSON(&config, http.MethodGet, "/v1/status/leader", url.Values{}, nil, new(any))
			if failure, ok := errors.AsType[*url.Error](err); ok {
				notes[i] = []client.Note{{Check: "api", Text: fmt.Sprintf("This host cannot use the API at %s: %v. Check that agent, its listen address, its certificate, and the firewall.", configs[i].Address, failure.Err)}}
			}
		})
	}
	return func() []client.Note {
		calls.Wait()
		return slices.Concat(notes...)
	}
}

// requestDiagnoses requests a diagnosis from the first agent in configs. If that agent is slow,
// fails or has no leader, it also asks all the others. It returns the response of the first agent,
// and the response with the highest rank.
func (r *doctorRunner) requestDiagnoses(configs []*api.Config) (first, best examination) {
	results, started := make(chan examination, len(configs)), 0
	start := func(upTo int) {
		for ; started < upTo; started++ {
			e, config := examination{first: started == 0}, configs[started]
			go func() {
				e.Diagnosis, e.err = diagnose(config, r.skip)
				results <- e
			}()
		}
	}
	start(1)
	first.err = fmt.Errorf("no response within %v", doctorHedgeDelay)
	best.err = first.err
	hedge, deadline, late := time.After(doctorHedgeDelay), time.After(doctorTimeout), false
	for done := 0; done < len(configs) && (!late || best.err != nil); start(len(configs)) {
		select {
		case <-hedge:
		case <-deadline:
			late = true
		case e := <-results:
			if done++; e.first {
				first = e
			}
			if e.rank() > best.rank() || (e.first && e.rank() == best.rank()) {
				best = e
			}
			if e.rank() == rankComplete {
				return first, best
			}
		}
	}
	return first, best
}

func diagnose(config *api.Config, skip []string) (client.Diagnosis, error) {
	agent, err := client.New(config)
	if err != nil {
		return client.Diagnosis{}, err
	}
	d, err := agent.DoctorExcept(context.Background(), skip...)
	switch {
	case err != nil:
		return client.Diagnosis{}, err
	case d.Datacenter+d.Examiner == "":
		return client.Diagnosis{}, errNoDiagnosis
	}
	return *d, nil
}

// causeOf returns a cause, which is a group of findings, that consists only of f.
func causeOf(f client.Finding) client.FindingGroup {
	c := client.FindingGroup{Severity: f.Severity, Check: f.Check, Kind: f.Kind, Summary: f.Summary, Count: 1, Fix: f.Fix, Command: f.Command, RunOn: f.RunOn}
	if f.Node != "" {
		c.Nodes = []string{f.Node}
	}
	if f.Service != "" {
		c.Services = []string{f.Service}
	}
	return c
}
