package catalogcmd

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/health/check"
)

func deregisterCommand() *cli.Command {
	return &cli.Command{
		Name:      "deregister",
		Summary:   "Deregister service instances",
		Arguments: "[PATH...]",
		MaxArgs:   -1,
		Details:   "Deregisters the instance given by -id, or those defined in the files. A definition\nwithout an ID is identified by its name. The other checks in the files, such as node\nchecks, are deregistered too.\n\nEach PATH is a file or a directory, as for \"muster services register\".",
		Examples: []cli.Example{
			{Description: "By ID", Line: "muster services deregister -id=web-1"},
			{Description: "Deregister all services defined in a file", Line: "muster services deregister web.json"},
		},
		New: func() cli.Runner { return &deregisterRunner{} },
	}
}

type deregisterRunner struct {
	connection cli.Connection
	id         string
}

func (r *deregisterRunner) Define(flags *flag.FlagSet) {
	r.connection.DefineServer(flags)
	flags.StringVar(&r.id, "id", "", "The ID of the service `instance`.")
}

func (r *deregisterRunner) Run(streams cli.Streams, files []string) error {
	all, err := r.definitions(files, streams.Err)
	if err != nil {
		return err
	}
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	// A service that is not registered fails the command only after the checks are deregistered,
	// because a failed registration may have left them behind.
	removals := make([]removal, len(all.services))
	for i := range removals {
		removals[i].service = &all.services[i]
	}
	limit := all.concurrency()
	err = cli.ForEach(streams, removals, limit, func(streams cli.Streams, r *removal) error {
		r.err = deregisterService(client.Agent(), r.service)
		switch {
		case r.err == nil:
			fmt.Fprintf(streams.Out, "Deregistered service: %s\n", r.service.ID)
		case !r.isAbsent():
			return r.explain(client)
		}
		return nil
	})
	if err != nil {
		return err
	}
	// Deregister node checks after the services. Otherwise an instance that a failing node check
	// excludes could briefly get traffic.
	if err := deregisterChecks(streams, client.Agent(), all.checks, limit); err != nil {
		return err
	}
	if i := slices.IndexFunc(removals, removal.isAbsent); i >= 0 {
		return removals[i].explain(client)
	}
	return nil
}

// removal is the deregistration of one instance, with its error.
type removal struct {
	service *registration
	err     error
}

func (r removal) isAbsent() bool { return isNotFound(r.err) }

func isNotFound(err error) bool {
	status, _ := errors.AsType[api.StatusError](err)
	return status.Code == http.StatusNotFound
}

// explain returns the error with advice, for which it may send several requests.
func (r removal) explain(client *api.Client) error {
	return fmt.Errorf("cannot deregister the service %q: %w", r.service.ID, cli.WithInstanceAdvice(r.err, client, r.service.ID))
}

// deregisterService deregisters a service with the command's token. If the agent refuses, it tries
// again with the token in the service's definition. That token comes second because it may have
// expired.
func deregisterService(agent *api.Agent, service *registration) error {
	err := agent.ServiceDeregister(service.ID)
	if _, refused := errors.AsType[api.StatusError](err); refused && service.token != "" {
		return agent.ServiceDeregisterOpts(service.ID, &api.QueryOptions{Token: service.token})
	}
	return err
}

// deregisterChecks removes each check, unless it is absent or its ID now belongs to another
// instance.
func deregisterChecks(streams cli.Streams, agent *api.Agent, checks []check.Definition, limit int) error {
	failure := func(d *check.Definition, err error) error {
		return fmt.Errorf("cannot deregister the %s %q: %w", checkNoun(*d), d.ID, err)
	}
	visible := map[string]map[string]*api.AgentCheck{} // the agent's checks that each token may read
	for _, d := range checks {
		if _, isListed := visible[d.Token]; !isListed {
			listed, err := agent.ChecksWithFilterOpts("", &api.QueryOptions{Token: d.Token})
			if err != nil {
				return failure(&d, err)
			}
			visible[d.Token] = listed
		}
	}
	return cli.ForEach(streams, checks, limit, func(streams cli.Streams, d *check.Definition) error {
		var err error
		c := visible[d.Token][d.ID]
		isListed := c != nil && c.ServiceID == d.ServiceID
		if isListed {
			err = agent.CheckDeregisterOpts(d.ID, &api.QueryOptions{Token: d.Token})
		}
		switch {
		case !isListed || isNotFound(err): // another client may have removed the check meanwhile
			fmt.Fprintf(streams.Err, "Warning: the %s %q is not registered, or the token cannot read it\n", checkNoun(*d), d.ID)
		case err != nil:
			return failure(d, err)
		default:
			fmt.Fprintf(streams.Out, "Deregistered %s: %s\n", checkNoun(*d), d.ID)
		}
		return nil
	})
}

// definitions returns the services and checks that files or -id name.
func (r *deregisterRunner) definitions(files []string, warnings io.Writer) (*definitions, error) {
	switch {
	case len(files) > 0 && r.id != "":
		return nil, fmt.Errorf("specify either files or -id, not both")
	case r.id != "":
		return &definitions{services: []registration{{ID: r.id}}}, nil
	case len(files) == 0:
		return nil, fmt.Errorf("specify service definition files or -id")
	}
	all, err := readDefinitions(files, warnings)
	if err != nil && resemblesID(files[0]) {
		return nil, fmt.Errorf("%w; for an instance, use -id=%s", err, files[0])
	}
	return all, err
}

// resemblesID reports whether argument is probably an instance ID rather than a file. That is the
// case if no such file exists, and the name does not end in .hcl or .json.
func resemblesID(argument string) bool {
	_, err := os.Stat(argument)
	extension := filepath.Ext(argument)
	return err != nil && extension != ".hcl" && extension != ".json"
}
