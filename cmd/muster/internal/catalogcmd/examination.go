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
	"github.com/muster-sd/muster/health/verdict"
)

// examinationTimeout is how long a command waits for the shared examination. Servers respond within 2.6 seconds.
const examinationTimeout = 2900 * time.Millisecond

// examination is the recent result of "muster doctor", or the reason why there is none.
type examination struct {
	Diagnosis   *client.Diagnosis `json:",omitempty"`
	NotExamined string            `json:",omitempty"`
}

// examine requests the shared examination in the background, and returns a function that waits for it.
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
		case status.Code == http.StatusNotFound:
			return examination{NotExamined: "the agent does not support that"}
		case ctx.Err() != nil:
			return examination{NotExamined: `no result came in time; run "muster doctor"`}
		}
		return examination{NotExamined: excerpt(err.Error(), statusOutputWidth)}
	})
	go result()
	return func() examination { // the time counts from here, because connecting may have taken a part of it
		defer time.AfterFunc(examinationTimeout, cancel).Stop()
		return result()
	}
}

// addTo returns the JSON of an overview, followed by the fields of the examination.
func (e examination) addTo(overview []byte) []byte {
	more, _ := json.Marshal(e) // it was decoded from JSON
	return slices.Concat(bytes.TrimSuffix(bytes.TrimSpace(overview), []byte("}")), []byte(","), more[1:])
}

// judge returns the verdict for the JSON of an overview.
func (e examination) judge(overview []byte) (*verdict.Verdict, error) {
	var evidence verdict.Evidence
	if err := json.Unmarshal(e.addTo(overview), &evidence); err != nil {
		return nil, fmt.Errorf("cannot decode the status: %w", err)
	}
	return verdict.Judge(&evidence), nil
}

// gap returns a sentence about the hosts that were not examined, or "".
func (e examination) gap() string {
	switch d := e.Diagnosis; {
	case d == nil:
		return "The servers and hosts were not examined: " + e.NotExamined + "."
	case d.Verdict == nil:
		return `The examination is incomplete until the agent and the servers run Muster 0.8. Run "muster doctor".`
	case len(d.Unchecked) > 0:
		return "The examination is incomplete. " + d.Unchecked[0].Reason
	}
	return ""
}

// printDataLoss names the agents that hold instances which the servers have lost.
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
		return span(0)
	}
	return span(time.Duration(e.Diagnosis.Verdict.AgeSeconds) * time.Second)
}
