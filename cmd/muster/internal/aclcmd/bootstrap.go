package aclcmd

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func bootstrapCommand() *cli.Command {
	return &cli.Command{
		Name:      "bootstrap",
		Summary:   "Make the first token of a cluster, which may do everything",
		Arguments: "[FILE]",
		MaxArgs:   1,
		Details: `It works once. Keep the secret that it prints where you keep such things: nobody
can read it later without another token that may do everything. FILE, or - for
standard input, holds a secret to use instead of a new one; it must be a UUID.`,
		Examples: []cli.Example{
			{Description: "A new secret", Line: "muster acl bootstrap"},
			{Description: "A secret of your own", Line: "muster acl bootstrap /run/secrets/muster"},
		},
		New: func() cli.Runner { return &bootstrapRunner{} },
	}
}

type bootstrapRunner struct{ aclFlags }

func (r *bootstrapRunner) Run(streams cli.Streams, args []string) error {
	secret, err := bootstrapSecret(args, streams.In)
	if err != nil {
		return err
	}
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	token, _, err := client.ACL().BootstrapWithToken(secret)
	if err != nil {
		return fmt.Errorf("cannot make the first token: %w", err)
	}
	return r.printToken(streams.Out, token)
}

func bootstrapSecret(args []string, stdin io.Reader) (string, error) {
	switch {
	case len(args) == 0:
		return "", nil
	case args[0] != "-":
		return cli.ReadToken(args[0])
	}
	secret, err := readSecret("-", stdin)
	if err == nil && secret == "" {
		err = errors.New("standard input holds no secret")
	}
	return secret, err
}

// readSecret resolves an argument that is a secret, or says where one is.
func readSecret(argument string, stdin io.Reader) (string, error) {
	if path, ok := strings.CutPrefix(argument, "@"); ok {
		return cli.ReadToken(path)
	}
	content, err := readText(argument, stdin)
	return strings.TrimSpace(string(content)), err
}
