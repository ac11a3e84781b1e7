package check

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/backoff"
)

// dockerChecker runs a command in a container through the Docker API.
type dockerChecker struct {
	engine    dockerEngine
	container string
	args      []string
	timeout   time.Duration
	limit     int
	// unfinished is the Docker API path of the last command, if that command may still be running.
	// started is when that command was started.
	unfinished string
	started    time.Time
}

func newDockerChecker(d *Definition, limit int) (*dockerChecker, error) {
	engine, err := newDockerEngine(os.Getenv)
	if err != nil {
		return nil, err
	}
	return &dockerChecker{
		engine:    engine,
		container: d.DockerContainerID,
		args:      d.ScriptArgs,
		timeout:   d.timeout(),
		limit:     limit,
	}, nil
}

func (c *dockerChecker) check(ctx context.Context) result {
	defer c.engine.client.CloseIdleConnections()
	output := &Tail{Limit: c.limit}
	code, err := c.run(ctx, output)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return timeoutResult(c.timeout, output)
	case errors.Is(err, errStillRuns):
		text := fmt.Sprintf("The command started at %s is still running in the container; it is not started again until it exits",
			c.started.Format(time.DateTime))
		return result{status: health.Critical, output: truncate(text, c.limit), cause: timedOut, skipThresholds: true}
	case err != nil:
		return errorResult(err, c.limit)
	}
	return exitResult(code, output)
}

// errStillRuns means that the command of an earlier run has not ended.
var errStillRuns = errors.New("the command is still running")

// run executes the command and waits for its exit code. It starts no new command while the previous
// one is still running. Docker has no API to stop a command, so a check that hangs would otherwise
// fill the container with processes.
func (c *dockerChecker) run(ctx context.Context, output *Tail) (code int, err error) {
	if err := c.engine.negotiate(ctx); err != nil {
		return 0, err
	}
	if err := c.checkUnfinished(ctx); err != nil {
		return 0, err
	}
	var created struct{ ID string }
	body := map[string]any{"AttachStdout": true, "AttachStderr": true, "Cmd": c.args}
	if err := c.engine.call(ctx, "/containers/"+url.PathEscape(c.container)+"/exec", body, &created); err != nil {
		return 0, err
	}
	if created.ID == "" {
		return 0, errors.New("Docker API: the command has no ID")
	}
	c.unfinished, c.started = "/exec/"+url.PathEscape(created.ID), time.Now()
	if err := c.start(ctx, c.unfinished, output); err != nil {
		return 0, err
	}
	for {
		state, err := c.inspect(ctx, c.unfinished)
		if err != nil {
			return 0, err
		}
		if !state.Running && state.ExitCode != nil {
			c.unfinished = ""
			return *state.ExitCode, nil
		}
		if backoff.Sleep(ctx, DockerPoll); ctx.Err() != nil {
			return 0, ctx.Err()
		}
	}
}

// checkUnfinished returns an error if the command of an earlier run still runs, or
// if the engine cannot tell. A command that the engine no longer knows has ended.
func (c *dockerChecker) checkUnfinished(ctx context.Context) error {
	if c.unfinished == "" {
		return nil
	}
	state, err := c.inspect(ctx, c.unfinished)
	refused, isRefused := errors.AsType[*dockerError](err)
	switch {
	case isRefused && refused.status < http.StatusInternalServerError:
	case err != nil:
		return err
	case state.Running:
		return errStillRuns
	}
	c.unfinished = ""
	return nil
}

// execState is the state of a command in the Docker API.
type execState struct {
	Running  bool
	ExitCode *int
}

func (c *dockerChecker) inspect(ctx context.Context, command string) (state execState, err error) {
	err = c.engine.call(ctx, command+"/json", nil, &state)
	return state, err
}

// start starts a command and reads its output to the end.
func (c *dockerChecker) start(ctx context.Context, command string, output *Tail) error {
	response, err := c.engine.send(ctx, command+"/start", map[string]any{"Detach": false, "Tty": false})
	if err != nil {
		return err
	}
	defer response.Body.Close()
	err = demultiplex(output, io.LimitReader(response.Body, MaxCommandRead))
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}
