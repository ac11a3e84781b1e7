package explain

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/text/shell"
)

// maxBridgeReasons is the maximum number of skipped entries that an explanation lists for one
// bridge.
const maxBridgeReasons = 5

// bridgeReasons returns sentences that say why bridges have skipped entries of a service. If
// missing says that the service has no instances, and no skipped entry names it, the sentences
// instead name the bridges that are frozen or skip other entries. The result is empty unless the
// caller may list the bridges.
func (e *Explainer) bridgeReasons(ctx context.Context, o mvcc.ReadOptions, service string, missing bool) []string {
	o.Index = 0
	bridges, _, _ := apitype.Read[[]bridge.Info](ctx, e.Store, o, &bridge.List{})
	var certain, possible []string
	for _, info := range bridges {
		b, listed := info.Bridge, len(certain)
		for _, s := range b.Status.Skipped {
			if mentionsService(s, service) && len(certain)-listed < maxBridgeReasons {
				certain = append(certain, fmt.Sprintf("Bridge %s skips %s: %s", b.Name, s.Path, s.Reason))
			}
		}
		if b.Status.Frozen != "" {
			possible = append(possible, fmt.Sprintf("Bridge %s is frozen, and adds no service: %s", b.Name, b.Status.Frozen))
		} else if b.Status.SkippedCount > 0 {
			possible = append(possible, fmt.Sprintf(`Bridge %s skips entries with other names; see "muster bridge read %s"`, b.Name, shell.Operand(b.Name)))
		}
	}
	if missing && len(certain) == 0 {
		return possible
	}
	return certain
}

// mentionsService reports whether the service's name appears in the path of an entry that a bridge
// has skipped, or in the reason for skipping it.
func mentionsService(s bridge.Skipped, service string) bool {
	label := strings.NewReplacer(".", "-", "_", "-", ":", "-")
	return strings.Contains(s.Reason, strconv.Quote(service)) || slices.ContainsFunc(strings.Split(s.Path, "/"), func(part string) bool {
		return strings.EqualFold(label.Replace(part), label.Replace(service))
	})
}
