package config

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/muster-sd/muster/health/check"
)

// Definitions are the services and checks of one file or directory.
type Definitions struct {
	Services []check.Registration
	// Checks holds the checks that are defined outside service blocks, in the order of the files.
	Checks []check.Definition
	// Warnings holds the warnings about the definitions and about skipped files, each starting with
	// the file's path. Warnings that depend on an agent's host or on its other services are omitted.
	Warnings []string
}

// ParseDefinitions returns the services and checks in a file that has the syntax of the agent's
// configuration. Any other keys must be valid configuration keys, but are ignored. The file's
// extension selects the format.
//
// If path is a directory, ParseDefinitions reads the files that -config-dir would read, in the same
// order.
//
// Script checks are accepted, because the definitions are sent to a running agent, whose settings
// may allow them.
func ParseDefinitions(path string) (*Definitions, error) {
	files, errs, err := parseFiles(path)
	if err != nil {
		return nil, err
	}
	var all Definitions
	for _, file := range files {
		all.Services = append(all.Services, servicesOf(file, errs)...)
		all.Checks = append(all.Checks, checksOf(file, errs)...)
	}
	if err := errs.err(); err != nil {
		return nil, err
	}
	all.Warnings = errs.warnings
	return &all, nil
}

// parseFiles returns the settings of a file, or of each configuration file in a directory, and the
// problems in them. It returns an error if path is a file that cannot be read.
func parseFiles(path string) ([]File, *problems, error) {
	r := reader{errs: &problems{}, noFormatFlag: true}
	switch info, err := os.Stat(path); {
	case err == nil && info.IsDir():
		r.directory(path)
	case err == nil && formatOf(path) == "":
		return nil, nil, fmt.Errorf("%s: the file extension must be .hcl or .json", filepath.Base(path))
	default:
		text, err := readFile(path)
		if err != nil {
			return nil, nil, fmt.Errorf("cannot read services: %w", err)
		}
		r.inputs = []input{{path, formatOf(path), text}}
	}
	r.errs.warnings = append(r.errs.warnings, r.warnings...)
	var files []File
	for _, in := range r.inputs {
		files = append(files, source(in, r.errs))
	}
	return files, r.errs, nil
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
