package config

import (
	"errors"
	"fmt"

	"github.com/muster-sd/muster/agent/incident"
)

// problems collects errors, so that all are seen at once, and warnings.
type problems struct {
	list     []error
	more     int
	warnings []string
	// kinds has the kinds of the warnings of all stages, by their text.
	kinds map[string]incident.Kind
}

// warn appends a warning about a place.
func (p *problems) warn(pos Pos, format string, args ...any) {
	p.warnAs("", pos, format, args...)
}

// warnAs is like warn for a warning that the doctor reports.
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

// add appends an error at a place.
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

// full reports whether further errors are only counted.
func (p *problems) full() bool { return len(p.list) >= MaxErrors }

// err returns all errors as one, a line each, or nil.
func (p *problems) err() error {
	if p.more > 0 {
		return errors.Join(append(p.list, fmt.Errorf("and %d more errors", p.more))...)
	}
	return errors.Join(p.list...)
}
