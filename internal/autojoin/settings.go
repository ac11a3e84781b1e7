package autojoin

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode"
)

// Settings holds the KEY=VALUE words of a cloud auto-join entry.
type Settings map[string]string

// parseSettings splits an entry into its settings. A value may be empty, or be in double quotes
// with Go's escapes. The errors quote no value.
func parseSettings(entry string) (Settings, error) {
	s := Settings{}
	for entry = strings.TrimSpace(entry); entry != ""; entry = strings.TrimSpace(entry) {
		key, rest, ok := strings.Cut(entry, "=")
		if !ok || key == "" || strings.ContainsFunc(key, unicode.IsSpace) {
			return nil, fmt.Errorf("word %d is not KEY=VALUE; put a value with spaces into double quotes", len(s)+1)
		}
		if _, repeated := s[key]; repeated {
			return nil, fmt.Errorf("the key %s is given twice", showKey(key))
		}
		var err error
		if s[key], entry, err = cutValue(rest); err != nil {
			return nil, fmt.Errorf("the value of the key %s %w", showKey(key), err)
		}
	}
	return s, nil
}

// cutValue returns the value at the start of text, and the text after it.
func cutValue(text string) (value, rest string, err error) {
	if !strings.HasPrefix(text, `"`) {
		if end := strings.IndexFunc(text, unicode.IsSpace); end >= 0 {
			return text[:end], text[end:], nil
		}
		return text, "", nil
	}
	quoted, err := strconv.QuotedPrefix(text)
	if err != nil {
		return "", "", errors.New("has no closing quote, or an invalid escape")
	}
	value, err = strconv.Unquote(quoted)
	return value, text[len(quoted):], err
}

// showKey quotes a key for a message. It hides a word that does not look like a key, because a
// misplaced space can turn the start of a credential into a key.
func showKey(key string) string {
	if len(key) > maxShownKey || strings.Trim(strings.ToLower(key), "abcdefghijklmnopqrstuvwxyz_-") != "" {
		return hidden
	}
	return strconv.Quote(key)
}

// isTypo reports whether word has the letters of meant, in any order and case, except for at most
// two that are missing or added.
func isTypo(word, meant string) bool {
	surplus := map[rune]int{}
	for _, r := range strings.ToLower(word) {
		surplus[r]++
	}
	for _, r := range meant {
		surplus[r]--
	}
	differences := 0
	for _, n := range surplus {
		differences += max(n, -n)
	}
	return differences <= 2
}
