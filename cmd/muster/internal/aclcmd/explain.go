package aclcmd

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"net/url"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// exitUnexplained is the exit code of an explanation that was not to be had, since 1 says
// that an access is denied.
const exitUnexplained = 2

func explainCommand() *cli.Command {
	return &cli.Command{
		Name:        "explain",
		Summary:     "Tell whether a token allows something, and which rule says so",
		Arguments:   "RESOURCE [NAME] ACCESS",
		MinArgs:     2,
		MaxArgs:     3,
		FailureCode: exitUnexplained,
		Details: `RESOURCE is what rules begin with: agent, event, key, node, query, service or
session, each with a NAME, or acl, keyring, mesh, operator or peering, without one.
ACCESS is read, list (of keys) or write. The token is that of the request.

Exits with 0 if it is allowed, with 1 if it is denied, and with 2 if that cannot be
told.`,
		Examples: []cli.Example{
			{Description: "A key", Line: "muster acl explain key app/limit write"},
			{Description: "For another token", Line: "muster acl explain -accessor=2bd2 service web write"},
			{Description: "What has no name", Line: "muster acl explain operator read"},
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
	r.connection.Define(flags)
	r.connection.DefineServer(flags)
	r.format.Define(flags)
	flags.StringVar(&r.accessor, "accessor", "", "The `accessor` of another token, or the beginning of it.")
}

// explanation is the answer of the agent.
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
	answer, err := r.ask(args)
	if err != nil {
		return fmt.Errorf("cannot tell whether it is allowed: %w", err)
	}
	if r.format == cli.FormatJSON {
		err = cli.PrintJSON(streams.Out, answer)
	} else {
		answer.print(&sheet{w: streams.Out})
	}
	if err == nil && !answer.Allowed {
		return cli.ExitStatus(cli.ExitFailed)
	}
	return err
}

// ask asks the agent. The client library does not know the question.
func (r *explainRunner) ask(args []string) (*explanation, error) {
	question := url.Values{"resource": {args[0]}, "access": {args[len(args)-1]}}
	if len(args) == 3 && args[1] != "" {
		question.Set("name", args[1])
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
		question.Set("accessor", accessor)
	}
	body, err := r.connection.Open(context.Background(), "/v1/acl/explain", question)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	text, err := cli.ReadLimited(body, cli.MaxData)
	if err != nil {
		return nil, err
	}
	var answer explanation
	if err := json.Unmarshal(text, &answer); err != nil {
		return nil, fmt.Errorf("the answer cannot be read: %w", err)
	}
	return &answer, nil
}

func (e *explanation) print(s *sheet) {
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
