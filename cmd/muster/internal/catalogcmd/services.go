package catalogcmd

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func servicesCommand() *cli.Command {
	return &cli.Command{
		Name:     "services",
		Summary:  "Register and deregister instances of services at the agent",
		Children: []*cli.Command{deregisterCommand(), registerCommand()},
		Examples: []cli.Example{
			{Description: "An instance in one line", Line: "muster services register -name=web -id=web-1 -port=8080"},
			{Description: "Take it away", Line: "muster services deregister -id=web-1"},
		},
	}
}

func registerCommand() *cli.Command {
	return &cli.Command{
		Name:      "register",
		Summary:   "Register instances of services",
		Arguments: "[FILE...]",
		MaxArgs:   -1,
		Details: `Instances come from files in the syntax of the agent's configuration, which can
hold checks too, or one instance comes from flags: not from both.

An instance that is there already keeps its other checks, since programs may have
added them; those that its file does not have are named. -replace-checks removes them.`,
		Examples: []cli.Example{
			{Description: "From flags", Line: "muster services register -name=web -port=8080 -tag=v1 -tag=blue -meta=rack=r1"},
			{Description: "From a file", Line: "muster services register web.json"},
		},
		New: func() cli.Runner { return &registerRunner{} },
	}
}

type registerRunner struct {
	connection    cli.Connection
	instance      instanceFlags
	replaceChecks bool
}

// instanceFlags describe one instance.
type instanceFlags struct {
	name, id, address, kind, socket string
	port                            int
	tags                            cli.ListFlag
	meta                            cli.MapFlag
	taggedAddresses                 cli.MapFlag
}

func (r *registerRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	r.connection.DefineServer(flags)
	i := &r.instance
	flags.StringVar(&i.name, "name", "", "The `name` of the service.")
	flags.StringVar(&i.id, "id", "", "The `ID` of the instance; without it, the name.")
	flags.StringVar(&i.address, "address", "", "The IP `address` or host name, without a port; without it, the node's.")
	flags.IntVar(&i.port, "port", 0, "The `port` of the instance.")
	flags.Var(&i.tags, "tag", "A `tag` of the instance; may be repeated.")
	flags.Var(&i.meta, "meta", "Metadata, as `key=value`; may be repeated.")
	flags.Var(&i.taggedAddresses, "tagged-address", "Another address, as `name=host:port`; may be repeated.")
	flags.StringVar(&i.socket, "socket", "", "The `path` of a Unix socket, instead of address and port.")
	flags.StringVar(&i.kind, "kind", "", "The `kind` of the service; empty for all that is not a service mesh.")
	flags.BoolVar(&r.replaceChecks, "replace-checks", false, "Remove checks that the instances had before and that are not given now.")
}

func (r *registerRunner) Run(streams cli.Streams, files []string) error {
	registrations, err := r.registrations(files, streams.Err)
	if err != nil {
		return err
	}
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	for _, registration := range registrations {
		if err := register(client, registration); err != nil {
			return fmt.Errorf("cannot register the service %q: %w", registration.Name, err)
		}
		fmt.Fprintf(streams.Out, "Registered service: %s\n", registration.Name)
		if len(files) == 0 && !r.replaceChecks {
			continue // flags describe no checks
		}
		if err := r.otherChecks(streams, client.Agent(), &registration); err != nil {
			return fmt.Errorf("cannot replace the checks of the service %q: %w", registration.Name, err)
		}
	}
	return nil
}

// otherChecks removes the checks that an instance has beside those of its registration, or
// names them. Maintenance is none of them.
func (r *registerRunner) otherChecks(streams cli.Streams, agent *api.Agent, given *registration) error {
	id, options := cmp.Or(given.ID, given.Name), &api.QueryOptions{Token: given.token}
	_, there, err := agent.AgentHealthServiceByIDOpts(id, options)
	switch {
	case err != nil && r.replaceChecks:
		return err
	case err != nil || there == nil:
		return nil // who may register need not be allowed to read
	}
	for _, check := range there.Checks {
		isGiven := func(c serviceCheck) bool { return c.CheckID == check.CheckID }
		switch {
		case check.ServiceID != id, strings.HasPrefix(check.CheckID, api.ServiceMaintPrefix), slices.ContainsFunc(given.Checks, isGiven):
		case !r.replaceChecks:
			fmt.Fprintf(streams.Err, "%s keeps the check %q (%s), which its file does not have: -replace-checks removes it\n", id, check.CheckID, check.Status)
		default:
			if err := agent.CheckDeregisterOpts(check.CheckID, options); err != nil {
				return err
			}
			fmt.Fprintf(streams.Out, "Removed check: %s\n", check.CheckID)
		}
	}
	return nil
}

