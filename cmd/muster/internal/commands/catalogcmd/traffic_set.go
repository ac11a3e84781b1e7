package catalogcmd

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/text/charset"
)

func trafficSetCommand() *cli.Command {
	return &cli.Command{
		Name:      "set",
		Summary:   "Change a service's traffic policy, such as its weights or percentages",
		Arguments: "SERVICE [DATA]",
		MinArgs:   1,
		MaxArgs:   2,
		Details: `A service's traffic policy is an ordered list of rules, and each instance follows the
first rule that matches it. This command adds or changes the rule for the instances that
-id, -node, -tag or -all selects, and keeps the other rules. To take a host or an
instance out of service, use "muster drain" instead.

A new rule is inserted according to this order of precedence:

  - rules that set weight 0 for an ID, a node or a tag
  - other rules that select by ID
  - other rules that select by node
  - other rules that select by tag
  - the rule for -all

The output shows the shares of traffic before and after the change. A new rule can take
precedence over an existing one, so the output also names each existing percentage or
weight of 0 that stops applying to an instance.

A percentage applies to the selected instances together, however many there are. A weight
is relative and applies to each instance.

Load balancers that use DNS follow both percentages and weights if they look up the name
SERVICE.weighted.consul. Clients that use the Kratos or Spring Cloud framework see the
weights only if you set -weight-meta, and Traefik only if you set -weight-tag.

To replace the whole policy instead of one rule, pass the policy as DATA. DATA is JSON,
@FILE to read a file, or - to read standard input. If DATA omits the field WeightMeta or
WeightTag, that field keeps its stored value. If DATA has a ModifyIndex, as the output of
"muster traffic show -format=json" does, the command fails rather than overwrite a policy
that has changed since.`,
		Examples: []cli.Example{
			{Description: "Send 5% of the traffic to a canary", Line: "muster traffic set -tag=canary -percent=5 web"},
			{Description: "Set the weight of each large instance", Line: "muster traffic set -tag=large -weight=3 web"},
			{Description: "Publish the weights for Kratos and Spring Cloud", Line: "muster traffic set -weight-meta=weight web"},
			{Description: "Preview the end of all traffic to a version", Line: "muster traffic set -dry-run -tag=v1 -weight=0 web"},
			{Description: "Ignore checks when most instances fail them", Line: "muster traffic set -min-healthy-percent=50 web"},
			{Description: "Keep calls in the caller's zone", Line: "muster traffic set -prefer-zone web"},
			{Description: "Replace the policy", Line: "muster traffic set web @policy.json"},
		},
		New: func() cli.Runner { return &trafficSetRunner{} },
	}
}

func trafficUnsetCommand() *cli.Command {
	return &cli.Command{
		Name:      "unset",
		Summary:   "Remove a rule from the traffic policy of a service",
		Arguments: "SERVICE",
		MinArgs:   1,
		MaxArgs:   1,
		Details: `Identify the rule with exactly the selector flags (-id, -node, -tag or -all) that define
it. "muster traffic show" prints the selectors of each rule.`,
		Examples: []cli.Example{{Description: "Remove the rule of a canary", Line: "muster traffic unset -tag=canary web"}},
		New:      func() cli.Runner { return &trafficUnsetRunner{} },
	}
}

// ruleSelector holds the flags that identify a rule.
type ruleSelector struct {
	trafficEditor
	rule health.WeightRule
	all  bool
}

func (s *ruleSelector) Define(flags *flag.FlagSet) {
	s.trafficEditor.Define(flags)
	flags.Func("tag", "Select instances with this `tag`.", nonEmpty(&s.rule.Tag))
	flags.Func("node", "Select instances on the node with this `name`.", nonEmpty(&s.rule.Node))
	flags.Func("id", "Select instances with this `ID`.", nonEmpty(&s.rule.ServiceID))
	flags.BoolVar(&s.all, "all", false, "Select the instances that no other rule matches.")
}

// nonEmpty returns a flag parser that stores the value in to, and rejects an empty or repeated
// value. An empty value may come from an unset shell variable, and would make a drain or rule
// select more instances than intended.
func nonEmpty(to *string) func(string) error {
	return func(text string) error {
		if text == "" || *to != "" {
			return errors.New("must be given once, and not be empty")
		}
		*to = text
		return nil
	}
}

func (s *ruleSelector) check() error {
	if s.all == (s.rule != health.WeightRule{}) {
		return errors.New("select instances either with -tag, -node and -id, or with -all")
	}
	return nil
}

type trafficSetRunner struct {
	ruleSelector
	weight, minHealthy, maxOverload *int
	preferZone                      *bool
	percent                         *float64
	weightMeta, weightTag           *string
	// replaced is the percentage that the selected rule had before -weight replaced it, or zero.
	replaced float64
	// hadWeights is set if the policy already had a rule with a positive weight or percentage
	// before this change.
	hadWeights bool
}

