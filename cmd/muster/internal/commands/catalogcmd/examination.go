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

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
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
			return examination{NotExamined: apitype.ExaminationDenied}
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

// judge combines the examination with the catalog overview o into a verdict, which is the overall
// assessment of the datacenter that "muster status" prints.
//
// The agent can add the verdict to the overview, but then sends nothing until its examination has
// ended. The command could neither print the catalog first nor keep examinationTimeout. It therefore
// decodes both responses into the types from which the agent encoded them, and judges them itself.
func (e examination) judge(o *client.Overview) (*verdict.Result, error) {
	var sent struct {
		apitype.Overview
		Diagnosis *apitype.Diagnosis
	}
	if err := json.Unmarshal(e.addTo(o.Raw), &sent); err != nil {
		return nil, fmt.Errorf("cannot decode the status: %w", err)
	}
	return sent.Judge(sent.Diagnosis, e.NotExamined), nil
}

// gap returns a sentence that says what the examination did not cover, or "" if it was complete. If
// there are several gaps, it returns the first.
func (e examination) gap() string {
	var d *apitype.Diagnosis
	if e.Diagnosis != nil {
		// Omit the causes of faults. Judge would compare them with the catalog overview, which is
		// missing here, and would wrongly report that the catalog no longer shows these faults.
		d = new(apitype.Diagnosis)
		for _, u := range e.Diagnosis.Unchecked {
			d.Unchecked = append(d.Unchecked, apitype.Unchecked(u))
		}
	}
	if gaps := new(apitype.Overview).Judge(d, e.NotExamined).NotExamined; len(gaps) > 0 {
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
