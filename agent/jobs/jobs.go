// Package jobs is the agent's side of remote execution (`muster exec`).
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
package jobs

import (
	"context"
	"encoding/json"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

// EventName is the name of the events that tell of jobs. Nobody else gets to see them.
const EventName = "_rexec"

// Event is the payload of an event: where the job is.
type Event struct{ Prefix, Session string }

// Root is what the keys of the job begin with.
func (e Event) Root() string { return e.Prefix + "/" + e.Session + "/" }

// Job is what to run: one of a line for the shell, a program with its arguments, or a script.
type Job struct {
	Command string   `json:",omitempty"`
	Args    []string `json:",omitempty"`
	Script  []byte   `json:",omitempty"`
	// Wait is how long who asks waits for a sign of a node that has taken the job.
	Wait time.Duration
}

// Store has the keys of the cluster.
type Store interface {
	Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error)
	Apply(ctx context.Context, o mvcc.WriteOptions, cmd any) (health.Result, error)
}

// Config is what a [Runner] needs.
type Config struct {
	// Node is the name of this agent's node.
	Node string
	// Token returns the secret by which the agent reads jobs and answers.
	Token  func() string
	Logger *slog.Logger
}

// Runner runs the jobs of one agent.
type Runner struct {
	cfg   Config
	store Store
	heard chan Event
}

// New returns a runner, which begins with [Runner.Run].
func New(cfg Config) *Runner { return &Runner{cfg: cfg, heard: make(chan Event, maxWaiting)} }

// Hear takes the payload of an event that is meant for this agent. It never waits.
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

// Run runs jobs until ctx ends, and then ends those that still run.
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
					r.take(ctx, e, (*answer).run)
				})
			default:
				r.take(ctx, e, (*answer).refuse)
			}
		}
	}
}
