package e2e

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/fieldtest"
)

// inlinePhrases maps the serious log messages that have no constant to the file that logs them.
var inlinePhrases = map[string]string{
	"this server's state is corrupt in memory":                       "agent/cluster/operator/state_repair.go",
	"the servers have different states, and no quorum agrees on one": "agent/cluster/leader/hashes.go",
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

// firstNamesCommit created the list of released names, with the names of all releases up to 0.13.
const firstNamesCommit = "941fd505"

// Deleting a line from the list of released names must not be a way to remove a name. The list is
// therefore compared with its first version, and with its version in each later release.
func TestReleasedNamesOnlyGrow(t *testing.T) {
	const file = "packaging/released-names.txt"
	git := func(args ...string) (string, error) {
		output, err := exec.CommandContext(t.Context(), "git", append([]string{"-C", sourceTop}, args...)...).CombinedOutput()
		return string(output), err
	}
	if output, err := git("cat-file", "-e", firstNamesCommit); err != nil {
		t.Skipf("this test requires Git and the repository's history: %v: %s", err, output)
	}
	current := map[string]bool{}
	for line := range strings.Lines(readPage(t, filepath.Join(sourceTop, file))) {
		current[strings.TrimSpace(line)] = true
	}
	commits := []string{firstNamesCommit}
	for _, r := range releases(t) {
		if r.listsNames {
			commits = append(commits, r.commit)
		}
	}
	for _, commit := range commits {
		listed, err := git("show", commit+":"+file)
		if err != nil {
			t.Fatalf("cannot read %s in commit %s: %v: %s", file, commit, err, listed)
		}
		for line := range strings.Lines(listed) {
			if name := strings.TrimSpace(line); !current[name] && !strings.HasPrefix(name, "#") {
				t.Errorf("%s had the line %q in commit %s; restore it, because that file may only grow", file, name, commit)
			}
		}
	}
}
