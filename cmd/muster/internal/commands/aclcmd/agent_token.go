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
		Summary:   "Set one of the agent's ACL tokens",
		Arguments: "TYPE TOKEN",
		MinArgs:   2,
		MaxArgs:   2,
		FreeText:  2,
		Details: `TOKEN is the secret, @FILE to read a file, or - to read standard input. Using @FILE or -
keeps the secret out of the process list. The token takes effect immediately, and
survives a restart if acl.enable_token_persistence is set. TYPE is one of:

    agent        the agent's internal operations, such as registering its node
    default      requests and services that have no token
    dns          DNS queries; falls back to the default token
    config_file_service_registration
                 services in configuration files; falls back to the default token
    recovery     access to this agent, even if no server is reachable
    replication  ACL replication from the primary datacenter`,
		Examples: []cli.Example{
			{Description: "From a file", Line: "muster acl set-agent-token agent @agent.token"},
			{Description: "From another command", Line: "muster acl token create -node-identity=web-1:dc1 -format=json | jq -r .SecretID |\n        muster acl set-agent-token agent -"},
		},
		New: func() cli.Runner { return &setAgentTokenRunner{} },
	}
}

type setAgentTokenRunner struct{ connection cli.Connection }

func (r *setAgentTokenRunner) Define(flags *flag.FlagSet) { r.connection.Define(flags) }

// setAgentToken maps each token type to its API method.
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
		return fmt.Errorf("unknown token type %q: must be agent, config_file_service_registration, default, dns, recovery or replication", kind)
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
