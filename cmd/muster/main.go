// Command muster is the Muster agent and its command-line client. It can also be invoked as
// consul, through a link or a copy.
package main

import (
	"io"
	"os"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/commands"
	"github.com/muster-sd/muster/cmd/muster/internal/winservice"
)

func main() {
	program, args := cli.CommandLine(os.Args)
	run := func(out, errs io.Writer) int { return commands.Root().Run(program, args, os.Stdin, out, errs) }
	if len(args) > 0 && args[0] == "agent" {
		os.Exit(winservice.Run(run))
	}
	os.Exit(run(os.Stdout, os.Stderr))
}
