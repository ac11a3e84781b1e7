package catalogcmd

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// isUnknownService reports whether err is the agent's response for an unknown service. It also
// checks the message, because a Consul agent, which lacks this endpoint, responds with status 404 too.
func isUnknownService(err error) bool {
	status, _ := errors.AsType[api.StatusError](err)
	return status.Code == http.StatusNotFound && strings.HasPrefix(status.Body, "No instance of the service")
}

// explainID returns the explanation of the service that has an instance with the given ID. It
// returns nil if the token can read no such instance, and an error if several services have one.
func (r *whyRunner) explainID(ctx context.Context, agent *client.Client, id string) (*client.Explanation, error) {
	services, err := r.servicesWithID(agent.Consul(), id)
	switch {
	case err != nil || len(services) == 0:
		return nil, err
	case len(services) > 1:
		return nil, fmt.Errorf("%d services have an instance with this ID (%s); name the service, or select a node with -node",
			len(services), cli.Printable(firstNames(services)))
	}
	response, err := agent.Why(ctx, services[0])
	if isUnknownService(err) {
		return nil, nil
	}
	return response, err
}

// servicesWithID returns the sorted names of the services that have an instance with the ID.
func (r *whyRunner) servicesWithID(consul *api.Client, id string) ([]string, error) {
	if services, err := servicesWithInstance(consul, r.connection.QueryOptions(), r.node, id); err != nil || len(services) > 0 {
		return services, err
	}
	// If the servers have rejected an instance, only the agent where it was registered knows it.
	// Errors are ignored, because a proxy may block this endpoint.
	if own, _ := consul.Agent().Services(); own[id] != nil {
		return []string{own[id].Service}, nil
	}
	return nil, nil
}

// filterString quotes text as a string in a filter expression. In that language, a string cannot
// contain its own quotation mark, even after a backslash.
func filterString(text string) string {
	if strconv.CanBackquote(text) {
		return "`" + text + "`"
	}
	quoted := strconv.Quote(text)
	return `"` + strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `\x22`) + `"`
}
