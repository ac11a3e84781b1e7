package runcmd

import (
	"context"
	"io"
	"os"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/sys/subprocess"
)

// child is the program that "muster lock", "muster template" or "muster watch" runs.
//
// Its run method returns the program's exit code, which is negative if a signal killed the program,
// or an error if the program did not start. When the context is canceled, run sends SIGTERM to the
// program and its descendants, and SIGKILL after killGrace. On Windows, it kills them at once.
type child struct {
	args     []string
	env      []string // added to the environment of this process
	in       io.Reader
	out, err io.Writer
}

// newChild returns a child that writes directly to the standard streams of this process, bypassing
// the wrappers of package cli, so that the program can detect a terminal.
func newChild(streams cli.Streams, args []string, env ...string) *child {
	return &child{args: args, env: env, out: cli.Underlying(streams.Out).(io.Writer), err: streams.Err}
}

// runInGroup runs the program in a new process group. That is the portable way to send signals to
// all of the program's descendants, but the program then cannot access the terminal.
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
	program := subprocess.Command{Args: c.args, Env: c.env, Grace: killGrace}
	return program.Run(ctx, in, c.out, c.err)
}
