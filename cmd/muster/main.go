// Command muster is the Muster agent and its command-line client. It can also be invoked as
// consul, through a link or a copy.
package main

import (
	"os"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/commands"
)

func main() {
	program, args := cli.CommandLine(os.Args)
	os.Exit(commands.Root().Run(program, args, os.Stdin, os.Stdout, os.Stderr))
}
