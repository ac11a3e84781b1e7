// Package logging writes the agent's log as text or JSON to standard output, rotated
// files, syslog and monitoring clients.
package logging

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// ComponentKey is the key of the log attribute that names the component of the agent that logs. The
// name appears before the message, as in "agent.http: text".
const ComponentKey = "component"

const rootComponent = "agent"

// New returns a logger that writes each message as one line, as in
//
//	2006-01-02T15:04:05.000Z [INFO]  agent.server: text: key=value key2="two words"
//
// or, with asJSON, as one object on a line. It leaves out messages below level,
// which may change while the agent runs. The logger waits for w without a limit,
// unless each destination of w has a [Queue].
func New(w io.Writer, level slog.Leveler, asJSON bool) *slog.Logger {
	if slices.ContainsFunc(destinations(w), needsLock) {
		w = &lockedWriter{w: w}
	}
	return slog.New(&lineHandler{out: w, level: level, json: asJSON, component: rootComponent})
}

// levelWriter is implemented by writers that need each message's level, such as syslog.
type levelWriter interface {
	WriteLevel(level slog.Level, b []byte) (int, error)
}

// A writer whose method did not match would silently lose the levels of its messages.
var _ = []levelWriter{(*lockedWriter)(nil), tee(nil), (*Queue)(nil), (*Syslog)(nil)}

// needsLock reports whether concurrent writes to a destination must take turns. A queue orders its
// lines by itself. Behind a lock, the waits of its callers would add up.
func needsLock(destination io.Writer) bool {
	_, hasQueue := destination.(queued)
	return !hasQueue
}

// lockedWriter writes one line at a time. All handlers of a logger share one.
type lockedWriter struct {
	mu sync.Mutex
	w  io.Writer
}

// Write writes a message at the info level, because its real level is unknown.
func (l *lockedWriter) Write(b []byte) (int, error) { return l.WriteLevel(slog.LevelInfo, b) }

// WriteLevel writes a message when no other message is being written.
func (l *lockedWriter) WriteLevel(level slog.Level, b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return writeLevel(l.w, level, b)
}

func writeLevel(w io.Writer, level slog.Level, b []byte) (int, error) {
	if leveled, ok := w.(levelWriter); ok {
		return leveled.WriteLevel(level, b)
	}
	return w.Write(b)
}

// Tee returns a writer that writes each message to every writer in all. If one of them fails, the
// others still get the message.
func Tee(all ...io.Writer) io.Writer {
	if len(all) == 1 {
		return all[0]
	}
	return tee(all)
}

type tee []io.Writer

// destinations returns the writers of a result of [Tee].
func destinations(w io.Writer) []io.Writer {
	if all, ok := w.(tee); ok {
		return all
	}
	return []io.Writer{w}
}

// Write writes a message at the info level, because its real level is unknown.
func (t tee) Write(b []byte) (int, error) { return t.WriteLevel(slog.LevelInfo, b) }

// WriteLevel writes a message to every writer, and returns their errors joined.
func (t tee) WriteLevel(level slog.Level, b []byte) (int, error) {
	var err error
	for _, w := range t {
		_, failure := writeLevel(w, level, b)
		err = errors.Join(err, failure)
	}
	return len(b), err
}

type lineHandler struct {
	out       io.Writer // safe for concurrent use
	level     slog.Leveler
	json      bool
	component string
	group     string
	attrs     []slog.Attr
}

// Enabled reports whether messages of the level are written.
func (h *lineHandler) Enabled(_ context.Context, l slog.Level) bool { return l >= h.level.Level() }

// WithAttrs returns a handler that adds attrs to every message.
func (h *lineHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	next := *h
	next.attrs = append([]slog.Attr(nil), h.attrs...)
	for _, a := range attrs {
		if a.Key == ComponentKey && h.group == "" {
			next.component = rootComponent + "." + a.Value.String()
			continue
		}
		next.attrs = flatten(next.attrs, h.group, a)
	}
	return &next
}

// WithGroup returns a handler that puts name before the keys that follow.
func (h *lineHandler) WithGroup(name string) slog.Handler {
	if name == "" {
		return h
	}
	next := *h
	next.group += name + "."
	return &next
}

