package setupcmd

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func tlsRotateCommand() *cli.Command {
	return &cli.Command{
		Name:      "rotate-ca",
		Summary:   "Replace the CA of a cluster, in three phases",
		Arguments: "DIR",
		MinArgs:   1, MaxArgs: 1,
		Details: `DIR is the output of "muster tls bootstrap". Run the phases in this order, and install
the files on all hosts after each one, for example with "muster setup push DIR":

    trust    creates a self-signed CA, and trusts it beside the old one
    issue    reissues all certificates from the new CA
    finish   stops trusting the old CA

If you gave "muster tls bootstrap" the servers' addresses, this command expects you to
install the files with "muster setup push". It then refuses to run a phase until the files
of the previous phase have been pushed to every host. If a phase or the push after it is
interrupted, repeat both.`,
		Examples: []cli.Example{{Description: "Begin a rotation", Line: "muster tls rotate-ca -phase=trust cluster && muster setup push cluster"}},
		New:      func() cli.Runner { return &tlsRotateRunner{} },
	}
}

type tlsRotateRunner struct {
	tlsRenewRunner
	phase string
	force bool
}

func (r *tlsRotateRunner) Define(flags *flag.FlagSet) {
	r.tlsRenewRunner.Define(flags)
	flags.StringVar(&r.phase, "phase", "", "The `name` of the phase: trust, issue or finish.")
	flags.BoolVar(&r.force, "force", false, "Proceed even if the previous phase was not installed with \"muster setup push\". Use this flag if you installed its files by other means.")
}

func (r *tlsRotateRunner) Run(streams cli.Streams, args []string) error {
	dir, phases := args[0], []string{"trust", "issue", "finish"}
	wanted := slices.Index(phases, r.phase)
	if wanted < 0 {
		return fmt.Errorf("-phase must be trust, issue or finish, not %q", r.phase)
	}
	state, err := readRotation(dir, r.domainOf(dir))
	if err != nil {
		return err
	}
	switch next := slices.Index(phases[:2], state.Done) + 1; {
	case r.phase == "finish" && state.Done == "finish":
		fmt.Fprintf(streams.Out, "The phase finish is already complete in %s. Install the files on any hosts that lack them.\n", dir)
		return nil
	case wanted > next:
		return fmt.Errorf("the next phase in %s is %s, not %s", dir, phases[next], r.phase)
	case wanted < next:
		fmt.Fprintf(streams.Out, "The phase %s is already complete in %s. The next one is %s.\n", r.phase, dir, phases[next])
		return nil
	case wanted > 0 && state.Begun != r.phase:
		// Check the push only when a phase first starts. An interrupted phase has already passed
		// the check, and would now fail it because of the files that the phase itself changed.
		if err := checkPushed(dir, state.Done); err != nil && !r.force {
			return err
		}
		state.Begun = r.phase
		if err := state.save(state.Done); err != nil {
			return err
		}
	}
	switch r.phase {
	case "trust":
		err = state.trust()
	case "issue":
		err = state.issue(streams, r.days)
	default:
		err = state.finish()
	}
	if err == nil {
		fmt.Fprintf(streams.Out, "The phase %s is complete in %s. Now install the files on all hosts.\n", r.phase, dir)
	}
	return err
}

// checkPushed returns an error if a host may lack the files of the previous phase. It relies on the
// digests that "setup push" has recorded. Asking the running agents instead would miss stopped
// agents.
func checkPushed(dir, previous string) error {
	d, err := openDeployment(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // a directory without server addresses is never pushed
	}
	if err != nil {
		return err
	}
	names, err := d.outdated()
	if len(names) == 0 {
		return err
	}
	return cli.WithAdvice(fmt.Errorf("continuing would lock out the agents that have not received the phase %s: %s", previous, strings.Join(names, ", ")),
		"Run \"muster setup push\", or retire them. If you installed the files by other means, pass -force.\n")
}
