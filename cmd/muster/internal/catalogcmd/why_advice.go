package catalogcmd

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/health/check"
)

// Endpoints that an agent records when it removes an instance that a configuration file defined.
const (
	reloadEndpoint    = "reload"
	fileSweepEndpoint = "deregister_critical_service_after in a file"
)

const displacedFix = "give each check its own ID, and register the instance again with ?replace-existing-checks"

// leftoverFix says how to remove a check that an earlier registration left behind.
func leftoverFix(in *client.Instance, c *client.Check) string {
	return fmt.Sprintf("remove it on %s with PUT /v1/agent/check/deregister/%s, or register the instance with ?replace-existing-checks", in.Node, c.CheckID)
}

// ifLeftBehind extends the advice for a TTL check without reports, if another check of the instance may have succeeded it.
// Only the instance's agent knows for certain, and only until it restarts.
func ifLeftBehind(in *client.Instance, c *client.Check) string {
	if c.Scope != "service" || !slices.ContainsFunc(in.Checks, func(o *client.Check) bool { return o.Scope == c.Scope && o.Status == "passing" }) {
		return ""
	}
	return "; if an earlier registration left this check behind, " + leftoverFix(in, c)
}

// unitHint explains a timeout or TTL that was probably sent without a unit, or returns "".
func unitHint(c *client.Check, local *client.LocalCheck) string {
	field, text := "timeout", c.Timeout
	switch {
	case local != nil && local.Kind == check.TTL:
		field, text = "TTL", local.TTL
	case local != nil:
		text = local.Timeout
	case strings.HasSuffix(c.Output, check.UnitAdvice): // the catalog has no TTL
		return "correct the check's definition: " + check.UnitAdvice
	}
	d, _ := time.ParseDuration(text)
	return check.UnitHint(field, d)
}
