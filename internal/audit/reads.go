package audit

import (
	"slices"
	"strings"
)

// RecordsKey reports whether reads of a key are recorded.
func (l *Log) RecordsKey(key string) bool {
	return l.anyPrefix(func(chosen string) bool { return strings.HasPrefix(key, chosen) })
}

// RecordsPrefix reports whether a read of all keys under prefix could include a key whose reads are
// recorded.
func (l *Log) RecordsPrefix(prefix string) bool {
	return l.RecordsKey(prefix) || l.anyPrefix(func(chosen string) bool { return strings.HasPrefix(chosen, prefix) })
}

// RecordsRange reports whether a read of a contiguous key range could include a key whose reads are
// recorded. The range begins at first, and contains tests whether a key is in it.
func (l *Log) RecordsRange(first string, contains func(key string) bool) bool {
	return l.RecordsKey(first) || l.anyPrefix(contains)
}

func (l *Log) anyPrefix(matches func(string) bool) bool {
	return l != nil && slices.ContainsFunc(l.config.ReadPrefixes, matches)
}
