package e2e

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/fieldtest"
)

// inlinePhrases maps the serious log messages that have no constant to the file that logs them.
var inlinePhrases = map[string]string{
	"this server's state is corrupt in memory":                       "agent/operator/state_repair.go",
	"the servers have different states, and no quorum agrees on one": "agent/leader/hashes.go",
}

func TestReleasedPhrases(t *testing.T) {
	var names []string
	for _, phrase := range declaredPhrases(t) {
		names = append(names, strings.TrimSpace(phrase))
	}
	for phrase, file := range inlinePhrases {
		if strings.Contains(readPage(t, filepath.Join(sourceTop, file)), `.Error("`+phrase) {
			names = append(names, phrase)
		}
	}
	fieldtest.Released(t, sourceTop, "phrase", names)
}

// Deleting a line from the list of released names must not be a way to remove a name. The list is
// therefore compared with its copy in each release that has one.
func TestReleasedNamesOnlyGrow(t *testing.T) {
	const file = "packaging/released-names.txt"
	current := map[string]bool{}
	for line := range strings.Lines(readPage(t, filepath.Join(sourceTop, file))) {
		current[strings.TrimSpace(line)] = true
	}
	for line := range strings.Lines(readPage(t, filepath.Join(sourceTop, "packaging/releases.txt"))) {
		release := strings.Fields(line)
		if len(release) != 3 || release[0] == "#" {
			continue
		}
		listed, err := exec.CommandContext(t.Context(), "git", "-C", sourceTop, "show", release[2]+":"+file).Output()
		if err != nil {
			continue // the release is older than the list, or this copy of the source has no history
		}
		for name := range strings.Lines(string(listed)) {
			if name = strings.TrimSpace(name); !current[name] && !strings.HasPrefix(name, "#") {
				t.Errorf("%s had the line %q in release %s; restore it, because that file may only grow", file, name, release[0])
			}
		}
	}
}
