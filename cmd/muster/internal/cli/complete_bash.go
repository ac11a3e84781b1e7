package cli

import (
	"strings"
	"unicode"
)

// bashLine is what somebody typed at a prompt of bash, which tells completion only what it makes
// of it: there, the value after an equals sign is a word of its own.
type bashLine struct {
	words []string // without quotes; the last is the one that is being typed
	// kept is how many bytes of that bash leaves as they are: it replaces the rest.
	kept  int
	quote rune // that is open; zero is none
}

// readBashLine splits what was typed. breaks are the signs besides blanks that end a word for bash.
func readBashLine(line, breaks string) bashLine {
	var l bashLine
	var word strings.Builder
	inside, escaped := false, false
	for _, r := range line {
		switch {
		case escaped:
			word.WriteRune(r)
			escaped = false
		case r == '\\' && l.quote != '\'':
			escaped, inside = true, true
		case l.quote != 0 && r == l.quote:
			l.quote = 0
		case l.quote != 0:
			word.WriteRune(r)
		case r == '\'' || r == '"':
			l.quote, l.kept, inside = r, word.Len(), true
		case unicode.IsSpace(r):
			if inside {
				l.words = append(l.words, word.String())
				word.Reset()
			}
			inside, l.kept = false, 0
		default:
			word.WriteRune(r)
			inside = true
			if strings.ContainsRune(breaks, r) {
				l.kept = word.Len()
			}
		}
	}
	l.words = append(l.words, word.String())
	return l
}

// insert returns what bash has to put in for a word, so that it means that word and nothing
// else. It reports whether there is a way.
func (l bashLine) insert(word string) (string, bool) {
	word = word[min(l.kept, len(word)):]
	switch l.quote {
	case '\'':
		return word, !strings.Contains(word, "'")
	case '"':
		return strings.NewReplacer(`\`, `\\`, `"`, `\"`, `$`, `\$`, "`", "\\`").Replace(word), !strings.Contains(word, "!")
	}
	var out strings.Builder
	for _, r := range word {
		if !isPlain(r) {
			out.WriteByte('\\')
		}
		out.WriteRune(r)
	}
	return out.String(), true
}