func (r *trafficSetRunner) Define(flags *flag.FlagSet) {
	r.ruleSelector.Define(flags)
	flags.Func("weight", "The `weight` of each selected instance, from 0 to 65535. 0 excludes it.", boundedInt(&r.weight, catalog.MaxWeight))
	flags.Func("percent", "The `percentage` of the traffic for the selected instances together, up to 100. 0 excludes them.", func(text string) error {
		percent, err := strconv.ParseFloat(strings.TrimSuffix(text, "%"), 64)
		if err != nil || (percent != 0 && !(percent >= health.MinPercent && percent <= 100)) {
			return fmt.Errorf("must be 0, or a number from %v to 100", health.MinPercent)
		}
		r.percent = &percent
		return nil
	})
	flags.Func("min-healthy-percent", "If less than this `percentage` of the instances is healthy, fail open: send traffic to instances with failed checks too. 0 disables failing open.", boundedInt(&r.minHealthy, 100))
	flags.BoolFunc("prefer-zone", "Prefer the instances in the caller's zone. Use -prefer-zone=false to turn the preference off.", func(text string) error {
		prefer, err := strconv.ParseBool(text)
		if err != nil {
			return errors.New("must be true or false")
		}
		r.preferZone = &prefer
		return nil
	})
	flags.Func("max-overload-percent", "With -prefer-zone, the `percentage` by which an instance's traffic may exceed the share that it would get without zone preference. The maximum is 1000, and 0 selects the default of 50.",
		boundedInt(&r.maxOverload, health.MaxOverloadLimit))
	flags.Func("weight-meta", "Also publish each instance's weight under this metadata `key`. An empty value stops publishing the weight in metadata.", optionalString(&r.weightMeta))
	flags.Func("weight-tag", "Also publish each instance's weight as a tag with this `prefix`. An empty value stops publishing the weight as a tag.", optionalString(&r.weightTag))
}

func optionalString(to **string) func(string) error {
	return func(text string) error {
		*to = &text
		return nil
	}
}

func boundedInt(to **int, limit int) func(string) error {
	return func(text string) error {
		n, err := strconv.Atoi(text)
		if err != nil || n < 0 || n > limit {
			return fmt.Errorf("must be an integer from 0 to %d", limit)
		}
		*to = &n
		return nil
	}
}

func (r *trafficSetRunner) setsRule() bool { return r.weight != nil || r.percent != nil }

func (r *trafficSetRunner) checkArguments(args []string) error {
	setsRule := r.setsRule()
	setsOption := r.minHealthy != nil || r.preferZone != nil || r.maxOverload != nil || r.weightMeta != nil || r.weightTag != nil
	switch hasData := len(args) == 2; {
	case hasData && len(args[1]) > 1 && args[1][0] == '-':
		return fmt.Errorf("%q is neither DATA nor a flag of this command", args[1])
	case hasData && r.preferZone != nil && (args[0] == "true" || args[0] == "false"):
		return fmt.Errorf("write -prefer-zone=%s, with an equals sign", args[0])
	case r.weight != nil && r.percent != nil:
		return errors.New("specify either -weight or -percent, not both")
	case !setsRule && (r.all || r.rule != health.WeightRule{}):
		return errors.New("-tag, -node, -id and -all require -weight or -percent")
	case hasData == (setsRule || setsOption):
		return errors.New("specify either DATA, or at least one of -weight, -percent, -min-healthy-percent, -prefer-zone, -max-overload-percent, -weight-meta and -weight-tag")
	case setsRule:
		return r.check()
	}
	return nil
}

func (r *trafficSetRunner) Run(streams cli.Streams, args []string) error {
	service, hasData := args[0], len(args) == 2
	err := cmp.Or(r.checkArguments(args), r.connect())
	switch {
	case err != nil:
	case hasData:
		err = r.replaceFrom(streams, service, args[1])
	case r.setsRule():
		err = r.edit(service, r.change, client.WeightRule(r.newRule()))
	default:
		err = r.edit(service, r.change)
	}
	if err != nil {
		return err
	}
	state, err := r.report(streams, service)
	if err != nil {
		return err
	}
	if r.replaced > 0 {
		fmt.Fprintf(streams.Err, "Warning: -weight replaces the percentage of the rule %s. \"traffic unset\" does not restore it; -percent=%v does.\n",
			cli.Printable(selectorText(r.rule)), r.replaced)
	}
	weighted := false
	for i, rule := range state.policy.Weights {
		if hasData || (r.setsRule() && i == state.policy.Find(r.rule)) {
			warnOfShare(streams.Err, state.policy, i, state.instances)
			weighted = weighted || !rule.Drains()
		}
	}
	if weighted && !r.hadWeights {
		hintAtClients(streams.Err, state.policy)
	}
	return nil
}

