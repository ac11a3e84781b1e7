// Package remoteexec is the agent's side of remote execution (`muster exec`).
//
// The caller stores a job in the KV store under its session and announces it with an
// event. Agents respond with keys that the same session holds:
//
//	PREFIX/SESSION/job              the [Job] to run
//	PREFIX/SESSION/NODE/ack         the node has claimed the job
//	PREFIX/SESSION/NODE/out/00000   output chunks; an empty chunk is a heartbeat
//	PREFIX/SESSION/NODE/exit        the exit code
//
// When the session ends, all keys are deleted, no more can be added, and agents terminate
// the command.
package remoteexec

import (
	"context"
	"encoding/json"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/auth/tokens"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// EventName is the name of the user events that announce jobs. These events are hidden from the
// event API.
const EventName = "_rexec"

// Event is the payload of an event that announces a job. It locates the job in the KV store.
type Event struct{ Prefix, Session string }

// Root returns the common prefix of the job's KV keys.
func (e Event) Root() string { return e.Prefix + "/" + e.Session + "/" }

// Job describes what to run: a shell command line, a program with its arguments, or a script. Only
// one of the three should be set.
type Job struct {
	Command string   `json:",omitempty"`
	Args    []string `json:",omitempty"`
	Script  []byte   `json:",omitempty"`
	// Wait is how long the requester waits for output or a heartbeat from a node that has claimed
	// the job.
	Wait time.Duration
}

// Store gives access to the cluster's KV store.
type Store interface {
	Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error)
	Apply(ctx context.Context, o mvcc.WriteOptions, cmd any) (health.Result, error)
}

// Config is what a [Runner] needs.
type Config struct {
	// Node is the name of this agent's node.
	Node string
	// Tokens provides the agent token, with which the agent reads jobs and writes their results. It
	// is nil if ACLs are disabled.
	Tokens *tokens.Tokens
	Logger *slog.Logger
}

// Runner runs the jobs of one agent.
type Runner struct {
	cfg   Config
	store Store
	heard chan Event
}

// New returns a runner. Call [Runner.Run] to start it.
func New(cfg Config) *Runner { return &Runner{cfg: cfg, heard: make(chan Event, maxWaiting)} }

// Hear queues the job that an event's payload announces. It never blocks, and drops the job if the
// queue is full.
func (r *Runner) Hear(payload []byte) {
	var e Event
	if err := json.Unmarshal(payload, &e); err != nil || e.Prefix == "" || e.Session == "" || strings.Contains(e.Session, "/") {
		r.cfg.Logger.Warn("dropped a job: the event has no valid prefix and session", "error", err)
		return
	}
	select {
	case r.heard <- e:
	default:
		r.cfg.Logger.Warn("dropped a job: the queue is full", "limit", maxWaiting)
	}
}

// Run executes announced jobs until ctx is canceled, and then terminates the jobs that are still
// running.
func (r *Runner) Run(ctx context.Context, store Store) {
	r.store = store
	var group sync.WaitGroup
	defer group.Wait()
	slots := make(chan struct{}, maxRunning)
	for {
		select {
		case <-ctx.Done():
			return
		case e := <-r.heard:
			select {
			case slots <- struct{}{}:
				group.Go(func() {
					defer func() { <-slots }()
					r.take(ctx, e, (*execution).run)
				})
			default:
				r.take(ctx, e, (*execution).refuse)
			}
		}
	}
}
