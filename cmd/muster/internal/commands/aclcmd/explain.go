package aclcmd

import (
	"flag"
	"fmt"
	"net/url"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// exitUnexplained is the exit code for errors, because 1 means that access is denied.
const exitUnexplained = 2

func explainCommand() *cli.Command {
	return &cli.Command{
		Name:        "explain",
		Summary:     "Check a token's permission and show the deciding ACL rule",
		Arguments:   "RESOURCE [NAME] ACCESS",
		MinArgs:     2,
		MaxArgs:     3,
		FreeText:    2,
		FailureCode: exitUnexplained,
		Details: `RESOURCE is agent, etcd_key, event, key, node, query, service, session or znode, followed
by a NAME; or acl, keyring, mesh, operator or peering, without a NAME. ACCESS is read,
write or, for keys, list. Without -accessor, the command checks the token that you run it
with.

Exits with 0 if access is allowed, with 1 if it is denied, and with 2 on errors.`,
		Examples: []cli.Example{
			{Description: "Check access to a key", Line: "muster acl explain key app/limit write"},
			{Description: "Check another token", Line: "muster acl explain -accessor=2bd2 service web write"},
			{Description: "Check a resource without a name", Line: "muster acl explain operator read"},
		},
		New: func() cli.Runner { return &explainRunner{} },
	}
}

type explainRunner struct {
	connection cli.Connection
	format     cli.Format
	accessor   string
}

func (r *explainRunner) Define(flags *flag.FlagSet) {
	r.connection.DefineServer(flags)
	r.format.Define(flags)
	flags.StringVar(&r.accessor, "accessor", "", "The accessor `ID` of the token to check, or a unique prefix.")
}

// explanation is the response of /v1/acl/explain. It says whether a token has a permission, and
// which rule decides that.
type explanation struct {
	Allowed  bool
	Access   string
	Resource string
	Name     string `json:",omitempty"`
	Token    string
	Default  string
	By       *struct{ Policy, Role, Rule string }
}

func (r *explainRunner) Run(streams cli.Streams, args []string) error {
	response, err := r.fetch(args)
	if err != nil {
		return fmt.Errorf("cannot check the permission: %w", err)
	}
	if r.format == cli.FormatJSON {
		err = cli.PrintJSON(streams.Out, response)
	} else {
		response.print(&printer{w: streams.Out})
	}
	if err == nil && !response.Allowed {
		return cli.ExitStatus(cli.ExitFailed)
	}
	return err
}

// fetch queries an endpoint that the client library does not support.
func (r *explainRunner) fetch(args []string) (*explanation, error) {
	query := url.Values{"resource": {args[0]}, "access": {args[len(args)-1]}}
	if len(args) == 3 && args[1] != "" {
		query.Set("name", args[1])
	}
	if r.accessor != "" {
		client, err := r.connection.Client()
		if err != nil {
			return nil, err
		}
		token := tokenRef{accessor: r.accessor}
		accessor, err := token.find(client, r.connection.QueryOptions())
		if err != nil {
			return nil, err
		}
		query.Set("accessor", accessor)
	}
	response := new(explanation)
	return response, r.connection.GetJSON("/v1/acl/explain", query, response)
}

func (e *explanation) print(s *printer) {
	verdict := "denied"
	if e.Allowed {
		verdict = "allowed"
	}
	if e.Name != "" {
		verdict += fmt.Sprintf(": %s:%s on %q", e.Resource, e.Access, e.Name)
	} else {
		verdict += fmt.Sprintf(": %s:%s", e.Resource, e.Access)
	}
	fmt.Fprintln(s.w, cli.Printable(verdict))
	s.line(otherLabels, "Token", e.Token)
	if e.By == nil {
		s.line(otherLabels, "Rule", "none, so the default policy decides: "+e.Default)
		return
	}
	s.line(otherLabels, "Rule", e.By.Rule)
	s.line(otherLabels, "Policy", e.By.Policy)
	if e.By.Role != "" {
		s.line(otherLabels, "Role", e.By.Role)
	}
}
