package catalogcmd

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"strconv"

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
//
// If the JSON has a ModifyIndex, the stored policy must still have that index. Otherwise a file that
// was saved earlier would undo the changes that were made since.
func (e *trafficEditor) replace(service string, policy json.RawMessage) error {
	config, err := e.connection.Config()
	if err != nil {
		return err
	}
	name, preview := url.PathEscape(service), new(client.TrafficPreview)
	err = e.connection.CallJSON(config, http.MethodPost, "/v1/traffic-preview/"+name, url.Values{}, struct{ Policy json.RawMessage }{policy}, preview)
	if err != nil {
		return changeError(service, err)
	}
	var basis struct{ ModifyIndex *uint64 }
	if err := json.Unmarshal(policy, &basis); err != nil {
		return changeError(service, err)
	}
	conditions := url.Values{}
	if basis.ModifyIndex != nil {
		if *basis.ModifyIndex != preview.Policy.ModifyIndex {
			e.preview = preview
			return changeError(service, e.checkRepeated(service, *basis.ModifyIndex))
		}
		conditions.Set("cas", strconv.FormatUint(*basis.ModifyIndex, 10))
	}
	if err := e.recordPreview(preview, nil); err != nil {
		return changeError(service, err)
	}
	var written bool
	err = e.connection.CallJSON(config, http.MethodPut, "/v1/traffic/"+name, conditions, policy, &written)
	if err == nil && !written {
		err = client.ErrConflict
	}
	return changeError(service, err)
}

// checkRepeated is for a policy in e.preview that is based on an outdated index. It returns nil if that
// policy equals the stored policy, so that applying the same file twice succeeds.
func (e *trafficEditor) checkRepeated(service string, outdated uint64) error {
	stored, err := e.policy(service)
	if err != nil || reflect.DeepEqual(toHealthPolicy(stored), toHealthPolicy(e.preview.Policy)) {
		return err
	}
	return fmt.Errorf("the data has ModifyIndex %d, but the policy has changed since, and now has %d; "+
		`start again from "muster traffic show -format=json", or remove ModifyIndex to overwrite the change`, outdated, stored.ModifyIndex)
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
