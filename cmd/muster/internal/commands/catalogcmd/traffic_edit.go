package catalogcmd

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/url"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// trafficEditor previews a change to a policy, and makes it unless -dry-run is set.
type trafficEditor struct {
	trafficClient
	dryRun bool
	// preview is the agent's preview of the change.
	preview *client.TrafficPreview
}

func (e *trafficEditor) Define(flags *flag.FlagSet) {
	e.trafficClient.Define(flags)
	flags.BoolVar(&e.dryRun, "dry-run", false, "Show the effect without changing the policy.")
}

// errDryRun aborts the update of a policy before it is written, because -dry-run is set. It is not
// reported to the user.
var errDryRun = errors.New("dry run")

// edit reads the policy of a service, calls change on it, adds or replaces rules, and writes the
// result with check-and-set.
func (e *trafficEditor) edit(service string, change func(*client.TrafficPolicy) error, rules ...client.WeightRule) error {
	return changeError(service, e.agent.UpdateTrafficPolicy(context.Background(), service, func(p *client.TrafficPolicy) error {
		if err := change(p); err != nil {
			return err
		}
		if err := e.recordPreview(e.agent.PreviewTraffic(context.Background(), service, client.TrafficEdit{Policy: p, Set: rules})); err != nil {
			return err
		}
		p.Weights = e.preview.Policy.Weights
		return nil
	}))
}

// replace replaces the whole policy of a service. It sends the user's JSON without decoding it, so
// that the agent sees and rejects a rule with a missing or misspelled field.
func (e *trafficEditor) replace(service string, policy json.RawMessage) error {
	config, err := e.connection.Config()
	if err != nil {
		return err
	}
	name, preview := url.PathEscape(service), new(client.TrafficPreview)
	err = e.connection.CallJSON(config, http.MethodPost, "/v1/traffic-preview/"+name, url.Values{}, struct{ Policy json.RawMessage }{policy}, preview)
	if err = e.recordPreview(preview, err); err == nil {
		err = e.connection.CallJSON(config, http.MethodPut, "/v1/traffic/"+name, url.Values{}, policy, new(bool))
	}
	return changeError(service, err)
}

// recordPreview stores the result of a preview request in e.preview. It returns nil if the caller
// should go on to write the change, and errDryRun if the preview succeeded and -dry-run is set.
func (e *trafficEditor) recordPreview(preview *client.TrafficPreview, err error) error {
	if err != nil {
		return err
	}
	e.preview = preview
	if e.dryRun {
		return errDryRun
	}
	return nil
}

func changeError(service string, err error) error {
	if err == nil || errors.Is(err, errDryRun) {
		return nil
	}
	return fmt.Errorf("cannot change the traffic policy of %q: %w", service, err)
}

// report prints the policy after the change, and the effects of the change.
func (e *trafficEditor) report(streams cli.Streams, service string) (*trafficState, error) {
	state, err := e.read(service, e.preview)
	if err != nil {
		return nil, err
	}
	state.print(streams)
	e.printEffects(streams)
	return state, nil
}

func (e *trafficEditor) printEffects(streams cli.Streams) {
	printRemarks(streams, e.preview.Notes, e.preview.Warnings)
	if e.dryRun {
		fmt.Fprintln(streams.Out, "\nDry run: the policy was not changed.")
	}
}
