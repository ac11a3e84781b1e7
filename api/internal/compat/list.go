package main

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"
)

//go:embed tests.txt
var testList string

// defaultAttempts is how often a failing test is tried. Retries are needed because some of the
// client's tests contain races.
const defaultAttempts = 3

// test is a top-level test of Consul's Go client, as tests.txt lists it.
type test struct {
	pkg, name string
	attempts  int
	excluded  bool
}

func (t test) id() string { return t.pkg + "." + t.name }

// parseList parses the format that tests.txt describes.
func parseList(text string) (tests []test, err error) {
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		id, option, _ := strings.Cut(strings.TrimSpace(line), " ")
		if id == "" {
			continue
		}
		t := test{attempts: defaultAttempts, excluded: option == "excluded"}
		t.pkg, t.name, _ = strings.Cut(id, ".")
		if option != "" && !t.excluded {
			if _, err := fmt.Sscanf(option, "attempts=%d", &t.attempts); err != nil {
				return nil, fmt.Errorf("tests.txt: %s has the option %q; want excluded or attempts=N", id, option)
			}
		}
		tests = append(tests, t)
	}
	return tests, nil
}

// checkList returns an error unless tests.txt names each compiled test exactly once. That ensures
// that the new tests in a newer version of the client are not overlooked.
func checkList(listed []test, built []string) error {
	unlisted := slices.Clone(built)
	for _, t := range listed {
		i := slices.Index(unlisted, t.id())
		if i < 0 {
			return fmt.Errorf("tests.txt lists %s twice, or the client has no such test", t.id())
		}
		unlisted = slices.Delete(unlisted, i, i+1)
	}
	if len(unlisted) > 0 {
		return fmt.Errorf("tests.txt must list or exclude %s", strings.Join(unlisted, ", "))
	}
	return nil
}
