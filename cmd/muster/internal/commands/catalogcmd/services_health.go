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
	weight int
	// kind is the type of the check that a -check-* flag has defined, or "" for none. value is the
	// value of that flag.
	kind, value       string
	interval, timeout time.Duration
}

// defaultHealthFlags returns the default values of the flags.
func defaultHealthFlags() healthFlags {
	return healthFlags{weight: 1, interval: 10 * time.Second, timeout: check.DefaultTimeout}
}

func (h *healthFlags) define(flags *flag.FlagSet) {
	defaults := defaultHealthFlags()
	flags.IntVar(&h.weight, "weight", defaults.weight, "The instance's `weight` relative to the others, while its checks pass.")
	flags.Func("check-http", "Add an HTTP check of this `URL`. A path, such as /health, refers to -port at -address or localhost.", h.setter(check.HTTP))
	flags.Func("check-tcp", "Add a TCP check of this `host:port`. A port alone refers to -address or localhost.", h.setter(check.TCP))
	flags.Func("check-ttl", "Add a TTL check, which the application must update within this `duration`.", h.setter(check.TTL))
	flags.DurationVar(&h.interval, "check-interval", defaults.interval, "The `duration` between two runs of the HTTP or TCP check.")
	flags.DurationVar(&h.timeout, "check-timeout", defaults.timeout, "The `duration` after which a run of the HTTP or TCP check fails.")
}

// setter returns the function that parses the flag for a check of the given kind. The flags may
// define only one check. With a second check, the checks would get other IDs than service:ID, which
// is the ID that an application uses to update a TTL check.
func (h *healthFlags) setter(kind string) func(string) error {
	return func(value string) error {
		switch {
		case value == "" || strings.HasPrefix(value, "-"):
			return errors.New("the flag needs a value")
		case h.kind != "":
			return errors.New("flags can define only one check; use a file for more")
		}
		h.kind = kind
		h.value = value
		return nil
	}
}

// addTo adds the weight and the check to a registration.
func (h *healthFlags) addTo(r *registration) error {
	defaults := defaultHealthFlags()
	switch {
	case h.weight < 1 || h.weight > catalog.MaxWeight:
		return fmt.Errorf(`-weight must be from 1 to %d, but is %d; to exclude an instance, use "muster drain"`, catalog.MaxWeight, h.weight)
	case h.interval < check.MinInterval:
		return fmt.Errorf("-check-interval must be at least %v, but is %v", check.MinInterval, h.interval)
	case h.interval != defaults.interval && h.kind != check.HTTP && h.kind != check.TCP:
		return errors.New("-check-interval needs -check-http or -check-tcp")
	case h.timeout <= 0:
		return fmt.Errorf("-check-timeout must be positive, but is %v", h.timeout)
	case h.timeout != defaults.timeout && h.kind != check.HTTP && h.kind != check.TCP:
		return errors.New("-check-timeout needs -check-http or -check-tcp")
	}
	if h.weight != defaults.weight {
		r.Weights = &api.AgentWeights{Passing: h.weight, Warning: 1}
	}
	if h.kind == "" {
		return nil
	}
	d, err := h.definition(cmp.Or(strings.TrimSpace(r.Address), "localhost"), r.Port)
	if err != nil {
		return err
	}
	if key, fault := d.TargetFault(); fault != "" {
		return fmt.Errorf("-check-%s %s", key, fault)
	}
	if h.timeout != defaults.timeout {
		d.Timeout = h.timeout
	}
	named := check.Registration{Service: catalog.Service{ID: r.ID, Name: r.Name}, Checks: []check.Definition{d}}
	named.Normalize() // gives the check the ID that the agent would assign
	r.Checks = []serviceCheck{newServiceCheck(named.Checks[0])}
	return nil
}

// definition returns the check that the flags define. host and port are the instance's address,
// which completes a flag value that is only a port or a path.
func (h *healthFlags) definition(host string, port int) (check.Definition, error) {
	switch {
	case h.kind == check.TTL:
		ttl, err := time.ParseDuration(h.value)
		if err != nil || ttl <= 0 {
			return check.Definition{}, fmt.Errorf("-check-ttl must be a positive duration, such as 30s, but is %q", h.value)
		}
		return check.Definition{TTL: ttl}, nil
	case h.kind == check.TCP && strings.Trim(h.value, "0123456789") == "":
		return check.Definition{TCP: net.JoinHostPort(host, h.value), Interval: h.interval}, nil
	case h.kind == check.TCP:
		return check.Definition{TCP: h.value, Interval: h.interval}, nil
	case isRelativePath(h.value):
		return check.Definition{}, fmt.Errorf("-check-http must be a URL or a path that begins with a slash, but is %q: use %q for a path, or add http:// to a host name", h.value, "/"+h.value)
	case !strings.HasPrefix(h.value, "/"):
		return check.Definition{HTTP: h.value, Interval: h.interval}, nil
	case port == 0:
		return check.Definition{}, fmt.Errorf("-check-http is the path %q, which needs -port", h.value)
	}
	return check.Definition{HTTP: "http://" + net.JoinHostPort(host, strconv.Itoa(port)) + h.value, Interval: h.interval}, nil
}

// isRelativePath reports whether target is probably a URL path without its leading slash, such as
// "health". That is the case if its first segment does not look like a scheme or a host.
func isRelativePath(target string) bool {
	first, _, _ := strings.Cut(target, "/")
	return first != "" && first != "localhost" && !strings.ContainsAny(first, ".:")
}
