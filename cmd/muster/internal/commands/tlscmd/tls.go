package tlscmd

import (
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/commands/setupcmd"
)

func tlsCommand() *cli.Command {
	return &cli.Command{
		Name:    "tls",
		Summary: "Create and renew TLS certificates",
		Examples: []cli.Example{
			{Description: "Generate all TLS files for a cluster", Line: "muster tls bootstrap -servers=a,b,c -clients=web-1,web-2 cluster"},
			{Description: "Create a CA and one certificate", Line: "muster tls ca create && muster tls cert create -server"},
		},
		Children: append(setupcmd.TLSCommands(),
			group("ca", "Manage the certificate authority (CA)", tlsCACommand()),
			group("cert", "Issue certificates signed by the CA", tlsCertificateCommand()),
		),
	}
}

// group returns a parent command whose only subcommand is child, and which shows child's examples.
func group(name, summary string, child *cli.Command) *cli.Command {
	return &cli.Command{Name: name, Summary: summary, Examples: child.Examples, Children: []*cli.Command{child}}
}
