package doctor

import (
	"context"
	"fmt"
	"time"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/text/shell"
)

// checkDrains adds a note for each drain. It adds a warning instead if the drain is older than
// abandonedDrainAge, and its instance or node is not in the catalog.
func (d *Doctor) checkDrains(ctx context.Context, o mvcc.ReadOptions, f *findings) {
	drains, _, err := apitype.Read[[]health.DrainStatus](ctx, d.Store, o, &health.Drains{})
	if err != nil {
		f.skip(checkDrain, "Drains were not examined: %v.", plainTimeout(err))
	}
	f.reportDrains(drains, d.Surveyor.Now())
}

func (f *findings) reportDrains(drains []health.DrainStatus, now time.Time) {
	abandoned := 0
	for _, s := range drains {
		text, command := describeDrain(s.Drain), undrainCommand(s.Drain.Target)
		if s.Registered || now.Sub(time.UnixMilli(s.Drain.At)) < abandonedDrainAge {
			f.note(checkDrain, `%s "%s" ends it.`, text, command)
		} else if abandoned++; abandoned <= maxPerCheck {
			f.add(apitype.Finding{
				Kind: kindDrainAbandoned.code, Node: s.Drain.Target.Node, Service: s.Drain.Target.Service,
				Summary: text + " Its target is not in the catalog, and would get no traffic if it registered again.",
				Fix:     "If the target is gone for good, end the drain.", Command: command,
			})
		}
	}
	if len(drains) > min(maxNotes, maxPerCheck) {
		f.skip(checkDrain, `There are %d drains. "muster drain -list" lists them all.`, len(drains))
	}
}

// describeDrain returns a sentence that says who started a drain, when and why.
func describeDrain(d *health.Drain) string {
	text := fmt.Sprintf("The %s was drained at %s by %s via agent %s", d.Target, time.UnixMilli(d.At).UTC().Format("2006-01-02 15:04:05 UTC"), d.By.Address, d.By.Node)
	if d.By.Accessor != "" {
		text += " with token " + d.By.Accessor
	}
	if d.Reason != "" {
		text += fmt.Sprintf(" (%s)", shorten(d.Reason))
	}
	return text + "."
}

func undrainCommand(t health.DrainTarget) string {
	command := "muster undrain -node=" + shell.Quote(t.Node)
	if t.ServiceID != "" {
		command += " -id=" + shell.Quote(t.ServiceID) + " " + shell.Operand(t.Service)
	}
	return command
}
