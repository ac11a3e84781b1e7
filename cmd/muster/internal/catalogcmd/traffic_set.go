package catalogcmd

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/muster-sd/muster/agent/charset"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/health"
)

func trafficSetCommand() *cli.Command {
	return &cli.Command{
		Name:      "set",
		Summary:   "Set a percentage, a weight, the fail-open threshold or zone preference of a service",
		Arguments: "SERVICE [DATA]",
		MinArgs:   1,
		MaxArgs:   2,
		Details: `Adds or changes the rule for the selected instances, and keeps the other rules. The
first matching rule applies. New rules are placed in this order: drains, rules by ID, by
node, by tag, and -all.

A percentage applies to the selected instances together, however many there are. A weight
is relative and applies to each instance. Load balancers that use DNS follow both through
the name SERVICE.weighted.consul.

DATA instead replaces the whole policy. It is JSON, @FILE, or - for standard input.`,
		Examples: []cli.Example{
			{Description: "Send 5% of the traffic to a canary", Line: "muster traffic set -tag=canary -percent=5 web"},
			{Description: "Set the weight of each large instance", Line: "muster traffic set -tag=large -weight=3 web"},
			{Description: "Drain one instance", Line: "muster traffic set -node=app-1 -id=web-1 -weight=0 web"},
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
		Details:   `The selectors must equal those of the rule, as "traffic show" prints them.`,
		Examples:  []cli.Example{{Description: "End a drain", Line: "muster traffic unset -node=app-1 -id=web-1 web"}},
		New:       func() cli.Runner { return &trafficUnsetRunner{} },
	}
}

// ruleSelector holds the flags that identify a rule.
type ruleSelector struct {
	trafficClient
	rule health.WeightRule
	all  bool
}

func (s *ruleSelector) Define(flags *flag.FlagSet) {
	s.trafficClient.Define(flags)
	flags.Func("tag", "Select instances with this `tag`.", nonEmpty(&s.rule.Tag))
	flags.Func("node", "Select instances on the node with this `name`.", nonEmpty(&s.rule.Node))
	flags.Func("id", "Select instances with this `ID`.", nonEmpty(&s.rule.ServiceID))
	flags.BoolVar(&s.all, "all", false, "Select the instances that no other rule matches.")
}

// nonEmpty rejects an empty selector, so that an unset shell variable cannot widen a drain.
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

// find returns the position of the selected rule, or -1.
func (s *ruleSelector) find(rules []health.WeightRule) int {
	return slices.IndexFunc(rules, func(r health.WeightRule) bool {
		return strings.EqualFold(r.Tag, s.rule.Tag) && catalog.SameName(r.Node, s.rule.Node) && r.ServiceID == s.rule.ServiceID
	})
}

type trafficSetRunner struct {
	ruleSelector
	weight, minHealthy, maxOverload *int
	preferZone                      *bool
	percent                         *float64
}

func (r *trafficSetRunner) Define(flags *flag.FlagSet) {
	r.ruleSelector.Define(flags)
	flags.Func("weight", "The `weight` of each selected instance, from 0 to 65535. 0 drains it.", boundedInt(&r.weight, catalog.MaxWeight))
	flags.Func("percent", "The `percentage` of the traffic for the selected instances together, up to 100. 0 drains them.", func(text string) error {
		percent, err := strconv.ParseFloat(strings.TrimSuffix(text, "%"), 64)
		if err != nil || percent != 0 && !(percent >= health.MinPercent && percent <= 100) {
			return fmt.Errorf("must be 0, or a number from %v to 100", health.MinPercent)
		}
		r.percent = &percent
		return nil
	})
	flags.Func("min-healthy-percent", "Fail open below this `percentage` of healthy instances. 0 disables that.", boundedInt(&r.minHealthy, 100))
	flags.BoolFunc("prefer-zone", "Prefer the instances in the caller's zone. -prefer-zone=false ends that.", func(text string) error {
		prefer, err := strconv.ParseBool(text)
		if err != nil {
			return errors.New("must be true or false")
		}
		r.preferZone = &prefer
		return nil
	})
	flags.Func("max-overload-percent", "With -prefer-zone, the `percentage` by which an instance may exceed its share, up to 1000. 0 means the default, 50.",
		boundedInt(&r.maxOverload, health.MaxOverloadLimit))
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

func (r *trafficSetRunner) Run(streams cli.Streams, args []string) error {
	var err error
	setsRule := r.weight != nil || r.percent != nil
	switch hasData := len(args) == 2; {
	case hasData && len(args[1]) > 1 && args[1][0] == '-':
		return fmt.Errorf("the flag %q must come before the service name", args[1])
	case hasData && r.preferZone != nil && (args[0] == "true" || args[0] == "false"):
		return fmt.Errorf("write -prefer-zone=%s, with an equals sign", args[0])
	case r.weight != nil && r.percent != nil:
		return errors.New("specify either -weight or -percent, not both")
	case !setsRule && (r.all || r.rule != health.WeightRule{}):
		return errors.New("-tag, -node, -id and -all require -weight or -percent")
	case hasData == (setsRule || r.minHealthy != nil || r.preferZone != nil || r.maxOverload != nil):
		return errors.New("specify either DATA, or at least one of -weight, -percent, -min-healthy-percent, -prefer-zone and -max-overload-percent")
	case setsRule && r.check() != nil:
		return r.check()
	case hasData:
		err = r.replace(streams, args[0], args[1])
	default:
		err = r.edit(args[0], r.change)
	}
	if err != nil {
		return err
	}
	policy, instances, err := r.show(streams, args[0])
	if err != nil {
		return err
	}
	for i := range policy.Weights {
		if len(args) == 2 || setsRule && i == r.find(policy.Weights) {
			warnOfShare(streams.Err, policy, i, instances)
		}
	}
	if setsRule && !r.newRule().Drains() || len(args) == 2 && len(policy.Weights) > 0 {
		fmt.Fprintf(streams.Err, "Hint: with DNS, resolve %[1]s.weighted.consul, or _%[1]s._tcp.weighted.consul in HAProxy, to get these shares.\n", cli.Printable(args[0]))
	}
	return nil
}

// warnOfShare warns if earlier rules shadow a rule, or if its weight, read as a percentage, is off by more than a
// factor of two. A rule without available instances is judged by the first that it will get.
func warnOfShare(out io.Writer, p *health.TrafficPolicy, at int, instances []instance) {
	rule, alone := p.Weights[at], health.TrafficPolicy{Weights: p.Weights[at : at+1]}
	if rule.Drains() {
		return
	}
	selectors, share, others := cli.Printable(selectorText(rule)), 0.0, 0
	for _, in := range instances {
		if p.Match(in.Service) == at {
			share += 100 * in.Share
		} else if in.Share > 0 {
			others += in.instanceShare.Weight
		}
	}
	if !slices.ContainsFunc(instances, func(in instance) bool { return p.Match(in.Service) == at }) &&
		slices.ContainsFunc(instances, func(in instance) bool { return alone.Match(in.Service) == 0 }) {
		fmt.Fprintf(out, "Warning: the rule %s has no effect now, because earlier rules match all its instances.\n", selectors)
		return
	}
	if rule.Weight > 100 || others == 0 || p.HasPercentages() || p.PreferZone { // the reported weights are then scaled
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

func (r *trafficSetRunner) replace(streams cli.Streams, service, argument string) error {
	body, err := cli.ReadData(argument, streams.In)
	if err != nil {
		return err
	}
	if body, err = charset.Decode(body); err != nil {
		return fmt.Errorf("cannot read the traffic policy: %w", err)
	}
	_, err = r.write(http.MethodPut, service, url.Values{}, body)
	return err
}

func (r *trafficSetRunner) change(p *health.TrafficPolicy) error {
	if r.minHealthy != nil {
		p.MinHealthyPercent = *r.minHealthy
	}
	if r.preferZone != nil {
		if p.PreferZone = *r.preferZone; !p.PreferZone {
			p.MaxOverloadPercent = 0
		}
	}
	if r.maxOverload != nil {
		p.MaxOverloadPercent = *r.maxOverload
	}
	if r.weight == nil && r.percent == nil {
		return nil
	}
	rule := r.newRule()
	if i := r.find(p.Weights); i >= 0 {
		if precedence(p.Weights[i]) == precedence(rule) {
			p.Weights[i] = rule
			return nil
		}
		p.Weights = slices.Delete(p.Weights, i, i+1)
	}
	at := 0
	for at < len(p.Weights) && precedence(p.Weights[at]) >= precedence(rule) {
		at++
	}
	p.Weights = slices.Insert(p.Weights, at, rule)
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

// precedence ranks a rule, so that a broader one does not shadow it.
func precedence(r health.WeightRule) int {
	rank := 0
	for bit, selector := range []string{r.Tag, r.Node, r.ServiceID} {
		if selector != "" {
			rank |= 1 << bit
		}
	}
	if rank > 0 && r.Drains() {
		rank |= 1 << 3
	}
	return rank
}

type trafficUnsetRunner struct{ ruleSelector }

func (r *trafficUnsetRunner) Run(streams cli.Streams, args []string) error {
	if err := r.check(); err != nil {
		return err
	}
	err := r.edit(args[0], func(p *health.TrafficPolicy) error {
		i := r.find(p.Weights)
		if i < 0 {
			return fmt.Errorf("the traffic policy of %q has no rule for %s", args[0], selectorText(r.rule))
		}
		p.Weights = slices.Delete(p.Weights, i, i+1)
		return nil
	})
	if err != nil {
		return err
	}
	_, _, err = r.show(streams, args[0])
	return err
}
