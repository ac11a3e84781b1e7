package config

import (
	"errors"
	"fmt"

	"github.com/muster-sd/muster/internal/incident"
)

// problems collects errors and warnings, so that the user sees all of them at once.
type problems struct {
	list     []error
	more     int
	warnings []string
	// kinds maps the text of a warning to its kind. It covers the warnings from reading, decoding
	// and resolving.
	kinds map[string]incident.Kind
}

// warn records a warning at a source position.
func (p *problems) warn(pos Pos, format string, args ...any) {
	p.warnAs("", pos, format, args...)
}

// warnAs is like warn, but gives the warning a kind, under which "muster doctor" reports it.
func (p *problems) warnAs(kind incident.Kind, pos Pos, format string, args ...any) {
	p.warnings = append(p.warnings, p.classify(kind, pos.String()+": "+fmt.Sprintf(format, args...)))
}

// classify records the kind of a warning, and returns the warning.
func (p *problems) classify(kind incident.Kind, warning string) string {
	if kind != "" {
		if p.kinds == nil {
			p.kinds = map[string]incident.Kind{}
		}
		p.kinds[warning] = kind
	}
	return warning
}

// WarningKind returns the kind of one of the Warnings. It is empty if everything works despite the warning.
func (c *Config) WarningKind(warning string) incident.Kind { return c.warningKinds[warning] }

// add records an error at a source position.
func (p *problems) add(pos Pos, format string, args ...any) {
	p.append(positionError{pos, fmt.Sprintf(format, args...)})
}

func (p *problems) append(err error) {
	if !p.full() {
		p.list = append(p.list, err)
		return
	}
	p.more++
}

// full reports whether [MaxErrors] errors have been recorded. Further errors are only counted.
func (p *problems) full() bool { return len(p.list) >= MaxErrors }

// err joins all recorded errors into one, with a line for each. It returns nil if there are none.
func (p *problems) err() error {
	if p.more > 0 {
		return errors.Join(append(p.list, fmt.Errorf("and %d more errors", p.more))...)
	}
	return errors.Join(p.list...)
}
