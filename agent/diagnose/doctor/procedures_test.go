package doctor

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestProceduresExist(t *testing.T) {
	source, err := os.ReadFile("procedures.go")
	must(t, err)
	for _, link := range regexp.MustCompile(`"(docs/[a-z/-]+\.md)(?:#([a-z-]+))?"`).FindAllStringSubmatch(string(source), -1) {
		page, err := os.ReadFile("../../../" + link[1])
		must(t, err)
		if link[2] != "" && !strings.Contains(strings.ReplaceAll(strings.ToLower(string(page)), " ", "-"), "#-"+link[2]+"\n") {
			t.Errorf("%s has no such heading", link[0])
		}
	}
}

func TestRestartsAreRolling(t *testing.T) {
	remedies := map[string]string{}
	for name, k := range kinds {
		remedies[name] = k.fix + " " + k.command
	}
	for name, a := range settingRules {
		remedies[name] = a.fix + " " + a.command
	}
	restarts := regexp.MustCompile(`(?i)restart (the|it|them|that|muster)`)
	for name, text := range remedies {
		if restarts.MatchString(text) && !strings.Contains(text, oneAtATime) {
			t.Errorf("the remedy for %s restarts agents in any order: %s", name, text)
		}
	}
}
