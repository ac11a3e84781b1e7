package api

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// variables matches the placeholders for names in a path, as both the manual and the route table
// write them.
var variables = regexp.MustCompile(`/([A-Z]+|\{name\}|\*)`)

// The manual's page for Consul users must list every route, and must mark exactly the service mesh
// routes as "absent". Any other path that it lists must be marked as absent too.
func TestEndpointsOfConsul(t *testing.T) {
	const page = "../docs/integrations/coming-from-consul.md"
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	_, rest, ok := strings.Cut(string(text), "\n## Endpoints\n")
	if !ok {
		t.Fatalf("%s has no endpoints", page)
	}
	table, _, _ := strings.Cut(rest, "\n## ")
	listed := map[string]string{}
	for line := range strings.Lines(table) {
		cells := strings.Split(line, "|")
		if len(cells) != 5 {
			continue
		}
		for _, path := range regexp.MustCompile("`(/[^`]+)`").FindAllStringSubmatch(cells[1], -1) {
			for _, path := range alternatives("/v1" + path[1]) {
				listed[variables.ReplaceAllString(path, "/*")] = strings.TrimSpace(cells[2])
			}
		}
	}
	absent := mesh()
	for _, rt := range routes() {
		path := variables.ReplaceAllString(rt.pattern, "/*")
		isAbsent := slices.ContainsFunc(absent, func(other route) bool { return other.pattern == rt.pattern })
		switch kind := listed[path]; {
		case kind == "":
			t.Errorf("%s does not list %s under Endpoints", page, rt.pattern)
		case (kind == "absent") != isAbsent:
			t.Errorf("%s says %q of %s", page, kind, rt.pattern)
		}
		delete(listed, path)
	}
	for path, kind := range listed {
		if kind != "absent" {
			t.Errorf("%s lists %s as %q, and no such path is answered", page, path, kind)
		}
	}
}

// alternatives expands the lists in braces in a path, so that "/a/{b,c}" becomes "/a/b" and "/a/c".
func alternatives(path string) []string {
	before, rest, ok := strings.Cut(path, "{")
	if !ok {
		return []string{path}
	}
	list, after, _ := strings.Cut(rest, "}")
	var out []string
	for one := range strings.SplitSeq(list, ",") {
		out = append(out, alternatives(fmt.Sprint(before, one, after))...)
	}
	return out
}
