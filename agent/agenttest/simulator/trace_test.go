package simulator

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// rarePaths lists rare code paths that a long run must exercise. It maps each name to the log
// message or trace event that shows that the path was taken.
var rarePaths = map[string]string{
	"snapshot install":      "Installed remote snapshot",
	"log truncation":        "clearing log suffix",
	"torn write":            "discarding an unreadable write",
	"failed append":         "failed to append to logs",
	"hung leader disk":      "cannot act as leader while its disk is unresponsive",
	"wiped voter":           "rejoined without its Raft state",
	"promotion":             "promoting a server to voter",
	"leadership transfer":   "transfer succeeded",
	"restore":               "restore succeeded",
	"interrupted restore":   "restore failed",
	"crash in a write":      "crashes before a",
	"Consul watch event":    "Consul watch woke",
	"etcd watch resumed":    "etcd watch resumes",
	"etcd watch compacted":  "etcd watch was compacted",
	"ZooKeeper watch event": "ZooKeeper watch fired",
	"session expiry":        "session has ended",
	"key expiry":            "key with a TTL has ended",
	"lease expiry":          "etcd lease has ended",
	"ZooKeeper expiry":      "ZooKeeper client has ended",
	"unknown outcome":       "a write has an unknown outcome",
	"writes in an election": "writes have met an election",
	"abandoned writes":      "all abandoned writes were overtaken",
	"lagging follower":      "lags despite a leader",
	"stalled log":           "FAULT " + stalledLog.name,
	"hung data directory":   "FAULT " + hungDirectory.name,
	"lock delay":            "lock was acquired after a delay",

	"ACLs":               "FEATURE " + withACLs,
	"traffic policy":     "FEATURE " + withTraffic,
	"bridge":             "FEATURE " + withBridge,
	"refusal for memory": "refusing writes that add data",
	"bad news":           "bad news has reached DNS",
	"bad news when full": "bad news meets full servers",
	"revoked token":      "bad news meets a revoked token",
	"frozen bridge":      "bad news meets a frozen bridge",
	"finished import":    "the import has finished",
	"corrupt row":        "is corrupt",
	"shared TTL expiry":  "shared TTL check has ended",
	"check takeover":     "reassigning the check",
	"lost server":        "never returns",
	"replaced server":    "is replaced",
	"long absence":       "returns after minutes",
	"rolling restart":    "in a rolling restart",
	"check-and-set":      "a check-and-set succeeded",
	"transaction":        "a transaction was read",
	"sequential znode":   "a sequential znode was created",
	"etcd lock":          "/v3/lock/lock succeeded",
	"etcd election":      "/v3/election/campaign succeeded",
	"etcd compaction":    "the etcd store was compacted",
	"new etcd watch":     "a new etcd watch received",
}

// trace records the events of a history. The order of goroutines is not reproducible, so a
// failure must be understood from its trace.
type trace struct {
	began time.Time

	mu    sync.Mutex
	lines []string
}

func (t *trace) add(format string, args ...any) {
	line := fmt.Sprintf("%8.3f ", time.Since(t.began).Seconds()) + fmt.Sprintf(format, args...)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lines = append(t.lines, line)
}

func (t *trace) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return strings.Join(t.lines, "\n")
}

// save writes the trace to a file that outlives the test, and returns a message with its name and its end.
func (t *trace) save(test string) string {
	const shownBytes = 8 << 10
	text := t.String()
	name := filepath.Join(os.TempDir(), "muster-history-"+strings.ReplaceAll(test, "/", "-")+".log")
	if err := os.WriteFile(name, []byte(text+"\n"), 0o600); err != nil {
		return fmt.Sprintf("cannot save the trace: %v\n%s", err, text)
	}
	return fmt.Sprintf("the trace with the servers' logs is in %s, and ends with:\n%s", name, text[max(0, len(text)-shownBytes):])
}

// coverage counts the histories that reached each rare path.
type coverage struct {
	mu     sync.Mutex
	counts map[string]int
}

func (c *coverage) add(t *trace) {
	text := t.String()
	c.mu.Lock()
	defer c.mu.Unlock()
	for path, message := range rarePaths {
		if strings.Contains(text, message) {
			c.counts[path]++
		}
	}
}

func (c *coverage) missing() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var paths []string
	for path := range maps.Keys(rarePaths) {
		if c.counts[path] == 0 {
			paths = append(paths, path)
		}
	}
	return paths
}

// logHandler adds a process's log to the trace. It also passes the log to the machine's
// destination, which may have stalled.
type logHandler struct{ p *process }

func (l logHandler) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelInfo && l.p.alive.Err() == nil && l.p.h.ctx.Err() == nil
}

func (l logHandler) Handle(_ context.Context, r slog.Record) error {
	var text strings.Builder
	r.Attrs(func(a slog.Attr) bool {
		fmt.Fprintf(&text, " %s=%.200s", a.Key, a.Value)
		return true
	})
	l.p.h.trace.add("    %s: %s%s", l.p.name, r.Message, &text)
	if queue := l.p.log.Load(); queue != nil {
		fmt.Fprintln(queue, r.Message, &text)
	}
	return nil
}

func (l logHandler) WithAttrs([]slog.Attr) slog.Handler { return l }
func (l logHandler) WithGroup(string) slog.Handler      { return l }
