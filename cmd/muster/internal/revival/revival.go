// Package revival finds the drains and locks that come back when a cluster is recovered from a
// snapshot. They may have ended after the snapshot was saved, and they do not expire by themselves,
// so the operator has to review them.
package revival

import (
	"cmp"
	"fmt"
	"io"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/text/wording"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/session"
)

// maxListed is the maximum number of drains, and of sessions, that a report lists.
const maxListed = 50

// Report holds the drains and the held locks of a snapshot. The zero value is empty.
type Report struct {
	drains   []string
	sessions []*session.Session    // only sessions without a TTL
	locks    map[string]lockedKeys // the locked keys of each session, by session ID
}

type lockedKeys struct {
	first string
	count int
}

// Read verifies a snapshot file, and adds its contents to the report.
func (r *Report) Read(file io.Reader) (state.SnapshotFileMeta, error) {
	return state.ScanSnapshotFile(file, r.add)
}

func (r *Report) add(row any) {
	switch row := row.(type) {
	case *health.Drain:
		line := row.Target.String()
		if row.Reason != "" {
			line += fmt.Sprintf(", reason %.100q", row.Reason)
		}
		r.drains = append(r.drains, line)
	case *session.Session:
		if row.Duration() == 0 {
			r.sessions = append(r.sessions, row)
		}
	case *kv.Entry:
		if row.Session == "" {
			return
		}
		if r.locks == nil {
			r.locks = map[string]lockedKeys{}
		}
		h := r.locks[row.Session]
		r.locks[row.Session] = lockedKeys{cmp.Or(h.first, row.Key), h.count + 1}
	}
}

// Print writes the report, unless it is empty.
func (r *Report) Print(w io.Writer) {
	var holders []string
	for _, s := range r.sessions {
		h, ok := r.locks[s.ID]
		if !ok {
			continue
		}
		line := fmt.Sprintf("session %s on node %q holds %.200q", s.ID, s.Node, h.first)
		holders = append(holders, wording.ListOf([]string{line}, h.count, 1))
	}
	if len(r.drains)+len(holders) > 0 {
		fmt.Fprintln(w, "WHAT RETURNS")
	}
	printList(w, `These drains take instances out of discovery again. End outdated ones with "muster undrain".`, r.drains)
	printList(w, "These sessions have no TTL, and hold their locks again. End outdated ones with PUT /v1/session/destroy/ID.", holders)
}

func printList(w io.Writer, title string, lines []string) {
	if len(lines) == 0 {
		return
	}
	fmt.Fprintln(w, title)
	for _, line := range lines[:min(len(lines), maxListed)] {
		fmt.Fprintln(w, "  "+line)
	}
	if more := len(lines) - maxListed; more > 0 {
		fmt.Fprintf(w, "  and %d more, which \"muster snapshot decode\" shows\n", more)
	}
	fmt.Fprintln(w)
}
