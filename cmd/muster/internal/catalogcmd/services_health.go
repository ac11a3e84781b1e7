package catalogcmd

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health/check"
)

// healthFlags are the flags of "services register" that decide how much traffic an instance gets.
type healthFlags struct {
	weight        int
	http, tcp     string
	ttl, interval time.Duration
}

// defaultHealthFlags returns the values of the flags that are not given.
func defaultHealthFlags() healthFlags { return healthFlags{weight: 1, interval: 10 * time.Second} }

func (h *healthFlags) define(flags *flag.FlagSet) {
	defaults := defaultHealthFlags()
	flags.IntVar(&h.weight, "weight", defaults.weight, "The instance's `weight` relative to the others, while its checks pass.")
	flags.StringVar(&h.http, "check-http", "", "Add an HTTP check of this `URL`. A path, such as /health, refers to -port at -address or localhost.")
	flags.StringVar(&h.tcp, "check-tcp", "", "Add a TCP check of this `host:port`.")
	flags.DurationVar(&h.interval, "check-interval", defaults.interval, "The `duration` between two runs of the HTTP or TCP check.")
	flags.Func("check-ttl", "Add a TTL check, which the application must update within this `duration`.", func(text string) (err error) {
		h.ttl, err = time.ParseDuration(text)
		if err != nil || h.ttl <= 0 {
			return errors.New("it must be a positive duration, such as 30s")
		}
		return nil
	})
}

// addTo adds the weight and the checks to a registration.
func (h *healthFlags) addTo(r *registration) error {
	if h.weight < 1 || h.weight > catalog.MaxWeight {
		return fmt.Errorf(`-weight must be from 1 to %d, but is %d; to exclude an instance, use "muster drain"`, catalog.MaxWeight, h.weight)
	}
	if h.weight != defaultHealthFlags().weight {
		r.Weights = &api.AgentWeights{Passing: h.weight, Warning: 1}
	}
	checks, err := h.checks(r.Address, r.Port)
	if err != nil {
		return err
	}
	named := check.Registration{Service: catalog.Service{ID: r.ID, Name: r.Name}, Checks: checks}
	named.Normalize() // assigns the IDs that the agent would
	for _, d := range named.Checks {
		r.Checks = append(r.Checks, newServiceCheck(d))
	}
	return nil
}

// checks returns the checks of an instance with an address, which may be empty.
func (h *healthFlags) checks(address string, port int) ([]check.Definition, error) {
	url := h.http
	switch {
	case h.interval < check.MinInterval:
		return nil, fmt.Errorf("-check-interval must be at least %v, but is %v", check.MinInterval, h.interval)
	case h.interval != defaultHealthFlags().interval && h.http == "" && h.tcp == "":
		return nil, errors.New("-check-interval needs -check-http or -check-tcp")
	case strings.HasPrefix(url, "/") && port == 0:
		return nil, fmt.Errorf("-check-http is the path %q, which needs -port", url)
	case strings.HasPrefix(url, "/"):
		url = "http://" + net.JoinHostPort(cmp.Or(strings.TrimSpace(address), "localhost"), strconv.Itoa(port)) + url
	}
	var checks []check.Definition
	for _, d := range []check.Definition{{HTTP: url, Interval: h.interval}, {TCP: h.tcp, Interval: h.interval}, {TTL: h.ttl}} {
		if d.HTTP == "" && d.TCP == "" && d.TTL == 0 {
			continue
		}
		if key, fault := d.TargetFault(); fault != "" {
			return nil, fmt.Errorf("-check-%s %s", key, fault)
		}
		checks = append(checks, d)
	}
	return checks, nil
}
