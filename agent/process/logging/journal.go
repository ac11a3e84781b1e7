package logging

import (
	"io"
	"log/slog"

	sdjournal "github.com/coreos/go-systemd/v22/journal"
)

// WithPriorities wraps w, which must write to standard output, so that systemd's journal learns the
// level of each message. If standard output is not connected to the journal, it returns w
// unchanged.
func WithPriorities(w io.Writer) io.Writer {
	if ok, _ := sdjournal.StdoutIsJournalStream(); !ok {
		return w
	}
	return journal{w}
}

type journal struct{ io.Writer }

var _ levelWriter = journal{}

// WriteLevel prefixes a message with its syslog priority, which the journal removes.
func (j journal) WriteLevel(level slog.Level, b []byte) (int, error) {
	prefix := "<7>"
	switch {
	case level >= slog.LevelError:
		prefix = "<3>"
	case level >= slog.LevelWarn:
		prefix = "<4>"
	case level >= slog.LevelInfo:
		prefix = "<6>"
	}
	n, err := j.Write(append([]byte(prefix), b...))
	return max(0, n-len(prefix)), err
}
