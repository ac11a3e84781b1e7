package cli

import (
	"strings"
	"testing"
)

func TestPrintTable(t *testing.T) {
	for _, test := range []struct {
		name string
		rows [][]string
		gap  int
		want string
	}{
		{"nothing", nil, 2, ""},
		{"columns", [][]string{{"Node", "ID"}, {"web-one", "1"}}, 2, "Node     ID\nweb-one  1\n"},
		{"no blanks at the end", [][]string{{"a", "b", "c"}, {"aa"}, {"a", "", ""}}, 2, "a   b  c\naa\na\n"},
		{"empty cell inside", [][]string{{"a", "b", "c"}, {"a", "", "c"}}, 2, "a  b  c\na     c\n"},
		{"letters of several bytes", [][]string{{"käse", "1"}, {"brot", "2"}}, 2, "käse  1\nbrot  2\n"},
		{"short row inside", [][]string{{"aaa", "bbb", "c"}, {"a"}, {"a", "b", "c"}}, 2, "aaa  bbb  c\na\na    b    c\n"},
		{"bytes that tabwriter interprets", [][]string{{"a\t", "b"}, {"\xff", "c"}}, 2, "a\\t   b\n\\xff  c\n"},
		{"wide", [][]string{{"web", "v1"}, {"consul"}}, 6, "web         v1\nconsul\n"},
	} {
		t.Run(test.name, func(t *testing.T) {
			var out strings.Builder
			PrintTable(&out, test.rows, test.gap)
			if out.String() != test.want {
				t.Errorf("got\n%q, want\n%q", out.String(), test.want)
			}
		})
	}
}
