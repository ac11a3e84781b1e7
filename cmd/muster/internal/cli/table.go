package cli

import (
	"fmt"
	"io"
	"strings"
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
	var widths []int
	for _, row := range rows {
		for i, cell := range row {
			if strings.ContainsFunc(cell, unicode.IsControl) {
				cell = Printable(cell)
				row[i] = cell
			}
			if i == len(widths) {
				widths = append(widths, 0)
			}
			widths[i] = max(widths[i], utf8.RuneCountInString(cell))
		}
	}
	for _, row := range rows {
		var line strings.Builder
		for i, cell := range row {
			line.WriteString(cell)
			line.WriteString(strings.Repeat(" ", widths[i]-utf8.RuneCountInString(cell)+gap))
		}
		fmt.Fprintln(w, strings.TrimRight(line.String(), " "))
	}
}
