package remoteexec

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/sys/subprocess"
	"github.com/muster-sd/muster/kv"
)

// execution holds this agent's state for one job, while it runs the job and reports the results
// through the KV store.
type execution struct {
	*Runner
	job       Job
	event     Event
	index     uint64 // index at which the job was read
	output    output
	pieces    int // number of output chunks written so far
	lastWrite time.Time
	logger    *slog.Logger
}

// take reads the job that e announces, claims it for this node by writing the ack key, and then
// calls do.
func (r *Runner) take(ctx context.Context, e Event, do func(*execution, context.Context)) {
	a := &execution{Runner: r, event: e, logger: r.cfg.Logger.With("prefix", e.Prefix, "session", e.Session)}
	entry, meta, err := a.readJob(ctx, 0)
	switch {
	case err != nil:
		a.logger.Warn("cannot read a job", "error", err)
		return
	case entry == nil:
		a.logger.Info("skipping a canceled job")
		return
	}
	a.index, a.lastWrite = meta.Index, time.Now()
	fault := json.Unmarshal(entry.Value, &a.job)
	// Claim the job only if the ack key does not exist. A restarted agent may receive the event
	// again, and must not run the job twice.
	ack := a.key("ack", nil)
	if err := a.write(ctx, &kv.TxnOp{Verb: kv.VerbCheckNotExists, Key: ack.Key}, ack); err != nil {
		a.logger.Warn("cannot claim a job", "error", err)
		return
	}
	if fault != nil {
		a.end(ctx, exitCannotRun, fmt.Sprintf("cannot decode the job: %v", fault))
		return
	}
	do(a, ctx)
}

// readJob reads the job's KV entry, and returns nil if the job has ended. If index is not zero, the
// read is a blocking query.
func (a *execution) readJob(ctx context.Context, index uint64) (*kv.Entry, mvcc.Meta, error) {
	o := mvcc.ReadOptions{Token: a.cfg.Tokens.Agent(), Index: index, Wait: cancelWait}
	value, meta, err := a.store.Read(ctx, o, &kv.Get{Key: a.event.Root() + "job"})
	if err != nil {
		return nil, meta, err
	}
	entry, _ := value.(*kv.Entry)
	if entry != nil && entry.Session != a.event.Session {
		entry = nil // the requester's session no longer holds the key
	}
	return entry, meta, nil
}

// key returns the operation that writes one of this node's response keys. The job's session locks
// the key, so the key is deleted when that session ends.
func (a *execution) key(name string, value []byte) *kv.TxnOp {
	return &kv.TxnOp{Verb: kv.VerbLock, Key: a.event.Root() + a.cfg.Node + "/" + name, Value: value, Session: a.event.Session}
}

// piece returns the operation that writes text as the next output chunk.
func (a *execution) piece(text []byte) *kv.TxnOp {
	return a.key(fmt.Sprintf("out/%05d", a.pieces), text)
}

// write executes ops in one transaction. It returns errGone if the transaction is rolled back.
func (a *execution) write(ctx context.Context, ops ...*kv.TxnOp) error {
	t := &health.Transaction{}
	for _, op := range ops {
		t.Ops = append(t.Ops, health.TxnOp{KV: op})
	}
	o := mvcc.WriteOptions{Token: a.cfg.Tokens.Agent(), Origin: mvcc.Origin{Node: a.cfg.Node, Endpoint: "exec"}}
	result, err := a.store.Apply(ctx, o, t)
	if err == nil && result.Refused() {
		return errGone
	}
	return err
}

// refuse ends the job with an error, because this agent already runs too many jobs.
func (a *execution) refuse(ctx context.Context) {
	a.end(ctx, exitCannotRun, fmt.Sprintf("this node has reached the limit of %d concurrent jobs", maxRunning))
}

var (
	errGone        = errors.New("this node already claimed the job, or its session has ended")
	errCanceled    = errors.New("the job was canceled")
	errUnconfirmed = fmt.Errorf("no server has confirmed for %v that the job is still active", unconfirmedLimit)
)

