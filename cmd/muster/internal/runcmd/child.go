package runcmd

import (
	"context"
	"io"
	"os"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/health/check"
)

// child is the program that lock or watch runs. Its run method returns the exit code, which is
// negative after a signal, or an error if the program did not start. When the context ends, run
// sends SIGTERM to the program and its descendants, and SIGKILL after killGrace.
type child struct {
	args     []string
	env      []string // added to the environment of this process
	in       io.Reader
	out, err io.Writer
}

// newChild returns a child that writes directly to the command's streams, so that it can detect
// a terminal.
func newChild(streams cli.Streams, args []string, env ...string) *child {
	return &child{args: args, env: env, out: cli.Underlying(streams.Out).(io.Writer), err: streams.Err}
}

// runInGroup runs the program in a new process group. This is the portable way to reach its
// descendants, but it denies the program access to the terminal.
func (c *child) runInGroup(ctx context.Context) (code int, err error) {
	in := c.in
	if cli.IsTerminal(in) {
		r, w, err := os.Pipe()
		if err != nil {
			return 0, err
		}
		defer r.Close()
		go func() {
			_, _ = io.Copy(w, c.in)
			w.Close()
		}()
		in = r
	}
	program := check.Command{Args: c.args, Env: c.env, Grace: killGrace}
	return program.Run(ctx, in, c.out, c.err)
}
