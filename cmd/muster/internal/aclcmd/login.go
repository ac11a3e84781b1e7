package aclcmd

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/files"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func loginCommand() *cli.Command {
	return &cli.Command{
		Name:    "login",
		Summary: "Get a token for a proof of somebody else, such as a JWT",
		Details: `The secret of the token is written to a file that only its owner can read, and that
-token-file or MUSTER_HTTP_TOKEN_FILE can name.`,
		Examples: []cli.Example{
			{Description: "With a JWT", Line: "muster login -method=ci -bearer-token-file=job.jwt -token-sink-file=muster.token"},
			{Description: "Use it, and give it back", Line: "muster kv get -token-file=muster.token app/limit\n    muster logout -token-file=muster.token"},
		},
		UnsupportedFlags: map[string]string{
			"aws-":  "there is no login by AWS: " + otherLogins,
			"oidc-": "there is no login by a browser: " + otherLogins,
		},
		New: func() cli.Runner { return &loginRunner{} },
	}
}

// otherLogins says which there are.
const otherLogins = "auth methods are of the type jwt or kubernetes, and take the proof of -bearer-token-file"

type loginRunner struct {
	connection         cli.Connection
	method, kind       string
	bearerFile, toFile string
	meta               cli.MapFlag
}

func (r *loginRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	r.connection.DefineServer(flags)
	flags.StringVar(&r.method, "method", "", "The `name` of the auth method.")
	flags.StringVar(&r.kind, "type", "", "The `type` of the method, jwt or kubernetes. The method itself says it, too.")
	flags.StringVar(&r.bearerFile, "bearer-token-file", "", "The `file` that holds the proof.")
	flags.StringVar(&r.toFile, "token-sink-file", "", "The `file` to write the secret of the new token to.")
	flags.Var(&r.meta, "meta", "What to note with the token, as `key=value`; may be repeated.")
}

func (r *loginRunner) Run(cli.Streams, []string) error {
	switch {
	case !slices.Contains([]string{"", "jwt", "kubernetes"}, r.kind):
		return fmt.Errorf("there is no login of the type %q: %s", r.kind, otherLogins)
	case r.method == "" || r.bearerFile == "" || r.toFile == "":
		return errors.New("-method, -bearer-token-file and -token-sink-file must be given")
	}
	proof, err := cli.ReadToken(r.bearerFile)
	if err != nil {
		return err
	}
	if proof == "" {
		return fmt.Errorf("the file %s is empty", r.bearerFile)
	}
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	token, _, err := client.ACL().Login(&api.ACLLoginParams{AuthMethod: r.method, BearerToken: proof, Meta: r.meta}, nil)
	if err != nil {
		return fmt.Errorf("cannot log in by %q: %w", r.method, err)
	}
	if err := writeSecret(r.toFile, token.SecretID); err != nil {
		// Nobody will have the secret, so the token shall not stay.
		_, logout := client.ACL().Logout(&api.WriteOptions{Token: token.SecretID})
		return errors.Join(fmt.Errorf("cannot write the secret to %s: %w", r.toFile, cli.Cause(err)), logout)
	}
	return nil
}

// writeSecret writes a secret to a file that only its owner can read, or into a pipe.
func writeSecret(path, secret string) error {
	place, err := files.Find(path)
	if err != nil {
		return err
	}
	if !place.Stream {
		return files.Replace(path, cli.TempPattern, []byte(secret), 0o600)
	}
	stream, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = stream.WriteString(secret)
	return errors.Join(err, stream.Close())
}

func logoutCommand() *cli.Command {
	return &cli.Command{
		Name:     "logout",
		Summary:  "Give back the token of a login",
		Details:  "The token of the request is deleted, if a login made it.",
		Examples: []cli.Example{{Description: "The one in a file", Line: "muster logout -token-file=muster.token"}},
		New:      func() cli.Runner { return &logoutRunner{} },
	}
}

type logoutRunner struct{ connection cli.Connection }

func (r *logoutRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	r.connection.DefineServer(flags)
}

func (r *logoutRunner) Run(cli.Streams, []string) error {
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	if _, err := client.ACL().Logout(nil); err != nil {
		return fmt.Errorf("cannot log out: %w", err)
	}
	return nil
}