// Handle writes one line.
func (h *lineHandler) Handle(_ context.Context, r slog.Record) error {
	_, err := writeLevel(h.out, r.Level, h.render(r, h.json))
	return err
}

// render formats a log record as one line of text or JSON, including the final newline.
func (h *lineHandler) render(r slog.Record, asJSON bool) []byte {
	attrs := append([]slog.Attr(nil), h.attrs...)
	r.Attrs(func(a slog.Attr) bool {
		attrs = flatten(attrs, h.group, a)
		return true
	})
	if asJSON {
		return h.object(r, attrs)
	}
	return h.line(r, attrs)
}

// flatten appends a to attrs, with the prefix group added to its key. The members of a group
// attribute are appended individually. Empty attributes are omitted, as [slog.Handler] requires.
func flatten(attrs []slog.Attr, group string, a slog.Attr) []slog.Attr {
	if a.Equal(slog.Attr{}) {
		return attrs
	}
	a.Value = a.Value.Resolve()
	if a.Value.Kind() != slog.KindGroup {
		a.Key = group + a.Key
		return append(attrs, a)
	}
	if a.Key != "" {
		group += a.Key + "."
	}
	for _, member := range a.Value.Group() {
		attrs = flatten(attrs, group, member)
	}
	return attrs
}

func (h *lineHandler) line(r slog.Record, attrs []slog.Attr) []byte {
	var b bytes.Buffer
	b.WriteString(r.Time.UTC().Format("2006-01-02T15:04:05.000Z"))
	fmt.Fprintf(&b, " %-7s ", "["+levelName(r.Level)+"]")
	b.WriteString(h.component + ": " + oneLine(r.Message))
	for i, a := range attrs {
		if i == 0 {
			b.WriteByte(':')
		}
		b.WriteString(" " + a.Key + "=" + quoted(a.Value.String()))
	}
	b.WriteByte('\n')
	return b.Bytes()
}

func (h *lineHandler) object(r slog.Record, attrs []slog.Attr) []byte {
	m := map[string]any{}
	for _, a := range attrs {
		switch a.Value.Kind() {
		case slog.KindBool, slog.KindInt64, slog.KindUint64:
			m[a.Key] = a.Value.Any()
		case slog.KindFloat64:
			if f := a.Value.Float64(); math.IsNaN(f) || math.IsInf(f, 0) {
				m[a.Key] = a.Value.String() // JSON cannot encode NaN or infinity as a number
			} else {
				m[a.Key] = f
			}
		default:
			m[a.Key] = a.Value.String()
		}
	}
	m["@level"] = strings.ToLower(levelName(r.Level))
	m["@message"] = r.Message
	m["@module"] = h.component
	m["@timestamp"] = r.Time.Format("2006-01-02T15:04:05.000000Z07:00")
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false) // keep <, > and & readable
	if err := encoder.Encode(m); err != nil {
		return h.line(r, attrs) // unreachable: all values in m can be encoded
	}
	return b.Bytes()
}

func levelName(l slog.Level) string {
	switch {
	case l < slog.LevelDebug:
		return "TRACE"
	case l < slog.LevelInfo:
		return "DEBUG"
	case l < slog.LevelWarn:
		return "INFO"
	case l < slog.LevelError:
		return "WARN"
	default:
		return "ERROR"
	}
}

// quoted returns s in quotes if it is empty, or contains a space, a quote, an equals sign or an
// unprintable character. Otherwise it returns s unchanged.
func quoted(s string) string {
	if s == "" || strings.ContainsAny(s, " \"=") || !printable(s) {
		return strconv.Quote(s)
	}
	return s
}

// oneLine escapes line breaks and other unprintable characters in a message, so that the message
// stays on one line and cannot control the terminal.
func oneLine(s string) string {
	if printable(s) {
		return s
	}
	escaped := strconv.Quote(strings.TrimRight(s, "\r\n"))
	return strings.ReplaceAll(escaped[1:len(escaped)-1], `\"`, `"`)
}

func printable(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, func(c rune) bool { return !unicode.IsPrint(c) })
}
