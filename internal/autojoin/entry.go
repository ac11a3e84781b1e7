package autojoin

import (
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"unicode"

	"github.com/muster-sd/muster/internal/sys/subprocess"
)

const (
	execPrefix     = "exec="
	providerPrefix = "provider="
	hidden         = "<hidden>"
)

var errNotInstalled = errors.New(`cloud auto-join for providers other than aws and gce requires the program "discover" on the agent's PATH; ` +
	`install it with: go install github.com/hashicorp/go-discover/cmd/discover@latest`)

// Mentions reports whether text, such as a line of a file, may contain a discovery entry.
func Mentions(text string) bool {
	return strings.Contains(text, execPrefix) || strings.Contains(text, providerPrefix)
}

// IsEntry reports whether a join entry is a discovery entry, such as "exec=..." or "provider=...",
// rather than an address or an address template. It also returns true for a misspelled discovery
// entry. That entry would otherwise be resolved and logged as a host name, including its
// credentials.
func IsEntry(entry string) bool {
	return Mentions(entry) || (strings.Contains(entry, "=") && !strings.Contains(entry, "{{"))
}

// Provider returns the value of "provider=" in a discovery entry.
func Provider(entry string) (name string, ok bool) {
	for word := range strings.FieldsSeq(entry) {
		if name, ok := strings.CutPrefix(word, providerPrefix); ok {
			return name, true
		}
	}
	return "", false
}

// Check returns an error if a discovery entry cannot work on this host. It neither runs the entry's
// program nor contacts a cloud.
func Check(entry string) error {
	_, err := command(entry)
	switch e := parseCloudEntry(entry); {
	case e == nil:
		return err
	case e.fault == nil, e.isMistyped:
		return e.fault
	case err != nil:
		return fmt.Errorf(`%w. Any other entry requires the program "discover", which is not on the agent's PATH`, e.fault)
	}
	return nil
}

// command returns the program and arguments for a discovery entry.
func command(entry string) ([]string, error) {
	if line, ok := strings.CutPrefix(entry, execPrefix); ok {
		if strings.TrimSpace(line) == "" {
			return nil, errors.New("the command is empty")
		}
		return subprocess.Shell(line), nil
	}
	if name, _ := Provider(entry); name == "" {
		return nil, errors.New(`expected an address, "exec=COMMAND" or "provider=NAME KEY=VALUE ..."`)
	}
	path, err := exec.LookPath("discover")
	if err != nil {
		return nil, errNotInstalled
	}
	// Pass the entry as one argument, because the program parses its quoting. Do not pass -q, which
	// would also suppress error messages.
	return []string{path, "addrs", entry}, nil
}

// Redact returns the [Label] of each entry.
func Redact(entries []string) []string {
	out := make([]string, len(entries))
	for i, entry := range entries {
		out[i] = Label(entry)
	}
	return out
}

// Label returns a form of a join entry that is safe to log. For a discovery entry, which may
// contain credentials, it keeps only the name of the provider or program.
func Label(entry string) string {
	if !IsEntry(entry) {
		return entry
	}
	entry = strings.TrimSpace(entry)
	prefix := providerPrefix
	name, ok := Provider(entry)
	if line, isExec := strings.CutPrefix(entry, execPrefix); isExec {
		prefix, name = execPrefix, strings.TrimSpace(line)
	} else if !ok {
		return hidden
	}
	name = strings.TrimLeft(name, `"'`)
	if end := strings.IndexFunc(name, func(r rune) bool { return isSeparator(r) && !strings.ContainsRune("/._-", r) }); end >= 0 {
		name = name[:end]
	}
	if prefix+name == entry {
		return entry
	}
	return prefix + name + " " + hidden
}

func isSeparator(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }

// excerpt returns the start of a program's output for an error message. It hides each word that
// repeats a part of the discovery entry, because that may be a credential. It compares runs of
// letters and digits, which stay the same under quoting and URL encoding.
func excerpt(output, entry string) string {
	public := strings.FieldsFunc(Label(entry), isSeparator)
	secrets := slices.DeleteFunc(strings.FieldsFunc(entry, isSeparator), func(s string) bool { return slices.Contains(public, s) })
	var words []string
	size := 0
	for word := range strings.FieldsSeq(output) {
		fragments := strings.FieldsFunc(word, isSeparator)
		if slices.ContainsFunc(secrets, func(secret string) bool {
			return slices.Contains(fragments, secret) || (len(secret) >= minFragment && strings.Contains(word, secret))
		}) {
			word = hidden
		}
		if size += len(word) + 1; size > maxExcerpt {
			words = append(words, "...")
			break
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}
