package cli

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"strings"
	"time"
)

// Exit codes common to all commands. A command can return an [ExitStatus] to exit with another
// code.
const (
	ExitOK             = 0
	ExitFailed         = 1
	exitUnknownCommand = 127
)

// Run executes a command line and returns the exit code. program is the path by which the binary
// was invoked.
func (c *Command) Run(program string, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	out := &output{Writer: stdout}
	code := c.runRoot(Streams{In: stdin, Out: &escaper{to: out}, Err: stderr, AsConsul: calledConsul(program), program: program}, args)
	return out.check(code, stderr)
}

// runRoot handles global flags and completion requests, and dispatches everything else.
func (c *Command) runRoot(streams Streams, args []string) int {
	if c.completeFromEnv(streams, args) {
		return ExitOK
	}
	if len(args) > 0 {
		switch args[0] {
		case "-autocomplete-install", "--autocomplete-install":
			return report(streams.Err, setUpCompletion(streams, true))
		case "-autocomplete-uninstall", "--autocomplete-uninstall":
			return report(streams.Err, setUpCompletion(streams, false))
		case completeArg:
			return report(streams.Err, c.printCompletions(streams.Out, args[1:]))
		case "-v", "-version", "--version":
			args = append([]string{"version"}, args[1:]...)
		case "help":
			args = c.helpArgs(args[1:])
		}
	}
	return c.dispatch(streams, args)
}

// ExitStatus is an error that sets the exit code of the process, and prints no message.
type ExitStatus int

// Error satisfies the error interface; it is never printed.
func (s ExitStatus) Error() string { return fmt.Sprintf("exit status %d", int(s)) }

// dispatch finds the command that args name and runs it.
func (c *Command) dispatch(streams Streams, args []string) int {
	if c.New != nil {
		code, failed := c.parseAndRun(streams, args)
		if failed {
			return cmp.Or(c.FailureCode, code)
		}
		return code
	}
	if len(args) > 0 && isHelp(args[0]) {
		c.printGroup(streams.Out)
		return ExitOK
	}
	if len(args) == 0 {
		c.printGroup(streams.Err)
	} else if child := c.child(args[0]); child != nil {
		return child.dispatch(streams, args[1:])
	} else {
		fmt.Fprintf(streams.Err, "Error: %s\n\n%s -h lists all commands.\n", c.unknown(args[0]), c.Path)
	}
	// This exit code lets scripts distinguish an unknown command from a failed command. As in
	// Consul, it is not used for an unknown subcommand of a group.
	if c.isRoot() {
		return exitUnknownCommand
	}
	return ExitFailed
}

// parseAndRun parses the flags, runs the command, and returns the exit code. failed is true if an
// error was printed, and false if the command succeeded or chose its exit code with an
// [ExitStatus].
func (c *Command) parseAndRun(streams Streams, args []string) (code int, failed bool) {
	flags := flag.NewFlagSet(c.Path, flag.ContinueOnError)
	flags.SetOutput(io.Discard) // errors are printed below
	runner := c.New()
	runner.Define(flags)
	flagWords, args := c.split(flags, args)
	switch err := flags.Parse(flagWords); {
	case errors.Is(err, flag.ErrHelp):
		c.printHelp(streams.Out, flags)
		return ExitOK, false
	case err != nil:
		if f, want := invalidFlag(flags, err); f != nil {
			fmt.Fprintf(streams.Err, "Error: %v%s\n\n%s", err, want, flagHelp(f))
			return ExitFailed, true
		}
		for begin, why := range c.UnsupportedFlags {
			if name, ok := strings.CutPrefix(err.Error(), "flag provided but not defined: "); ok && strings.HasPrefix(name, "-"+begin) {
				fmt.Fprintf(streams.Err, "Error: the flag %s is not supported because %s\n", name, why)
				return ExitFailed, true
			}
		}
		fmt.Fprintf(streams.Err, "Error: %v\n\n", err)
		c.printFlags(streams.Err, flags, err)
		return ExitFailed, true
	}
	flags.SetOutput(streams.Err) // a Connection prints its warnings to this output
	err := c.checkArguments(args)
	if err == nil {
		if flags.Lookup("http-addr") != nil {
			defer streams.reportInterrupt()()
		}
		err = runner.Run(streams, args)
	}
	_, choseCode := errors.AsType[ExitStatus](err)
	return report(streams.Err, err), err != nil && !choseCode
}

// invalidFlag returns the flag whose value caused parseErr, or nil. want is a suffix for the error
// message that names the expected type, which package flag does not mention.
func invalidFlag(flags *flag.FlagSet, parseErr error) (found *flag.Flag, want string) {
	flags.VisitAll(func(f *flag.Flag) {
		before, _, ok := strings.Cut(parseErr.Error(), "-"+f.Name+": ")
		if !ok || !strings.HasPrefix(before, "invalid ") {
			return
		}
		found = f
		if getter, ok := f.Value.(flag.Getter); ok {
			switch getter.Get().(type) {
			case bool:
				want = ": must be true or false"
			case time.Duration:
				want = `: must be a duration such as "90s" or "1h30m"`
			case int, int64:
				want = ": must be an integer"
			case uint, uint64:
				want = ": must be a non-negative integer"
			}
		}
	})
	return found, want
}

// report prints err, followed by any advice for it, and returns the exit code for err. It prints
// nothing if err is nil or an [ExitStatus].
func report(stderr io.Writer, err error) int {
	if err == nil {
		return ExitOK
	}
	if status, ok := errors.AsType[ExitStatus](err); ok {
		return int(status)
	}
	fmt.Fprintf(&escaper{to: stderr}, "Error: %v\n", err)
	more, advised := errors.AsType[adviceError](err)
	if _, all := errors.AsType[*allUnreachable](err); all && !advised {
		more.advice, advised = allUnreachableAdvice, true
	}
	switch {
	case advised:
		fmt.Fprint(stderr, more.advice)
	case IsUnreachable(err):
		fmt.Fprint(stderr, NoAgentAdvice())
	case IsTimeout(err):
		fmt.Fprint(stderr, TimeoutAdvice)
	case isClosed(err):
		fmt.Fprint(stderr, closedAdvice)
	default:
		fmt.Fprint(stderr, adviceFor(err.Error()))
	}
	if others := new(Connection).fallbacks(); len(others) > 0 && more.advice == "" && (IsUnreachable(err) || IsTimeout(err)) {
		fmt.Fprintf(stderr, "To use another server, pass -http-addr with one of: %s\n", Printable(strings.Join(others, ", ")))
	}
	return ExitFailed
}

// isHelp reports whether an argument asks for help.
func isHelp(arg string) bool {
	return arg == "-h" || arg == "-help" || arg == "--help"
}
