package catalogcmd

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/api/client"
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
	wait = sync.OnceValue(func() examination {
		ctx, cancel := context.WithTimeout(ctx, examinationTimeout)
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
	go wait()
	return wait
}

func isError(c client.FindingGroup) bool { return c.Severity == "error" }

// faults returns the causes that belong to the verdict, and the number of other warnings. Release 0.7 does not select
// them, so its errors stand in.
func (e examination) faults() (faults []client.FindingGroup, warnings int) {
	d := e.Diagnosis
	if d == nil {
		return nil, 0
	}
	for _, c := range d.Causes {
		if c.Urgent || d.Verdict == nil && isError(c) && c.Check != "service" {
			faults = append(faults, c)
		} else if !isError(c) {
			warnings++
		}
	}
	if d.Verdict != nil {
		warnings = d.Verdict.Warnings
	}
	return faults, warnings
}

// gap returns a sentence about what was not examined, or "".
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

func (e examination) age() string {
	if e.Diagnosis == nil || e.Diagnosis.Verdict == nil {
		return span(0)
	}
	return span(time.Duration(e.Diagnosis.Verdict.AgeSeconds) * time.Second)
}
