package fleet

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"time"

	"github.com/muster-sd/muster/agent/diagnose/doctor"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/internal/mvcc"
)

var surveyEvent = regexp.MustCompile(`(\{"Server":"[^"]+","Nonce":"[^"]+"),"WantsLinks"`)

// passSurvey forwards a gossip message to all agents if it is a new survey, the doctor's request
// for a report from every agent.
func (c *cluster) passSurvey(message []byte) {
	if match := surveyEvent.FindSubmatch(message); match != nil {
		if _, heard := c.surveys.LoadOrStore(string(match[1]), nil); !heard {
			for _, w := range c.workers {
				w.Go("Worker.Report", string(match[1])+"}", nil, nil)
			}
		}
	}
}

// Report makes each agent respond to a survey with a report of typical size. The agents run no
// probes.
func (w *Worker) Report(survey string, _ *int) error {
	settings := map[string]string{}
	for i := range 18 {
		settings[fmt.Sprint("simulated.setting_", i)] = "false"
	}
	for _, c := range w.clients {
		body, err := json.Marshal(map[string]any{"Survey": json.RawMessage(survey), "Report": doctor.Report{Node: c.node.Name, Now: time.Now(), Settings: settings}})
		if err != nil {
			return err
		}
		go func() {
			_, _ = c.store.Query(context.Background(), mvcc.ReadOptions{Mode: mvcc.Stale}, method.Report.Request(body))
		}()
	}
	return nil
}

// watchStatus measures one examination by the doctor. It then compares an idle phase with the load
// from twenty open Web UI overviews and "watch muster status".
func (c *cluster) watchStatus() {
	const diagnosis, overview = "/v1/operator/doctor?recent", "/v1/health/overview"
	c.phase("examination", func() {
		var d struct{ Unchecked []any }
		must(c.b, get(c.servers[0], diagnosis, &d))
		report(c.b, "examination-unchecked", float64(len(d.Unchecked)))
	})
	c.phase("status", func() {
		tick := time.Tick(400 * time.Millisecond)
		for began := time.Now(); time.Since(began) < *steady; <-tick {
			must(c.b, get(c.servers[0], diagnosis, new(struct{})))
			must(c.b, get(c.servers[0], overview, new(struct{})))
		}
	})
	c.phase("idle", func() { time.Sleep(*steady) })
}
