package config

import (
	"fmt"
	"path/filepath"

	"github.com/muster-sd/muster/health/check"
)

// Definitions are the services and checks of one file.
type Definitions struct {
	Services []check.Registration
	// Checks holds the checks that are defined outside service blocks, in the file's order.
	Checks []check.Definition
	// Warnings holds the warnings about the definitions, each starting with a position in the file.
	// Warnings that depend on an agent's host or on its other services are omitted.
	Warnings []string
}

// ParseDefinitions returns the services and checks in a file that has the syntax of the agent's
// configuration. Any other keys must be valid configuration keys, but are ignored. The file's
// extension selects the format.
func ParseDefinitions(path string) (*Definitions, error) {
	file, errs, err := parseFile(path)
	if err != nil {
		return nil, err
	}
	services, checks := servicesOf(file, errs), checksOf(file, errs)
	if err := errs.err(); err != nil {
		return nil, err
	}
	return &Definitions{services, checks, errs.warnings}, nil
}

// ParseServices is like [ParseDefinitions], but ignores the checks outside the service blocks.
func ParseServices(path string) (services []check.Registration, warnings []string, err error) {
	file, errs, err := parseFile(path)
	if err != nil {
		return nil, nil, err
	}
	services = servicesOf(file, errs)
	if err := errs.err(); err != nil {
		return nil, nil, err
	}
	return services, errs.warnings, nil
}

// parseFile returns the settings of a file and the problems in them, or an error if it cannot be read.
func parseFile(path string) (File, *problems, error) {
	format := formatOf(path)
	if format == "" {
		return nil, nil, fmt.Errorf("%s: the file extension must be .hcl or .json", filepath.Base(path))
	}
	text, err := readFile(path)
	if err != nil {
		return nil, nil, fmt.Errorf("cannot read services: %w", err)
	}
	errs := &problems{}
	return source(input{path, format, text}, errs), errs, nil
}

func servicesOf(file File, errs *problems) (services []check.Registration) {
	records, _ := file["services"].value.([]record)
	for _, s := range records {
		if reg := s.registration(errs); reg != nil {
			services = append(services, *reg)
			errs.warnings = append(errs.warnings, s.serviceWarnings(reg)...)
		}
	}
	return services
}

func checksOf(file File, errs *problems) (checks []check.Definition) {
	records, _ := file["checks"].value.([]record)
	for _, s := range records {
		d, err := s.topLevelCheck()
		if err != nil {
			errs.append(err)
			continue
		}
		r := &resolver{errs: &problems{}, out: &Config{}}
		r.ignoredKeys(s, d)
		r.target(s, d)
		checks = append(checks, *d)
		errs.warnings = append(append(errs.warnings, r.out.Warnings...), s.methodWarnings(d, r.errs)...)
	}
	return checks
}
