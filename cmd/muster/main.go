// Command muster is the Muster agent and its command-line client. It can also be invoked as
// consul, through a link or a copy.
package main

import (
	"os"

	"github.com/muster-sd/muster/cmd/muster/internal/commands"
)

func main() {
	os.Exit(commands.Root().Run(os.Args[0], os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}
