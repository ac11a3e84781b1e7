package cli

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"unicode"
	"unicode/utf8"
)

// The number of spaces between the columns of a table, for [PrintTable].
const (
	TableGap = 2 // as in Consul's tables
	HelpGap  = 4
	WideGap  = 6 // for lists of names and values
)

// PrintTable writes left-aligned columns, gap spaces apart, without trailing spaces. It escapes the
// control characters in rows.
func PrintTable(w io.Writer, rows [][]string, gap int) {
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, gap, ' ', 0)
	for _, row := range rows {
		for _, cell := range row {
			if strings.ContainsFunc(cell, unicode.IsControl) || !utf8.ValidString(cell) {
				cell = Printable(cell)
			}
			fmt.Fprint(table, cell, "\t")
		}
		// A shorter row would end the columns that it lacks, so give it empty cells.
		fmt.Fprintln(table, strings.Repeat("\t", max(len(rows[0])-len(row), 0)))
	}
	_ = table.Flush() // a strings.Builder cannot fail
	for line := range strings.Lines(text.String()) {
		fmt.Fprintln(w, strings.TrimRight(line, " \n"))
	}
}
