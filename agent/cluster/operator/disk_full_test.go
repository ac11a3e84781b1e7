package operator

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/cluster/leader"
)

// A leader whose disk is full transfers leadership to a server with free space, and stays the
// leader if there is none.
func TestFullLeaderHandsOver(t *testing.T) {
	stats := func(last uint64, full bool) leader.ServerStats {
		return leader.ServerStats{LastIndex: last, Full: full}
	}
	fresh := leader.ServerStats{LastIndex: 99, Uninitialized: "nonce"}
	for name, c := range map[string]struct {
		looks  []bool // whether the disk is full, at each poll
		leads  bool
		others map[string]leader.ServerStats // a server without an entry does not respond
		fails  error
		want   []string // the servers to which leadership must be transferred
		said   string
	}{
		"one with room":       {[]bool{true, true}, true, map[string]leader.ServerStats{"b": stats(7, true), "c": stats(5, false)}, nil, []string{"c"}, "transferred leadership"},
		"the furthest":        {[]bool{true, true}, true, map[string]leader.ServerStats{"b": stats(5, false), "c": stats(7, false)}, nil, []string{"c"}, "transferred leadership"},
		"none has room":       {[]bool{true, true, true}, true, map[string]leader.ServerStats{"b": stats(7, true), "c": stats(7, true)}, nil, nil, "no other server has free space"},
		"none answers":        {[]bool{true, true}, true, nil, nil, nil, "no other server has free space"},
		"one lost its memory": {[]bool{true, true}, true, map[string]leader.ServerStats{"b": fresh}, nil, nil, "no other server has free space"},
		"it follows":          {[]bool{true, true}, false, map[string]leader.ServerStats{"b": stats(7, false)}, nil, nil, "it cannot be the leader until"},
		"only for a moment":   {[]bool{true, false, true, false}, true, map[string]leader.ServerStats{"b": stats(7, false)}, nil, nil, ""},
		"it is never full":    {[]bool{false, false}, true, map[string]leader.ServerStats{"b": stats(7, false)}, nil, nil, ""},
		"it cannot be handed": {[]bool{true, true, true}, true, map[string]leader.ServerStats{"b": stats(7, false)}, errors.New("no"), []string{"b", "b"}, "transfer failed"},
	} {
		t.Run(name, func(t *testing.T) {
			var log bytes.Buffer
			var given []string
			full := false
			m := &diskMonitor{
				full: func() error {
					if full {
						return errors.New("too little disk space")
					}
					return nil
				},
				leading: func() bool { return c.leads },
				voters:  func() []string { return []string{"b", "c"} },
				stats: func(_ context.Context, id string) (leader.ServerStats, error) {
					s, ok := c.others[id]
					if !ok {
						return s, errors.New("it does not answer")
					}
					return s, nil
				},
				handOver: func(_ context.Context, id string) error {
					given = append(given, id)
					return c.fails
				},
				log: slog.New(slog.NewTextHandler(&log, nil)),
			}
			for _, full = range c.looks {
				m.poll(t.Context())
			}
			if !slices.Equal(given, c.want) {
				t.Errorf("handed over to %q, want %q", given, c.want)
			}
			lines := strings.Count(log.String(), "\n")
			if c.said == "" && lines > 0 || c.said != "" && (lines != 1 || !strings.Contains(log.String(), c.said)) {
				t.Errorf("the log says %q, want one line with %q", log.String(), c.said)
			}
		})
	}
}

// A full disk is logged once, and so is its recovery.
func TestFullDiskIsToldOnce(t *testing.T) {
	var log bytes.Buffer
	full, leads := false, false
	m := &diskMonitor{
		full: func() error {
			if full {
				return errors.New("too little disk space")
			}
			return nil
		},
		leading:  func() bool { return leads },
		voters:   func() []string { return []string{"b"} },
		stats:    func(context.Context, string) (leader.ServerStats, error) { return leader.ServerStats{}, nil },
		handOver: func(context.Context, string) error { leads = false; return nil },
		log:      slog.New(slog.NewTextHandler(&log, nil)),
	}
	said := func(when string, looks int, want string) {
		t.Helper()
		log.Reset()
		for range looks {
			m.poll(t.Context())
		}
		lines := strings.Count(log.String(), "level=WARN")
		if want == "" && lines > 0 || want != "" && (lines != 1 || !strings.Contains(log.String(), want)) {
			t.Errorf("%s the log says %q, want one warning with %q", when, log.String(), want)
		}
	}
	said("at first", 3, "")
	full = true
	said("when it is full", 5, "disk is full")
	full = false
	said("after one look", 1, "")
	full = true
	said("when it is full still", 3, "")
	full = false
	said("when it has room", 5, "has free space again")
	full, leads = true, true
	said("when it is full and leads", 5, "transferred leadership")
	full = false
	said("when it has room after it led", 5, "has free space again")
}
