package gossip

import (
	"bytes"
	"context"
	"log"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/internal/incident"
)

// limiter rate-limits log lines by kind, so that a remote sender of bad packets cannot fill the
// disk.
type limiter struct {
	mu    sync.Mutex
	kinds map[string]*kindCount
}

type kindCount struct {
	until      time.Time
	lines      int
	suppressed int
}

// allow reports whether a line of the given kind may be logged. At the start of a new interval, it
// also returns the number of lines that were suppressed in the previous one.
func (l *limiter) allow(kind string, now time.Time) (ok bool, suppressed int) {
	return l.allowSome(kind, now, logBurst, logInterval)
}

// allowSome is like allow, but with a custom limit of burst lines per interval.
func (l *limiter) allowSome(kind string, now time.Time, burst int, interval time.Duration) (ok bool, suppressed int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.kinds[kind]
	if c == nil {
		if len(l.kinds) >= maxLogKinds || l.kinds == nil {
			l.kinds = map[string]*kindCount{}
		}
		c = &kindCount{until: now.Add(interval)}
		l.kinds[kind] = c
	}
	if now.After(c.until) {
		suppressed = c.suppressed
		*c = kindCount{until: now.Add(interval)}
	}
	c.lines++
	if c.lines > burst {
		c.suppressed++
		return false, 0
	}
	return true, suppressed
}

// limitedHandler is a log handler that rate-limits records by their message.
type limitedHandler struct {
	slog.Handler
	limit *limiter
}

// Handle passes the record to the wrapped handler, unless its message has exceeded the rate limit.
func (h limitedHandler) Handle(ctx context.Context, r slog.Record) error {
	ok, suppressed := h.limit.allow(r.Message, r.Time)
	if !ok {
		return nil
	}
	if suppressed > 0 {
		r.AddAttrs(slog.Int("suppressed", suppressed))
	}
	return h.Handler.Handle(ctx, r)
}

// WithAttrs returns a handler that adds attrs.
func (h limitedHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return limitedHandler{h.Handler.WithAttrs(attrs), h.limit}
}

// WithGroup implements [slog.Handler].
func (h limitedHandler) WithGroup(name string) slog.Handler {
	return limitedHandler{h.Handler.WithGroup(name), h.limit}
}

// libraryLog forwards memberlist's log lines to the pool's logger, with a rate limit. It lowers
// their level, because most of memberlist's errors are ordinary network faults, or are also logged
// by this package.
type libraryLog struct {
	logger *slog.Logger
	limit  *limiter
}

func newLibraryLog(logger *slog.Logger, limit *limiter) *log.Logger {
	return log.New(&libraryLog{logger: logger, limit: limit}, "", 0)
}

// Write logs one line from memberlist.
func (l *libraryLog) Write(b []byte) (int, error) {
	level, text := libraryLevel(string(bytes.TrimSpace(b)))
	if l.logger.Enabled(context.Background(), level) {
		kind, _, _ := strings.Cut(text, ":")
		kind, _, _ = strings.Cut(kind, "from=")
		burst, interval := logBurst, logInterval
		if strings.HasPrefix(text, otherKeys) {
			kind, burst, interval = otherKeys, 1, keyLogInterval
		}
		if ok, suppressed := l.limit.allowSome(strings.Map(withoutDigits, kind), time.Now(), burst, interval); ok {
			args := []any{"library", "memberlist"}
			if kind == otherKeys {
				args = append(args, incident.OtherKey.Attr())
			}
			if suppressed > 0 {
				args = append(args, "suppressed", suppressed)
			}
			l.logger.Log(context.Background(), level, text, args...)
		}
	}
	return len(b), nil
}

func withoutDigits(r rune) rune {
	if r >= '0' && r <= '9' {
		return -1
	}
	return r
}

// quieted lists substrings of the memberlist log lines that are lowered to DEBUG. Those lines
// report ordinary network faults, or events that this package logs itself.
var quieted = []string{
	"Failed fallback TCP ping", "Push/Pull with", "Failed UDP ping", "Conflicting address for",
	"ignoring alive message for", "Failed push/pull merge: " + refusalMark, "Stream connection", "Initiating push/pull",
	"Failed to send gossip to", "Failed to send UDP ping", "Failed to send indirect", "Failed to send ack",
	"Failed to send UDP compound ping", "Got ping for unexpected node", "Suspect ", "Marking ", "Refuting an alive message",
	"Failed to push local state", "Failed to send error", "Failed to send nack", "Failed to forward ack",
}

// libraryLevel returns the level at which to log a line from memberlist, and the line's text
// without memberlist's prefixes. It adds an explanation to lines about mismatched gossip keys.
func libraryLevel(line string) (slog.Level, string) {
	level := slog.LevelInfo
	if rest, ok := strings.CutPrefix(line, "["); ok {
		if word, text, ok := strings.Cut(rest, "] "); ok {
			line = text
			switch word {
			case "DEBUG", "TRACE":
				level = slog.LevelDebug
			case "INFO":
				level = slog.LevelInfo
			default:
				level = slog.LevelWarn
			}
		}
	}
	line = strings.TrimPrefix(line, "memberlist: ")
	for _, part := range quieted {
		if strings.Contains(line, part) {
			return min(level, slog.LevelDebug), line
		}
	}
	switch {
	case strings.Contains(line, undecipherable):
		line = otherKeys + "it is encrypted with another gossip key: " + line
	case strings.Contains(line, "encryption is configured but remote state is not encrypted"),
		strings.Contains(line, "Decrypt packet failed"):
		line = otherKeys + "it is not encrypted with this pool's gossip key: " + line
	case strings.Contains(line, "remote state is encrypted and encryption is not configured"):
		line = otherKeys + "it is encrypted, and this agent has no gossip key: " + line
	}
	return level, line
}

// otherKeys is the prefix of log lines about a member whose gossip keys do not match this member's
// keys.
const otherKeys = "rejected a message from another member: "

// undecipherable is part of memberlist's error for a message that is encrypted with an unknown key.
const undecipherable = "no installed keys could decrypt the message"
