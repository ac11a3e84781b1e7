package migratecmd

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode"

	"github.com/muster-sd/muster/health/migration"
)

type verb string

const (
	create   verb = "create"
	update   verb = "update"
	remove   verb = "delete"
	skip     verb = "skip"
	conflict verb = "conflict"
)

// line is one line of the command's output about an object. It never contains a secret or a stored
// value.
type line struct {
	verb             verb
	kind, name, note string
}

func (l line) String() string { return string(l.verb) + " " + l.subject() }

func (l line) subject() string {
	text := l.kind + " " + printable(l.name)
	if l.note != "" {
		text += " (" + printable(l.note) + ")"
	}
	return text
}

// printable quotes text that could forge a line or control a terminal.
func printable(text string) string {
	if strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return strconv.Quote(text)
	}
	return text
}

// printLines prints lines and their totals.
func printLines(w io.Writer, lines []line) {
	out, n := bufio.NewWriter(w), map[verb]int{}
	for _, l := range lines {
		n[l.verb]++
		fmt.Fprintln(out, l)
	}
	fmt.Fprintf(out, "Total: %d create, %d update, %d delete, %d skip, %d conflict\n", n[create], n[update], n[remove], n[skip], n[conflict])
	_ = out.Flush() // the CLI reports failed writes
}

// refuseFor returns a [permanentError] that begins with the text what, and names the objects in
// lines. It returns nil if lines is empty.
func refuseFor(what string, lines []line) error {
	if len(lines) == 0 {
		return nil
	}
	return permanentError(what + ":" + formatSubjects(lines))
}

// formatSubjects formats the names of the first maxNamed objects of a report for an error message.
// Each name is on its own line.
func formatSubjects(lines []line) (text string) {
	for _, l := range lines[:min(len(lines), maxNamed)] {
		text += "\n  " + l.subject()
	}
	if len(lines) > maxNamed {
		text += fmt.Sprintf("\n  and %d more", len(lines)-maxNamed)
	}
	return text
}

// edit is one planned write to Muster. Calling it adds the write to a batch.
type edit func(*migration.Import)

// check returns the error with which Muster's servers would reject the write, or nil.
func (e edit) check() error {
	var batch migration.Import
	e(&batch)
	return batch.Validate()
}

// plan holds the differences that a pass has found.
type plan struct {
	lines []line
	// edits holds the writes to Muster, in order. consulChanges holds the writes to Consul.
	edits         []edit
	consulChanges []nodeChange
	// prune lists dead members that must be removed before their nodes can be copied.
	prune []deadMember
	// rejected holds the conflicts for objects that Muster cannot store. clashes holds the
	// conflicts for nodes that both clusters might own.
	rejected, clashes []line
	// warnings describe problems that are not differences.
	warnings []string
}

func (p *plan) report(v verb, kind, name, note string) line {
	l := line{v, kind, name, note}
	p.lines = append(p.lines, l)
	return l
}

func (p *plan) warn(format string, args ...any) {
	p.warnings = append(p.warnings, fmt.Sprintf(format, args...))
}

func (p *plan) printWarnings(w io.Writer) {
	for _, text := range p.warnings {
		fmt.Fprintln(w, "Warning: "+text)
	}
}

func (p *plan) reject(kind, name, reason string) {
	p.rejected = append(p.rejected, p.report(conflict, kind, name, reason))
}

func createOrUpdate(exists bool) verb {
	if exists {
		return update
	}
	return create
}

// importEdits sends the edits to Muster in batches.
func (p *pass) importEdits(ctx context.Context) error {
	p.total.Store(int64(len(p.edits)))
	for edits := p.edits; len(edits) > 0; {
		batch := &migration.Import{Epoch: p.status.Epoch}
		n, err := fillBatch(batch, edits)
		if err != nil {
			return err
		}
		if err := p.muster.put(ctx, routeData, batch, nil); err != nil {
			return fmt.Errorf("stopped after %d of %d writes; the next pass continues: %w", p.written.Load(), len(p.edits), err)
		}
		p.written.Add(int64(n))
		edits = edits[n:]
	}
	return nil
}

// fillBatch adds as many edits as fit, but at least one, and returns their number.
func fillBatch(batch *migration.Import, edits []edit) (n int, err error) {
	var size, elements int
	var alone migration.Import
	for _, e := range edits[:min(len(edits), maxBatchEdits)] {
		alone = migration.Import{}
		e(&alone)
		text, err := migration.Marshal(&alone)
		if err != nil {
			return 0, err
		}
		size += len(text)
		for _, before := range []byte("{[,") { // count JSON elements by the byte before each
			elements += bytes.Count(text, []byte{before})
		}
		if n > 0 && (size > maxBatchBytes || elements > maxBatchElements) {
			break
		}
		e(batch)
		n++
	}
	return n, nil
}
