package consensus

import (
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// levelTrace is the slog level for hclog's trace level.
const levelTrace = slog.LevelDebug - 4

// logger adapts a [slog.Logger] to the [hclog.Logger] interface that Raft requires.
type logger struct {
	out     *slog.Logger
	name    string
	implied []any
	// describe formats a server ID for messages, with the node name if that is known.
	describe func(id string) string
}

var _ hclog.Logger = (*logger)(nil)

// slogLevel converts an hclog level to a slog level.
func slogLevel(level hclog.Level) slog.Level {
	switch level {
	case hclog.Trace:
		return levelTrace
	case hclog.Debug:
		return slog.LevelDebug
	case hclog.Warn:
		return slog.LevelWarn
	case hclog.Error:
		return slog.LevelError
	}
	return slog.LevelInfo
}

// Log writes one message if its level is enabled.
func (l *logger) Log(level hclog.Level, message string, args ...any) {
	if level == hclog.Off || !l.enabled(level) || isForgetLeaderWarning(args) {
		return
	}
	if strings.HasPrefix(message, "failed to heartbeat to") {
		level = hclog.Debug // logged twice a second, and another message reports the lost contact
	}
	l.out.LogAttrs(context.Background(), slogLevel(level), l.prefix()+message, l.attributes(args)...)
}

// isForgetLeaderWarning reports whether args belong to the warning that [transport.forgetLeader]
// provokes with its nonexistent index. That warning is expected, so it is not logged.
func isForgetLeaderWarning(args []any) bool {
	return len(args) > 1 && args[0] == "previous-index" && args[1] == forgottenIndex
}

func (l *logger) Trace(message string, args ...any) { l.Log(hclog.Trace, message, args...) }
func (l *logger) Debug(message string, args ...any) { l.Log(hclog.Debug, message, args...) }
func (l *logger) Info(message string, args ...any)  { l.Log(hclog.Info, message, args...) }
func (l *logger) Warn(message string, args ...any)  { l.Log(hclog.Warn, message, args...) }
func (l *logger) Error(message string, args ...any) { l.Log(hclog.Error, message, args...) }

func (l *logger) IsTrace() bool { return l.enabled(hclog.Trace) }
func (l *logger) IsDebug() bool { return l.enabled(hclog.Debug) }
func (l *logger) IsInfo() bool  { return l.enabled(hclog.Info) }
func (l *logger) IsWarn() bool  { return l.enabled(hclog.Warn) }
func (l *logger) IsError() bool { return l.enabled(hclog.Error) }

// ImpliedArgs returns the keys and values given to With.
func (l *logger) ImpliedArgs() []any { return l.implied }

// With returns a logger that adds keys and values to each line.
func (l *logger) With(args ...any) hclog.Logger {
	values := l.attributes(args)
	added := make([]any, len(values))
	for i, value := range values {
		added[i] = value
	}
	return &logger{out: l.out.With(added...), name: l.name, implied: append(slices.Clip(l.implied), args...), describe: l.describe}
}

// Name returns the logger's name, as set by Named and ResetNamed.
func (l *logger) Name() string { return l.name }

// Named returns a logger that appends name to this logger's name. The name is the prefix of each
// message.
func (l *logger) Named(name string) hclog.Logger {
	if l.name != "" {
		name = l.name + "." + name
	}
	return l.ResetNamed(name)
}

// ResetNamed returns a logger whose messages begin with name.
func (l *logger) ResetNamed(name string) hclog.Logger {
	return &logger{out: l.out, name: name, implied: l.implied, describe: l.describe}
}

// SetLevel does nothing, because the underlying [slog.Logger] determines the level.
func (l *logger) SetLevel(hclog.Level) {}

// GetLevel returns the lowest enabled level.
func (l *logger) GetLevel() hclog.Level {
	for _, level := range []hclog.Level{hclog.Trace, hclog.Debug, hclog.Info, hclog.Warn, hclog.Error} {
		if l.enabled(level) {
			return level
		}
	}
	return hclog.Off
}

// StandardLogger returns a [log.Logger] that writes to l.
func (l *logger) StandardLogger(options *hclog.StandardLoggerOptions) *log.Logger {
	return log.New(l.StandardWriter(options), "", 0)
}

// StandardWriter returns a writer that logs each line as a message. The level is options.ForceLevel
// if that is set, and Info otherwise.
func (l *logger) StandardWriter(options *hclog.StandardLoggerOptions) io.Writer {
	level := hclog.Info
	if options != nil && options.ForceLevel != hclog.NoLevel {
		level = options.ForceLevel
	}
	return &lineWriter{logger: l, level: level}
}

func (l *logger) enabled(level hclog.Level) bool {
	return l.out.Enabled(context.Background(), slogLevel(level))
}

func (l *logger) prefix() string {
	if l.name == "" {
		return ""
	}
	return l.name + ": "
}

// lineWriter logs each write as one message. That is correct for a [log.Logger], which writes a
// whole line at a time.
type lineWriter struct {
	logger *logger
	level  hclog.Level
}

func (w *lineWriter) Write(line []byte) (int, error) {
	w.logger.Log(w.level, strings.TrimRight(string(line), " \t\r\n"))
	return len(line), nil
}

// attributes converts hclog's alternating keys and values to slog attributes. A final value without
// a key gets the key [hclog.MissingKey].
func (l *logger) attributes(args []any) []slog.Attr {
	result := make([]slog.Attr, 0, (len(args)+1)/2)
	for len(args) > 0 {
		if len(args) == 1 {
			return append(result, slog.Any(hclog.MissingKey, plain(args[0])))
		}
		key, ok := args[0].(string)
		if !ok {
			key = fmt.Sprint(args[0])
		}
		result = append(result, slog.Any(strings.ReplaceAll(key, "-", "_"), plain(l.withNodeNames(key, args[1]))))
		args = args[2:]
	}
	return result
}

// withNodeNames adds node names to a log value that identifies servers, and returns other values
// unchanged. Raft addresses are handled like IDs, because a server's Raft address is its ID.
func (l *logger) withNodeNames(key string, value any) any {
	switch v := value.(type) {
	case raft.ServerID:
		return l.describe(string(v))
	case raft.ServerAddress:
		return l.describe(string(v))
	case raft.Server:
		return l.describe(string(v.ID))
	case string:
		if key == "leader-id" {
			return l.describe(v)
		}
	case hclog.Format:
		if key == "servers" && len(v) == 2 {
			if servers, ok := v[1].([]raft.Server); ok {
				return l.configuration(servers)
			}
		}
	}
	return value
}

func (l *logger) configuration(servers []raft.Server) string {
	names := make([]string, len(servers))
	for i, s := range servers {
		names[i] = s.Suffrage.String() + " " + l.describe(string(s.ID))
	}
	return "[" + strings.Join(names, ", ") + "]"
}

// plain converts a value to a string if a slog handler could not format it correctly. That applies
// to hclog's formatting types, and to values such as the Raft node itself, whose fields a handler
// must not read.
func plain(value any) any {
	switch v := value.(type) {
	case hclog.Format:
		if format, ok := first(v).(string); ok {
			return fmt.Sprintf(format, v[1:]...)
		}
		return ""
	case hclog.Hex:
		return fmt.Sprintf("0x%x", int(v))
	case hclog.Octal:
		return fmt.Sprintf("0%o", int(v))
	case hclog.Binary:
		return fmt.Sprintf("0b%b", int(v))
	case hclog.Quote:
		return fmt.Sprintf("%q", string(v))
	case error:
		return v.Error()
	case fmt.Stringer:
		return v.String()
	}
	return value
}

func first(format hclog.Format) any {
	if len(format) == 0 {
		return nil
	}
	return format[0]
}
