package e2e

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/muster-sd/muster/internal/testenv"
)

var (
	linkPattern    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	codePattern    = regexp.MustCompile("(?s)```.*?```|`[^`]*`")
	mentionPattern = regexp.MustCompile(`\bdocs/[a-z/-]+\.md(#[a-z0-9_-]+)?`)
	headingPattern = regexp.MustCompile(`(?m)^#+ +(.+)$`)
)

// Links in Markdown files resolve, as do references to the manual in code, samples and alert rules.
func TestLinks(t *testing.T) {
	testenv.Long(t)
	testenv.SingleThreaded(t)
	t.Parallel()
	checkLinks(t, sourceTop)
}

// checkLinks verifies the links in all files below top.
func checkLinks(t *testing.T, top string) {
	t.Helper()
	err := filepath.WalkDir(top, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && slices.Contains([]string{".git", "dist", "testdata"}, entry.Name()) {
			return filepath.SkipDir
		}
		switch filepath.Ext(path) {
		case ".md":
			prose := codePattern.ReplaceAllString(readPage(t, path), "")
			for _, match := range linkPattern.FindAllStringSubmatch(prose, -1) {
				checkLink(t, path, filepath.Dir(path), match[1])
			}
		case ".go", ".js", ".html", ".hcl", ".json", ".yml", ".yaml", ".service", ".timer", ".cfg", ".conf", ".sh":
			for line := range strings.Lines(readPage(t, path)) {
				if !strings.Contains(line, "docs/") { // much faster than the pattern
					continue
				}
				for _, link := range mentionPattern.FindAllString(line, -1) {
					checkLink(t, path, top, link)
				}
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestLinksReachEveryPage(t *testing.T) {
	docs, pages := filepath.Join(sourceTop, "docs"), manual(t)
	if !strings.Contains(readPage(t, pages[0]), "](docs/README.md)") {
		t.Error("the README does not link to the index of the manual")
	}
	index := readPage(t, filepath.Join(docs, "README.md"))
	for _, page := range pages[1:] {
		if link, _ := filepath.Rel(docs, page); link != "README.md" && !strings.Contains(index, "]("+filepath.ToSlash(link)+")") {
			t.Errorf("the index does not link to %s", page)
		}
	}
}

// Messages of released binaries name these pages and sections, without a folder. The index must lead
// from each of those names to a page that still has the section.
func TestLinksOfEarlierReleases(t *testing.T) {
	docs := filepath.Join(sourceTop, "docs")
	index := readPage(t, filepath.Join(docs, "README.md"))
	follow := func(source, link string) {
		t.Helper()
		name, anchor, _ := strings.Cut(link, "#")
		name = regexp.QuoteMeta(name)
		found := regexp.MustCompile(`\]\((\w+/` + name + `)\)`).FindStringSubmatch(index)
		if found == nil {
			t.Errorf("%s links to %s, which the index does not list", source, link)
			return
		}
		checkLink(t, source, docs, found[1]+"#"+anchor)
	}
	for _, link := range []string{
		"access-control.md", "dns.md#forwarding-to-muster", "recovery.md", "recovery.md#the-management-token",
	} {
		follow("a message of release 0.6", link)
	}
	for _, anchor := range []string{"a-server-that-stands-apart", "rehearsing-a-recovery", "two-clusters"} {
		follow("a message of release 0.9", "recovery.md#"+anchor)
	}
	for _, link := range []string{
		"access-control.md#enabling-acls-in-a-running-cluster", "cluster.md#growing-from-one-server-to-three", "dns.md#dockers-snap",
		"encryption.md#enabling-encryption-in-a-running-cluster", "encryption.md#enabling-tls-in-a-running-cluster",
		"encryption.md#gossip-encryption", "encryption.md#rotating-the-ca", "encryption.md#rotating-the-key", "guarantees.md",
		"recovery.md#after-the-recovery", "recovery.md#copying-or-moving-a-server", "recovery.md#creating-a-staging-cluster",
		"recovery.md#former-servers-after-a-recovery", "recovery.md#recovering-from-a-surviving-server", "recovery.md#resetting-one-server",
		"recovery.md#restoring-into-empty-servers", "upgrading.md#rolling-upgrade",
	} {
		follow("a message of release 0.10", link)
	}
	for _, link := range []string{"cli-reference.md", "load-balancing.md"} {
		follow("a message of release 0.11", link)
	}
	follow("a message of release 0.12", "containers.md#services-from-labels")
	follow("a sample of release 0.13", "containers.md#several-hosts")
}

// checkLink verifies a link in the file source. A relative link is resolved against dir.
func checkLink(t *testing.T, source, dir, link string) {
	t.Helper()
	if strings.Contains(link, "://") {
		return
	}
	file, anchor, _ := strings.Cut(link, "#")
	target := source
	if file != "" {
		target = filepath.Join(dir, file)
	}
	if _, err := os.Stat(target); err != nil {
		t.Errorf("%s links to %s: %v", source, link, err)
	} else if anchor != "" && !hasHeading(readPage(t, target), anchor) {
		t.Errorf("%s links to %s: no such heading", source, link)
	}
}

// hasHeading reports whether text has a heading with the given anchor: lowercase, with
// hyphens for spaces and without punctuation. A renamed heading keeps its former anchor in an HTML element.
func hasHeading(text, anchor string) bool {
	if strings.Contains(text, `<a id="`+anchor+`">`) {
		return true
	}
	for _, match := range headingPattern.FindAllStringSubmatch(text, -1) {
		name := strings.Map(func(r rune) rune {
			switch {
			case r == ' ':
				return '-'
			case r == '-' || r == '_' || unicode.IsLetter(r) || unicode.IsDigit(r):
				return unicode.ToLower(r)
			}
			return -1
		}, match[1])
		if name == anchor {
			return true
		}
	}
	return false
}
