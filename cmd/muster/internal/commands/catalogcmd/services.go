package catalogcmd

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/health/check"
)

func servicesCommand() *cli.Command {
	return &cli.Command{
		Name:     "services",
		Summary:  "Register and deregister services with the local agent",
		Children: []*cli.Command{deregisterCommand(), registerCommand()},
		Examples: []cli.Example{
			{Description: "Register an instance", Line: "muster services register -name=web -id=web-1 -port=8080"},
			{Description: "Deregister it", Line: "muster services deregister -id=web-1"},
		},
	}
}

func registerCommand() *cli.Command {
	return &cli.Command{
		Name:      "register",
		Summary:   "Register service instances",
		Arguments: "[PATH...]",
		MaxArgs:   -1,
		Details: `Define services either in files or with flags. Files use the agent's configuration syntax
and can include health checks, inside a service block or beside it. A check outside a
service block belongs to the instance that its service_id key names. Without service_id,
it is a node check, which affects every instance on the node.

Each PATH is a file or a directory. Of a directory, the command reads the .hcl and .json
files in the order of their names, and skips subdirectories, as -config-dir does. If any
file is invalid, the command registers nothing. If the agent rejects a service, the
command fails, and its output lists the services that it has registered.

Registering an existing ID replaces that instance's whole definition, so a second
instance needs its own -id. If the address, port or tags of an existing instance change,
the command reports that on standard error. To change only a weight, use
"muster traffic set".

When you register an instance again, it keeps any existing checks that the new definition
does not list, because an application may have added them. The command reports those
checks. To remove them, use -replace-checks.

The -check flags define at most one check. Its check ID is service:ID, where ID is the
instance's ID. For a TTL check, the application reports that it is healthy with
PUT /v1/agent/check/pass/service:ID.`,
		Examples: []cli.Example{
			{Description: "From flags", Line: "muster services register -name=web -port=8080 -tag=v1 -tag=blue -meta=rack=r1"},
			{Description: "With a weight and a health check", Line: "muster services register -name=web -port=8080 -weight=3 -check-http=/health"},
			{Description: "From a file", Line: "muster services register web.json"},
			{Description: "From all files in a directory", Line: "muster services register services.d"},
		},
		New: func() cli.Runner { return &registerRunner{} },
	}
}

type registerRunner struct {
	connection    cli.Connection
	instance      instanceFlags
	replaceChecks bool
}

// instanceFlags holds the flags of "services register" that describe one service instance.
type instanceFlags struct {
	name, id, address, kind, socket string
	port                            int
	tags, namedPorts                cli.ListFlag
	meta                            cli.MapFlag
	taggedAddresses                 cli.MapFlag
	health                          healthFlags
}

func (r *registerRunner) Define(flags *flag.FlagSet) {
	r.connection.DefineServer(flags)
	i := &r.instance
	flags.StringVar(&i.name, "name", "", "The `name` of the service.")
	flags.StringVar(&i.id, "id", "", "The `ID` of the instance. Default: the service name.")
	flags.StringVar(&i.address, "address", "", "The IP `address` or host name, without a port. Default: the node's address.")
	flags.IntVar(&i.port, "port", 0, "The `port` of the instance.")
	flags.Var(&i.namedPorts, "named-port", "A named port, as `name=number`; may be repeated. The first is the default port.")
	flags.Var(&i.tags, "tag", "A `tag` of the instance; may be repeated.")
	flags.Var(&i.meta, "meta", "Metadata, as `key=value`; may be repeated.")
	flags.Var(&i.taggedAddresses, "tagged-address", "An additional address, as `name=host:port`. May be repeated.")
	flags.StringVar(&i.socket, "socket", "", "The `path` of a Unix socket, instead of address and port.")
	flags.StringVar(&i.kind, "kind", "", "The `kind` of a service mesh service. Empty for ordinary services.")
	i.health.define(flags)
	flags.BoolVar(&r.replaceChecks, "replace-checks", false, "Remove existing checks that are not part of this registration.")
}

func (r *registerRunner) Run(streams cli.Streams, files []string) error {
	all, err := r.definitions(files, streams.Err)
	if err != nil {
		return err
	}
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	limit := all.concurrency()
	if r.replaceChecks {
		limit = 1 // a later service may take the ID of a check that an earlier one gives up
	}
	// Register node checks before the services. Otherwise a new instance could get traffic although
	// a node check fails.
	if err := registerChecks(streams, client, all.checks, limit); err != nil {
		return err
	}
	err = cli.ForEach(streams, all.services, limit, func(streams cli.Streams, service *registration) error {
		return r.registerService(streams, client, service)
	})
	if err != nil {
		if len(all.checks) > 0 {
			fmt.Fprintln(streams.Err, `Warning: the checks above remain registered; remove them with "muster services deregister FILE"`)
		}
		return err
	}
	streams.Out = io.Discard // these checks were reported as part of their services
	return registerChecks(streams, client, all.ownToken, limit)
}

func (r *registerRunner) registerService(streams cli.Streams, client *api.Client, service *registration) error {
	previous := existingInstance(client.Agent(), service)
	if err := register(client, *service); err != nil {
		return fmt.Errorf("cannot register the service %q: %w", service.Name, err)
	}
	fmt.Fprintf(streams.Out, "Registered service: %s\n", service.Name)
	reportReplacement(streams.Err, previous, service)
	if err := r.otherChecks(streams, client.Agent(), service); err != nil {
		return fmt.Errorf("cannot replace the checks of the service %q: %w", service.Name, err)
	}
	return nil
}