// registrations are what the command line describes, by files or by flags.
func (r *registerRunner) registrations(files []string, warnings io.Writer) ([]registration, error) {
	switch {
	case len(files) > 0 && r.instance.given():
		return nil, fmt.Errorf("an instance comes from files or from flags, not from both")
	case len(files) > 0:
		return readRegistrations(files, warnings)
	case r.instance.name == "":
		return nil, fmt.Errorf("give files with services, or at least -name")
	}
	one, err := r.instance.registration()
	return []registration{one}, err
}

// given reports whether any flag describes an instance.
func (i *instanceFlags) given() bool {
	return i.name != "" || i.id != "" || i.address != "" || i.kind != "" || i.socket != "" ||
		i.port != 0 || len(i.tags) > 0 || len(i.meta) > 0 || len(i.taggedAddresses) > 0
}

func (i *instanceFlags) registration() (registration, error) {
	if _, _, err := net.SplitHostPort(i.address); err == nil {
		return registration{}, fmt.Errorf("the address %q must not contain a port: give it with -port", i.address)
	}
	tagged := make(map[string]api.ServiceAddress, len(i.taggedAddresses))
	for name, text := range i.taggedAddresses {
		address, err := splitAddress(text)
		if err != nil {
			return registration{}, fmt.Errorf("the tagged address %s: %w", name, err)
		}
		tagged[name] = address
	}
	return registration{AgentServiceRegistration: api.AgentServiceRegistration{
		Kind:            api.ServiceKind(i.kind),
		ID:              i.id,
		Name:            i.name,
		Address:         i.address,
		Port:            i.port,
		Tags:            i.tags,
		Meta:            i.meta,
		TaggedAddresses: tagged,
		SocketPath:      i.socket,
	}}, nil
}

// splitAddress reads host:port.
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

func deregisterCommand() *cli.Command {
	return &cli.Command{
		Name:      "deregister",
		Summary:   "Remove instances of services",
		Arguments: "[FILE...]",
		MaxArgs:   -1,
		Details:   "The instances are those of the files, by ID or else by name, or the one of -id.",
		Examples: []cli.Example{
			{Description: "By ID", Line: "muster services deregister -id=web-1"},
			{Description: "All that a file registered", Line: "muster services deregister web.json"},
		},
		New: func() cli.Runner { return &deregisterRunner{} },
	}
}

type deregisterRunner struct {
	connection cli.Connection
	id         string
}

func (r *deregisterRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	r.connection.DefineServer(flags)
	flags.StringVar(&r.id, "id", "", "The `instance`, by its ID.")
}

func (r *deregisterRunner) Run(streams cli.Streams, files []string) error {
	ids, err := r.ids(files, streams.Err)
	if err != nil {
		return err
	}
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	for _, id := range ids {
		if err := client.Agent().ServiceDeregister(id); err != nil {
			return fmt.Errorf("cannot deregister the service %q: %w", id, err)
		}
		fmt.Fprintf(streams.Out, "Deregistered service: %s\n", id)
	}
	return nil
}

func (r *deregisterRunner) ids(files []string, warnings io.Writer) ([]string, error) {
	switch {
	case len(files) > 0 && r.id != "":
		return nil, fmt.Errorf("instances come from files or from -id, not from both")
	case r.id != "":
		return []string{r.id}, nil
	case len(files) == 0:
		return nil, fmt.Errorf("give files with services, or -id")
	}
	registrations, err := readRegistrations(files, warnings)
	if err != nil {
		return nil, err
	}
	ids := make([]string, 0, len(registrations))
	for _, registration := range registrations {
		if registration.ID != "" {
			ids = append(ids, registration.ID)
		} else {
			ids = append(ids, registration.Name)
		}
	}
	return ids, nil
}
