package aclcmd

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func bootstrapCommand() *cli.Command {
	return &cli.Command{
		Name:      "bootstrap",
		Summary:   "Create the initial ACL management token",
		Arguments: "[FILE]",
		MaxArgs:   1,
		Details: `Succeeds only once per cluster. The token has all permissions. Store its secret safely:
recovering it requires another management token. To choose the secret, provide a UUID in
FILE, or use - for standard input.`,
		Examples: []cli.Example{
			{Description: "Generate a secret", Line: "muster acl bootstrap"},
			{Description: "Use an existing secret", Line: "muster acl bootstrap /run/secrets/muster"},
		},
		New: func() cli.Runner { return &bootstrapRunner{} },
	}
}

const secondaryAdvice = `This is a secondary datacenter. Bootstrap ACLs in the primary datacenter
(primary_datacenter); its global tokens also work here.
`

type bootstrapRunner struct{ aclFlags }

func (r *bootstrapRunner) Run(streams cli.Streams, args []string) error {
	secret, err := bootstrapSecret(args, streams.In)
	if err != nil {
		return err
	}
	client, err := r.Client()
	if err != nil {
		return err
	}
	token, _, err := client.ACL().BootstrapWithToken(secret)
	if err != nil {
		err = fmt.Errorf("cannot bootstrap the ACL system: %w", err)
		// This text with status 500 comes from a secondary datacenter. An agent that has ACLs
		// disabled returns the same text, but with status 401.
		if e, ok := errors.AsType[api.StatusError](err); ok && e.Code == http.StatusInternalServerError && strings.Contains(e.Body, "ACL support disabled") {
			return cli.WithAdvice(err, secondaryAdvice)
		}
		return err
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
		err = errors.New("standard input contains no secret")
	}
	return secret, err
}

// readSecret reads a secret from a literal argument, @FILE or standard input.
func readSecret(argument string, stdin io.Reader) (string, error) {
	if path, ok := strings.CutPrefix(argument, "@"); ok {
		return cli.ReadToken(path)
	}
	content, err := cli.ReadText(argument, stdin)
	return strings.TrimSpace(string(content)), err
}
