package aclcmd

import (
	"flag"
	"fmt"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func setAgentTokenCommand() *cli.Command {
	return &cli.Command{
		Name:      "set-agent-token",
		Summary:   "Give the agent a token for its own work",
		Arguments: "TYPE TOKEN",
		MinArgs:   2,
		MaxArgs:   2,
		Details: `TOKEN is the secret, @FILE for what is in a file, or - for standard input: with
these, no other user of the machine can see it. It is in effect at once, and kept
over a restart if acl.enable_token_persistence is set. TYPE is one of

    agent        what the agent does by itself, such as registering its node
    default      requests without a token, and services without one of their own
    dns          answers by DNS; without it, the default token
    config_file_service_registration
                 services from configuration files; without it, the default token
    recovery     a token that is accepted by this agent even without a server
    replication  kept for another datacenter`,
		Examples: []cli.Example{
			{Description: "From a file", Line: "muster acl set-agent-token agent @agent.token"},
			{Description: "From another command", Line: "muster acl token create -node-identity=web-1:dc1 -format=json | jq -r .SecretID |\n        muster acl set-agent-token agent -"},
		},
		New: func() cli.Runner { return &setAgentTokenRunner{} },
	}
}

type setAgentTokenRunner struct{ connection cli.Connection }

func (r *setAgentTokenRunner) Define(flags *flag.FlagSet) { r.connection.Define(flags) }

// setAgentToken are the ways to set each type of token.
var setAgentToken = map[string]func(*api.Agent, string, *api.WriteOptions) (*api.WriteMeta, error){
	"agent":                            (*api.Agent).UpdateAgentACLToken,
	"config_file_service_registration": (*api.Agent).UpdateConfigFileRegistrationToken,
	"default":                          (*api.Agent).UpdateDefaultACLToken,
	"dns":                              (*api.Agent).UpdateDNSToken,
	"master":                           (*api.Agent).UpdateAgentRecoveryACLToken,
	"recovery":                         (*api.Agent).UpdateAgentRecoveryACLToken,
	"replication":                      (*api.Agent).UpdateReplicationACLToken,
}

func (r *setAgentTokenRunner) Run(streams cli.Streams, args []string) error {
	kind := args[0]
	set, ok := setAgentToken[kind]
	if !ok {
		return fmt.Errorf("there is no type %q: it must be agent, config_file_service_registration, default, dns, recovery or replication", kind)
	}
	secret, err := readSecret(args[1], streams.In)
	if err != nil {
		return err
	}
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	if _, err := set(client.Agent(), secret, nil); err != nil {
		return fmt.Errorf("cannot set the token %q: %w", kind, err)
	}
	fmt.Fprintf(streams.Out, "ACL token %q set successfully\n", kind)
	return nil
}
