package cli

import (
	"strings"
	"unicode"

	"github.com/muster-sd/muster/internal/text/shell"
)

// bashLine is a bash command line that has been split into words for completion. The word list that
// bash provides is unusable, because bash also splits words at equals signs.
type bashLine struct {
	words []string // without quotes; the last word is being completed
	// kept is the length in bytes of the beginning of the last word that bash leaves in place when
	// it inserts a completion, such as "-format=" in "-format=js".
	kept  int
	quote rune // the quotation mark that is not yet closed, or zero
}

// readBashLine splits a line into words. breaks is the value of COMP_WORDBREAKS.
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

// insert returns the escaped text that bash must insert for word. It reports false if word cannot
// be escaped inside the open quote.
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
		if !shell.IsPlain(r) {
			out.WriteByte('\\')
		}
		out.WriteRune(r)
	}
	return out.String(), true
}
