// Package version reports the version and revision of the build.
package version

import (
	_ "embed" // of commit.txt
	"regexp"
	"runtime/debug"
	"strings"
	"time"
)

// Muster is Muster's own version, after the rules of semantic versioning.
const Muster = "0.13.0"

// Tag is the gossip tag in which every agent publishes [Muster]. Releases before 0.4 do not set it.
const Tag = "muster_version"

// ConsumersTag is the gossip tag of the agents that record the consumers of services.
const ConsumersTag = "ft_cons"

// Consul is the version of Consul whose public interface this agent
// answers. Clients find it wherever that interface tells a version, and choose
// by it what they ask for, so it is plain numbers.
const Consul = "1.21.4"

// Revision is the commit that the binary was built from, abbreviated to eight
// characters and followed by "+changes" if the working tree differed from it,
// or "unknown" if the source did not tell.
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

// archived is the commit and its time in an archive of the source: git fills them in.
//
//go:embed commit.txt
var archived string

// commit tells from which commit the binary was built: as the Go toolchain recorded it
// in a clone, as an archive of the source says it, or as the version of the module does
// where "go install" fetched that.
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
	date, _ = time.Parse(time.RFC3339, text) // the zero time if there is none
	return revision, date
}

// untagged is the end of a module's version that is no release: the time of its commit,
// and the commit.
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
