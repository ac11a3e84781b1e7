package logging

import (
	"bytes"
	"log/slog"
	"strconv"
)

// SyslogIdent is the agent's program name in syslog. It is "consul" because existing rules on log
// collectors match that name.
const SyslogIdent = "consul"

// systemLog is a connection to syslog.
type systemLog interface {
	write(level slog.Level, text string) error
	close() error
}

// Syslog writes messages to syslog through a [Queue]. If syslog stalls for long, messages are
// dropped, and a later message says how many.
type Syslog struct{ *Queue }

// OpenSyslog connects to syslog. facility is a value of the syslog_facility setting, such as
// "LOCAL0".
func OpenSyslog(facility string) (*Syslog, error) {
	to, err := dialSyslog(facility)
	if err != nil {
		return nil, err
	}
	return newSyslog(to), nil
}

func newSyslog(to systemLog) *Syslog {
	// Ignore errors from syslog, because there is nowhere to report them.
	return &Syslog{&Queue{
		name:    "syslog",
		write:   func(l line) { _ = to.write(l.level, l.text) },
		end:     func() { _ = to.close() },
		dropped: func(n int) line { return line{slog.LevelWarn, PhraseLinesDropped + ": lines=" + strconv.Itoa(n)} },
	}}
}

// WriteLevel writes a message. It removes the leading timestamp, because syslog adds its own.
func (s *Syslog) WriteLevel(level slog.Level, b []byte) (int, error) {
	text := bytes.TrimSuffix(b, []byte("\n"))
	if first, rest, ok := bytes.Cut(text, []byte(" ")); ok && bytes.HasSuffix(first, []byte("Z")) {
		text = rest
	}
	_, err := s.Queue.WriteLevel(level, text)
	return len(b), err
}

// Write writes a message at the info level, because its real level is unknown.
func (s *Syslog) Write(b []byte) (int, error) { return s.WriteLevel(slog.LevelInfo, b) }
