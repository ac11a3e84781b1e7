package logging

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"syscall"
)

// WithPriorities returns a writer that tells systemd's journal the level of each message if standard output,
// to which w must write, is connected to the journal. Otherwise it returns w.
func WithPriorities(w io.Writer) io.Writer {
	// The variable is also inherited by processes whose output is redirected.
	var out syscall.Stat_t
	if syscall.Fstat(syscall.Stdout, &out) != nil || os.Getenv("JOURNAL_STREAM") != fmt.Sprintf("%d:%d", out.Dev, out.Ino) {
		return w
	}
	return journal{w}
}

type journal struct{ io.Writer }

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
