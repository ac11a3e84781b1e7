package aclcmd

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

func loginCommand() *cli.Command {
	return &cli.Command{
		Name:    "login",
		Summary: "Exchange a JWT or Kubernetes service account token for an ACL token",
		Details: `Writes the token's secret to a file that only its owner can read. Pass that file to
other commands with -token-file or MUSTER_HTTP_TOKEN_FILE.`,
		Examples: []cli.Example{
			{Description: "Log in with a JWT", Line: "muster login -method=ci -bearer-token-file=job.jwt -token-sink-file=muster.token"},
			{Description: "Use the token, then log out", Line: "muster kv get -token-file=muster.token app/limit\n    muster logout -token-file=muster.token"},
		},
		UnsupportedFlags: map[string]string{
			"aws-":  "Muster has no AWS IAM login: " + supportedLogins,
			"oidc-": "Muster has no browser-based OIDC login: " + supportedLogins,
		},
		New: func() cli.Runner { return &loginRunner{} },
	}
}

// supportedLogins is the advice in errors about login types that Muster does not support.
const supportedLogins = "use a jwt or kubernetes auth method with -bearer-token-file"

type loginRunner struct {
	connection         cli.Connection
	method, kind       string
	bearerFile, toFile string
	meta               cli.MapFlag
}

func (r *loginRunner) Define(flags *flag.FlagSet) {
	r.connection.DefineServer(flags)
	flags.StringVar(&r.method, "method", "", "The `name` of the auth method.")
	flags.StringVar(&r.kind, "type", "", "The `type` of the auth method: jwt or kubernetes. Optional.")
	flags.StringVar(&r.bearerFile, "bearer-token-file", "", "The `file` that contains the bearer token.")
	flags.StringVar(&r.toFile, "token-sink-file", "", "The `file` to write the secret of the new token to.")
	flags.Var(&r.meta, "meta", "Metadata for the token, as `key=value`. May be repeated.")
}

func (r *loginRunner) Run(cli.Streams, []string) error {
	switch {
	case !slices.Contains([]string{"", "jwt", "kubernetes"}, r.kind):
		return fmt.Errorf("unsupported login type %q: %s", r.kind, supportedLogins)
	case r.method == "" || r.bearerFile == "" || r.toFile == "":
		return errors.New("-method, -bearer-token-file and -token-sink-file are required")
	}
	bearerToken, err := cli.ReadToken(r.bearerFile)
	if err != nil {
		return err
	}
	if bearerToken == "" {
		return fmt.Errorf("the file %s is empty", r.bearerFile)
	}
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	token, _, err := client.ACL().Login(&api.ACLLoginParams{AuthMethod: r.method, BearerToken: bearerToken, Meta: r.meta}, nil)
	if err != nil {
		return fmt.Errorf("cannot log in with the auth method %q: %w", r.method, err)
	}
	if err := writeSecret(r.toFile, token.SecretID); err != nil {
		// Nobody can use the new token without its secret, so delete the token by logging out.
		_, logout := client.ACL().Logout(&api.WriteOptions{Token: token.SecretID})
		return errors.Join(fmt.Errorf("cannot write the secret to %s: %w", r.toFile, cli.Cause(err)), logout)
	}
	return nil
}

// writeSecret writes a secret to a file that only its owner can read, or into a pipe.
func writeSecret(path, secret string) error {
	place, err := atomicfile.Find(path)
	if err != nil {
		return err
	}
	if !place.Stream {
		return atomicfile.Replace(path, cli.TempPattern, []byte(secret), 0o600)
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
		Name:    "logout",
		Summary: "Delete an ACL token created by login",
		Details: `Deletes the token that you run the command with. That token must have been created by a
login, such as "muster login".`,
		Examples: []cli.Example{{Description: "Delete the token stored in a file", Line: "muster logout -token-file=muster.token"}},
		New:      func() cli.Runner { return cli.WithClient(&logoutRunner{}) },
	}
}

type logoutRunner struct{ cli.Connection }

func (r *logoutRunner) Define(flags *flag.FlagSet) {
	r.DefineServer(flags)
}

func (r *logoutRunner) Run(_ cli.Streams, client *api.Client, _ []string) error {
	if _, err := client.ACL().Logout(nil); err != nil {
		return fmt.Errorf("cannot log out: %w", err)
	}
	return nil
}