// hintAtClients prints how clients must be configured to follow the shares of a policy. It omits
// the advice on -weight-meta and -weight-tag if the policy uses one of them, because the user then
// knows these options.
func hintAtClients(out io.Writer, p *health.TrafficPolicy) {
	service := cli.Printable(p.Service)
	fmt.Fprintf(out, "Hint: with DNS, resolve %[1]s.weighted.consul, or _%[1]s._tcp.weighted.consul in HAProxy, to get these shares.\n", service)
	if !p.HasLabels() {
		fmt.Fprintf(out, "Hint: clients that ignore weights, such as go-micro, split their calls evenly. Kratos and Spring Cloud need\n"+
			"      -weight-meta=weight, and Traefik needs -weight-tag=traefik.http.services.%s.loadbalancer.server.weight=\n", service)
	}
}

// warnOfShare warns if the rule at index at probably does not do what the user intended. One case
// is that earlier rules match all of its instances. The other is that the user may have mistaken
// the weight for a percentage, and the actual share differs from that by more than a factor of two.
// If the rule has no available instance, it uses the share that one instance would get.
func warnOfShare(out io.Writer, p *health.TrafficPolicy, at int, instances []instance) {
	rule, alone := p.Weights[at], health.TrafficPolicy{Weights: p.Weights[at : at+1]}
	if rule.Drains() {
		return
	}
	selectors, share, others := cli.Printable(selectorText(rule)), 0.0, 0
	for _, in := range instances {
		if p.Match(in.Service) == at {
			share += 100 * in.now.Share
		} else if in.now.Share > 0 {
			others += in.now.Weight
		}
	}
	if !slices.ContainsFunc(instances, func(in instance) bool { return p.Match(in.Service) == at }) &&
		slices.ContainsFunc(instances, func(in instance) bool { return alone.Match(in.Service) == 0 }) {
		fmt.Fprintf(out, "Warning: the rule %s has no effect now, because earlier rules match all its instances.\n", selectors)
		return
	}
	// With percentages or zone preference, the agent reports scaled weights, which cannot be
	// compared with the rule's weight.
	if rule.Weight > 100 || others == 0 || p.HasPercentages() || p.PreferZone {
		return
	}
	weight, gives := float64(rule.Weight), "gives its instances"
	if share == 0 {
		share, gives = 100*weight/(weight+float64(others)), "would give one instance"
	}
	if share > 2*weight || 2*share < weight {
		fmt.Fprintf(out, "Warning: the rule %s %s %.1f%% of the traffic, not %d%%. Weights are relative, and those of the other instances add up to %d. For a percentage, use -percent.\n",
			selectors, gives, share, rule.Weight, others)
	}
}

func (r *trafficSetRunner) replaceFrom(streams cli.Streams, service, argument string) error {
	body, err := cli.ReadData(argument, streams.In)
	if err != nil {
		return err
	}
	if body, err = charset.Decode(body); err != nil {
		return fmt.Errorf("cannot read the traffic policy: %w", err)
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(body, &fields); err != nil || fields == nil {
		return fmt.Errorf("the traffic policy must be a JSON object: %w", cmp.Or(err, errors.New("got null")))
	}
	return r.replace(service, body)
}

// change applies the flags for the policy's settings to p. It does not add the rule; see
// [trafficSetRunner.newRule].
func (r *trafficSetRunner) change(p *client.TrafficPolicy) error {
	r.replaced = 0
	r.hadWeights = slices.ContainsFunc(toHealthPolicy(p).Weights, func(rule health.WeightRule) bool { return !rule.Drains() })
	if i := toHealthPolicy(p).Find(r.rule); i >= 0 && r.weight != nil {
		r.replaced = p.Weights[i].Percent
	}
	p.WeightMeta, p.WeightTag = cmp.Or(r.weightMeta, p.WeightMeta), cmp.Or(r.weightTag, p.WeightTag)
	if r.minHealthy != nil {
		p.MinHealthyPercent = *r.minHealthy
	}
	if r.preferZone != nil {
		p.PreferZone = *r.preferZone
		if !p.PreferZone {
			p.MaxOverloadPercent = 0
		}
	}
	if r.maxOverload != nil {
		p.MaxOverloadPercent = *r.maxOverload
	}
	return nil
}

// newRule returns the rule that the flags describe.
func (r *trafficSetRunner) newRule() health.WeightRule {
	rule := r.rule
	if r.weight != nil {
		rule.Weight = *r.weight
	}
	if r.percent != nil {
		rule.Percent = *r.percent
	}
	return rule
}

type trafficUnsetRunner struct{ ruleSelector }

func (r *trafficUnsetRunner) Run(streams cli.Streams, args []string) error {
	if err := cmp.Or(r.check(), r.connect()); err != nil {
		return err
	}
	err := r.edit(args[0], func(p *client.TrafficPolicy) error {
		i := toHealthPolicy(p).Find(r.rule)
		if i < 0 {
			return fmt.Errorf("it has no rule for %s", selectorText(r.rule))
		}
		p.Weights = slices.Delete(p.Weights, i, i+1)
		return nil
	})
	if err != nil {
		return err
	}
	_, err = r.report(streams, args[0])
	return err
}
