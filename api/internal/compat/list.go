package main

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"
)

//go:embed tests.txt
var testList string

// defaultAttempts allows for races in the client's tests.
const defaultAttempts = 3

// test is a top-level test of the client.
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

// checkList fails unless the list names each built test once, so that the tests of a newer client are not overlooked.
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