func registerChecks(streams cli.Streams, client *api.Client, checks []check.Definition, limit int) error {
	return cli.ForEach(streams, checks, limit, func(streams cli.Streams, d *check.Definition) error {
		if err := registerCheck(client, *d); err != nil {
			return fmt.Errorf("cannot register the %s %q: %w", checkNoun(*d), d.ID, err)
		}
		fmt.Fprintf(streams.Out, "Registered %s: %s\n", checkNoun(*d), d.ID)
		return nil
	})
}

func checkNoun(d check.Definition) string {
	if d.ServiceID == "" {
		return "node check"
	}
	return "check"
}

// otherChecks handles the checks that a registered instance has in addition to those in given. It
// removes them if -replace-checks is set, and otherwise reports them. It leaves the check for
// maintenance mode alone.
func (r *registerRunner) otherChecks(streams cli.Streams, agent *api.Agent, given *registration) error {
	id, options := cmp.Or(given.ID, given.Name), &api.QueryOptions{Token: given.token}
	_, registered, err := agent.AgentHealthServiceByIDOpts(id, options)
	switch {
	case err != nil && r.replaceChecks:
		return err
	case err != nil || registered == nil:
		return nil // the token may lack read permission
	}
	for _, check := range registered.Checks {
		isGiven := func(c serviceCheck) bool { return c.CheckID == check.CheckID }
		switch {
		case check.ServiceID != id, strings.HasPrefix(check.CheckID, api.ServiceMaintPrefix), slices.ContainsFunc(given.Checks, isGiven):
		case !r.replaceChecks:
			fmt.Fprintf(streams.Err, "%s keeps the check %q (%s), which is not in this definition; use -replace-checks to remove it\n", id, check.CheckID, check.Status)
		default:
			if err := agent.CheckDeregisterOpts(check.CheckID, options); err != nil {
				return err
			}
			fmt.Fprintf(streams.Out, "Removed check: %s\n", check.CheckID)
		}
	}
	return nil
}

// definitions returns the services and checks defined by files or flags.
func (r *registerRunner) definitions(files []string, warnings io.Writer) (*definitions, error) {
	switch {
	case len(files) > 0 && r.instance.given():
		return nil, fmt.Errorf("specify either files or flags, not both; %q is not a flag", files[0])
	case len(files) > 0:
		return readDefinitions(files, warnings)
	case r.instance.name == "":
		return nil, fmt.Errorf("specify service definition files or -name")
	}
	one, err := r.instance.registration(warnings)
	return &definitions{services: []registration{one}}, err
}

// given reports whether the user has set any of the flags that describe an instance.
func (i *instanceFlags) given() bool {
	return i.name != "" || i.id != "" || i.address != "" || i.kind != "" || i.socket != "" ||
		i.port != 0 || len(i.namedPorts) > 0 || len(i.tags) > 0 || len(i.meta) > 0 || len(i.taggedAddresses) > 0 || i.health != defaultHealthFlags()
}

func (i *instanceFlags) registration(warnings io.Writer) (registration, error) {
	if fault := addressFault(i.address); fault != "" {
		// An address that includes a port is an error. Other invalid addresses cause only a
		// warning, because earlier releases accepted them.
		if _, _, err := net.SplitHostPort(i.address); err == nil {
			return registration{}, fmt.Errorf("the address %s", fault)
		}
		fmt.Fprintf(warnings, "Warning: the address %s\n", fault)
	}
	tagged := make(map[string]api.ServiceAddress, len(i.taggedAddresses))
	for _, name := range slices.Sorted(maps.Keys(i.taggedAddresses)) {
		address, err := splitAddress(strings.TrimSpace(i.taggedAddresses[name]))
		if err != nil {
			return registration{}, fmt.Errorf("invalid tagged address %s: %w", name, err)
		}
		if fault := addressFault(address.Address); fault != "" {
			fmt.Fprintf(warnings, "Warning: the tagged address %q = %s\n", name, fault)
		}
		tagged[name] = address
	}
	r := registration{
		Kind:            api.ServiceKind(i.kind),
		ID:              i.id,
		Name:            i.name,
		Address:         i.address,
		Port:            i.port,
		Tags:            i.tags,
		Meta:            i.meta,
		TaggedAddresses: tagged,
		SocketPath:      i.socket}
	ports, err := parseNamedPorts(i.namedPorts)
	if err != nil {
		return registration{}, err
	}
	if len(ports) > 0 { // a check that the flags define tests the default port
		r.Ports, r.Port = ports, cmp.Or(r.Port, ports[0].Port)
	}
	err = i.health.addTo(&r)
	return r, err
}

// addressFault returns the quoted address and what is wrong with it, or "" if it is valid or empty.
// It first trims the address, as the agent does.
func addressFault(address string) string {
	s := catalog.Service{Address: address}
	s.TrimAddresses()
	if _, fault := catalog.ParseAddress(s.Address); s.Address != "" && fault != "" {
		return fmt.Sprintf("%q %s", address, fault)
	}
	return ""
}

// splitAddress parses an address of the form host:port.
func splitAddress(text string) (api.ServiceAddress, error) {
	host, portText, err := net.SplitHostPort(text)
	if err != nil {
		return api.ServiceAddress{}, fmt.Errorf("%q is not of the form host:port", text)
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return api.ServiceAddress{}, fmt.Errorf("the port %q of %q is not a number from 0 to 65535", portText, text)
	}
	return api.ServiceAddress{Address: host, Port: int(port)}, nil
}
