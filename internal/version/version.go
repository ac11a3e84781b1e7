// Package version reports the version and revision of the build.
package version

import (
	_ "embed" // of commit.txt
	"regexp"
	"runtime/debug"
	"strings"
	"time"

	"golang.org/x/mod/semver"
)

// Muster is Muster's own version. It follows semantic versioning.
const Muster = "0.18.0"

// Previous is the oldest release that can run in one cluster with this one.
const Previous = "0.17.0"

// Tag is the gossip tag in which every agent publishes [Muster].
const Tag = "muster_version"

// Compare compares two of Muster's versions, like [cmp.Compare]. An invalid version is less than
// all valid ones.
func Compare(a, b string) int { return semver.Compare("v"+a, "v"+b) }

// Consul is the version of Consul whose API this agent implements. The API reports it wherever
// Consul reports its version. It has no suffix, because clients parse it to decide which features
// to use.
const Consul = "1.21.4"

// Revision returns the first eight characters of the commit that the binary was built from. It
// appends "+changes" if the working tree had uncommitted changes. It returns "unknown" if the build
// recorded no commit.
func Revision() string {
	const abbreviated = 8
	revision, _ := commit()
	if revision == "" {
		return "unknown"
	}
	if len(revision) > abbreviated {
		revision = revision[:abbreviated]
	}
	if buildSetting("vcs.modified") == "true" {
		revision += "+changes"
	}
	return revision
}

// Date is the time of the commit that the binary was built from, in UTC,
// or the zero time if that is not known. The moment of the build itself is left
// out of the binary, so that the same source always gives the same bytes.
func Date() time.Time {
	_, date := commit()
	return date.UTC()
}

// archived holds the commit's hash and time if the source came from "git archive", which fills them
// in. Otherwise it holds a placeholder that begins with "$".
//
//go:embed commit.txt
var archived string

// commit returns the hash and time of the commit that the binary was built from. It tries three
// sources in order: the VCS information that Go records when it builds in a clone, commit.txt in a
// source archive, and the module's pseudo-version after "go install".
func commit() (revision string, date time.Time) {
	revision, text := buildSetting("vcs.revision"), buildSetting("vcs.time")
	if revision == "" && !strings.HasPrefix(archived, "$") {
		revision, text, _ = strings.Cut(strings.TrimSpace(archived), " ")
	}
	if info, ok := debug.ReadBuildInfo(); revision == "" && ok {
		if match := untagged.FindStringSubmatch(info.Main.Version); match != nil {
			date, _ = time.Parse("20060102150405", match[1])
			return match[2], date
		}
	}
	date, _ = time.Parse(time.RFC3339, text) // the zero time if text is empty
	return revision, date
}

// untagged matches the end of a Go pseudo-version, and captures the commit's time and hash.
var untagged = regexp.MustCompile(`[-.](\d{14})-([0-9a-f]{12})$`)

// buildSetting reads what the Go toolchain recorded in the binary under key.
func buildSetting(key string) string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	for _, setting := range info.Settings {
		if setting.Key == key {
			return setting.Value
		}
	}
	return ""
}
