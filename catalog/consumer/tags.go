package consumer

import (
	"iter"
	"strings"
)

// JoinTags joins the tags that a query selects into one string, for [Lookup.Tags].
func JoinTags(tags []string) string { return strings.Join(tags, "\x00") }

// AllTags returns the tags that a lookup selects.
func (l Lookup) AllTags() iter.Seq[string] {
	return strings.FieldsFuncSeq(l.Tags, func(r rune) bool { return r == 0 })
}
