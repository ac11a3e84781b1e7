package migratecmd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/muster-sd/muster/health/migration"
	"github.com/muster-sd/muster/internal/backoff"
)

func (m *migrator) runVerify(ctx context.Context) error {
	var p *pass
	lines, different, err := persistentDifferences(ctx, func() ([]line, error) {
		p = m.newPass(allParts)
		err := p.run(ctx, p.identify, p.readSource, p.compare)
		return p.lines, err
	})
	if err != nil {
		return err
	}
	p.lines = lines
	if p.status.Phase == migration.Copying { // before the first pass, Muster has no tokens to test
		if err := p.checkDNS(ctx); err != nil {
			return err
		}
	}
	printLines(m.streams.Out, p.lines)
	p.warnStranded()
	p.printWarnings(m.streams.Err)
	switch {
	case different:
		fmt.Fprintf(m.streams.Err, "Verification failed: these differences persisted for %v.\n", verifyWindow)
	case len(p.lines) > len(lines):
		fmt.Fprintln(m.streams.Err, "Verification failed: the data is equal, but Muster's DNS cannot read it.")
	default:
		return nil
	}
	return exitDifferent
}

// persistentDifferences calls compare repeatedly for up to verifyWindow. It returns the lines for
// objects that differed every time, and the skip lines. A single comparison would not do, because
// in a busy cluster some change is always still being copied.
func persistentDifferences(ctx context.Context, compare func() ([]line, error)) (lines []line, different bool, err error) {
	var suspects map[[2]string]bool
	var deadline time.Time
	for first := true; ; first = false {
		last := !first && !time.Now().Before(deadline)
		if lines, err = compare(); err != nil {
			return nil, false, err
		}
		if first {
			deadline = time.Now().Add(verifyWindow)
		} else {
			lines = slices.DeleteFunc(lines, func(l line) bool { return l.verb != skip && !suspects[[2]string{l.kind, l.name}] })
		}
		suspects = map[[2]string]bool{}
		for _, l := range lines {
			if l.verb != skip {
				suspects[[2]string{l.kind, l.name}] = true
			}
		}
		// Compare more often than -follow copies. An object that changes continually is then still
		// seen to be equal just after a copy.
		if last || len(suspects) == 0 || !backoff.Sleep(ctx, passInterval/3) {
			return lines, len(suspects) > 0, ctx.Err()
		}
	}
}