// run executes the job's command, and reports its output and exit code.
func (a *execution) run(ctx context.Context) {
	program, clean, err := a.job.program()
	if err != nil {
		a.end(ctx, exitCannotRun, err.Error())
		return
	}
	defer clean()
	running, end := context.WithCancelCause(ctx)
	defer end(nil)
	go func() { end(a.awaitEnd(running)) }()
	told := make(chan struct{})
	done := make(chan struct{})
	go func() {
		defer close(told)
		a.streamOutput(running, done)
	}()
	a.logger.Info("running a job")
	command := subprocess.Command{Args: program, Grace: grace}
	code, err := command.Run(running, nil, &a.output, &a.output)
	close(done)
	<-told
	over := context.Cause(running)
	switch {
	case ctx.Err() != nil:
		a.logger.Info("terminated a job because the agent is shutting down")
		a.end(ctx, exitStopped, "the command was terminated because the agent is shutting down")
	case over != nil:
		a.logger.Info("terminated a job", "reason", over)
	case err != nil:
		a.end(ctx, exitCannotRun, "cannot run the command: "+err.Error())
	default:
		a.logger.Info("job finished", "exit_code", code)
		a.end(ctx, code, "")
	}
}

// awaitEnd blocks until the job must be terminated, and returns the reason. It returns nil if ctx
// is canceled first.
func (a *execution) awaitEnd(ctx context.Context) error {
	index, heard := a.index, time.Now()
	for {
		entry, meta, err := a.readJob(ctx, index)
		switch {
		case ctx.Err() != nil:
			return nil
		case err == nil && entry == nil:
			return errCanceled
		case err == nil:
			index, heard = meta.Index, time.Now()
		case time.Since(heard) > unconfirmedLimit:
			return errUnconfirmed
		default:
			index = 0 // the index may be meaningless on another server
			backoff.Sleep(ctx, retryDelay)
		}
	}
}

// streamOutput periodically writes the job's output to the KV store, or an empty chunk as a
// heartbeat. It returns when done is closed or ctx is canceled.
func (a *execution) streamOutput(ctx context.Context, done <-chan struct{}) {
	tick := time.NewTicker(outputPause)
	defer tick.Stop()
	sign := min(max(a.job.Wait/2, minHeartbeat), maxHeartbeat)
	for {
		select {
		case <-done:
			return
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		text := a.output.next()
		if len(text) == 0 && time.Since(a.lastWrite) < sign {
			continue
		}
		for a.writeChunk(ctx, text) == nil {
			if text = a.output.next(); len(text) == 0 {
				break
			}
		}
	}
}

// writeChunk writes text as the next output chunk, in one transaction with the operations in more.
// If the write fails, text stays in the output buffer for the next attempt.
func (a *execution) writeChunk(ctx context.Context, text []byte, more ...*kv.TxnOp) error {
	if err := a.write(ctx, append(more, a.piece(text))...); err != nil {
		return err
	}
	a.pieces++
	a.lastWrite = time.Now()
	a.output.drop(len(text))
	return nil
}

// end writes the remaining output and the exit code. If line is not empty, it is appended to the
// output. Failed writes are retried for up to reportTimeout, or for the shorter stopLimit if the
// agent is shutting down.
func (a *execution) end(ctx context.Context, code int, line string) {
	a.output.finish(line)
	limit := reportTimeout
	if ctx.Err() != nil {
		limit = stopLimit
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), limit)
	defer cancel()
	exit := a.key("exit", strconv.AppendInt(nil, int64(code), 10))
	for {
		text := a.output.next()
		last := len(text) < maxPiece
		var err error
		if last {
			err = a.writeChunk(ctx, text, exit)
		} else {
			err = a.writeChunk(ctx, text)
		}
		switch {
		case err == nil && last, errors.Is(err, errGone):
			return
		case err != nil && ctx.Err() != nil:
			a.logger.Warn("cannot report the result of a job", "exit_code", code, "error", err)
			return
		case err != nil:
			backoff.Sleep(ctx, retryDelay)
		}
	}
}
