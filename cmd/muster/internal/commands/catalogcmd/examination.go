package catalogcmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/health/overview"
	"github.com/muster-sd/muster/health/verdict"
)

// examinationTimeout is how long a command waits for the [examination] of the datacenter. Servers
// respond within 2.6 seconds.
const examinationTimeout = 2900 * time.Millisecond

// examination holds a recent result of the tests that "muster doctor" runs, which the servers share
// among callers. If there is no result, NotExamined gives the reason.
type examination struct {
	Diagnosis   *client.Diagnosis `json:",omitempty"`
	NotExamined string            `json:",omitempty"`
}

// examine requests a recent [examination] in the background, and returns a function that waits for
// it. The function may be called more than once.
func examine(ctx context.Context, agent *client.Client) (wait func() examination) {
	ctx, cancel := context.WithCancel(ctx)
	result := sync.OnceValue(func() examination {
		defer cancel()
		d, err := agent.RecentDiagnosis(ctx)
		switch status, _ := errors.AsType[api.StatusError](err); {
		case err == nil:
			return examination{Diagnosis: d}
		case status.Code == http.StatusForbidden:
			return examination{NotExamined: "that requires operator:read"}
		case ctx.Err() != nil:
			return examination{NotExamined: `no result came in time; run "muster doctor"`}
		}
		return examination{NotExamined: excerpt(err.Error(), statusOutputWidth)}
	})
	go result()
	// The timeout starts when the caller begins to wait. If it started with the request, a slow
	// connection to the agent could use up part of it.
	return func() examination {
		defer time.AfterFunc(examinationTimeout, cancel).Stop()
		return result()
	}
}

// connectionFault returns the finding that the agent itself cannot connect to the servers, or nil.
func (e examination) connectionFault() *client.Finding {
	d := e.Diagnosis
	if d == nil {
		return nil
	}
	for _, f := range d.Findings {
		// An agent that cannot validate the token names no examiner, and reports only its own links.
		if ((f.Kind == "no-server" || f.Kind == "server-refused") && f.Node == d.Examiner) || (f.Kind == "server-link" && d.Examiner == "") {
			return &f
		}
	}
	return nil
}

// addTo adds the fields of the examination to overview, which must be a JSON object, and returns
// the combined object.
func (e examination) addTo(overview []byte) []byte {
	more, _ := json.Marshal(e) // cannot fail, because the value was decoded from JSON
	return slices.Concat(bytes.TrimSuffix(bytes.TrimSpace(overview), []byte("}")), []byte(","), more[1:])
}

// evidence converts the examination into the input of [verdict.Judge]. The fields that describe the
// catalog are left empty.
func (e examination) evidence() *verdict.Evidence {
	d, out := e.Diagnosis, &verdict.Evidence{NotExamined: e.NotExamined}
	if d == nil {
		return out
	}
	out.Diagnosis = new(verdict.Diagnosis)
	for _, c := range d.Causes {
		out.Diagnosis.Causes = append(out.Diagnosis.Causes, verdict.Cause{Severity: verdict.Level(c.Severity), Kind: c.Kind,
			Summary: c.Summary, Nodes: c.Nodes, Services: c.Services, Urgent: c.Urgent, Deliberate: c.Deliberate})
	}
	for _, u := range d.Unchecked {
		out.Diagnosis.Unchecked = append(out.Diagnosis.Unchecked, verdict.Unchecked{Reason: u.Reason})
	}
	return out
}

// judge combines the examination with the catalog overview o into a verdict, which is the overall
// assessment of the datacenter that "muster status" prints.
func (e examination) judge(o *client.Overview) *verdict.Result {
	all := e.evidence()
	all.KnownLeader = o.KnownLeader
	all.LastContactSeconds = o.LastContactSeconds
	all.Held = o.Held
	all.Restricted = o.Restricted
	all.Servers, all.Clients = overview.Agents(o.Servers), overview.Agents(o.Clients)
	all.Totals = overview.Totals(o.Totals)
	for _, s := range o.Services {
		all.Services = append(all.Services, overview.Service(s))
	}
	for _, r := range o.Removed {
		all.Removed = append(all.Removed, verdict.Removal{Service: r.Service, Failed: r.Failed})
	}
	for _, d := range o.AbsentDrains {
		all.AbsentDrains = append(all.AbsentDrains, overview.AbsentDrain(d))
	}
	return verdict.Judge(all)
}

// gap returns a sentence that says what the examination did not cover, or "" if it was complete. If
// there are several gaps, it returns the first.
func (e examination) gap() string {
	evidence := e.evidence()
	if evidence.Diagnosis != nil {
		// Drop the causes of faults. Judge would compare them with the catalog overview, which is
		// missing here, and would wrongly report that the catalog no longer shows these faults.
		evidence.Diagnosis.Causes = nil
	}
	if gaps := verdict.Judge(evidence).NotExamined; len(gaps) > 0 {
		return gaps[0]
	}
	return ""
}

// printDataLoss prints an error if the servers have lost data, and agents keep serving the lost
// instances from their caches.
func (e examination) printDataLoss(w io.Writer) {
	if e.Diagnosis == nil {
		return
	}
	if i := slices.IndexFunc(e.Diagnosis.Findings, func(f client.Finding) bool { return f.Kind == "cache-held" }); i >= 0 {
		fmt.Fprintf(w, "\nERROR: %s For the remedy, run: muster doctor\n", cli.Printable(e.Diagnosis.Findings[i].Summary))
	}
}

func (e examination) age() string {
	if e.Diagnosis == nil || e.Diagnosis.Verdict == nil {
		return formatDuration(0)
	}
	return formatDuration(time.Duration(e.Diagnosis.Verdict.AgeSeconds) * time.Second)
}
