package catalogcmd

import (
	"fmt"
	"io"
	"time"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health/check"
)

// registration is a service registration request. It has its own check type because the client
// library's lacks some fields.
type registration struct {
	api.AgentServiceRegistration
	Checks []serviceCheck `json:",omitempty"`

	token string
}

// serviceCheck adds the fields that the client library's check type lacks.
type serviceCheck struct {
	api.AgentServiceCheck
	DisableRedirects bool   `json:",omitempty"`
	OSService        string `json:",omitempty"`
	OutputMaxSize    int    `json:",omitempty"`
	// An agent that does not know these two rejects the request, so they are sent only if set.
	ExpectStatus []int  `json:",omitempty"`
	ExpectBody   string `json:",omitempty"`
	// H2PingUseTLS is always sent because the agent defaults it to true.
	H2PingUseTLS bool
}

// register registers a service, using the token in its definition if there is one.
func register(client *api.Client, r registration) error {
	_, err := client.Raw().Write("/v1/agent/service/register", r, nil, &api.WriteOptions{Token: r.token})
	return err
}

// newRegistration converts a service definition to a request.
func newRegistration(definition check.Registration) (registration, error) {
	service := definition.Service
	r := registration{
		AgentServiceRegistration: api.AgentServiceRegistration{
			Kind:              api.ServiceKind(service.Kind),
			ID:                service.ID,
			Name:              service.Name,
			Tags:              service.Tags,
			Port:              service.Port,
			Address:           service.Address,
			SocketPath:        service.SocketPath,
			EnableTagOverride: service.EnableTagOverride,
			Meta:              service.Meta,
		},
		token: definition.Token,
	}
	if len(service.TaggedAddresses) > 0 {
		r.TaggedAddresses = make(map[string]api.ServiceAddress, len(service.TaggedAddresses))
	}
	for name, address := range service.TaggedAddresses {
		r.TaggedAddresses[name] = api.ServiceAddress{Address: address.Address, Port: address.Port}
	}
	if service.Weights != (catalog.Weights{}) {
		r.Weights = &api.AgentWeights{Passing: service.Weights.Passing, Warning: service.Weights.Warning}
	}
	if service.Locality != nil {
		r.Locality = &api.Locality{Region: service.Locality.Region, Zone: service.Locality.Zone}
	}
	if service.Native {
		r.Connect = &api.AgentServiceConnect{Native: true}
	}
	if len(service.Proxy) > 0 {
		// The option also ignores underscores, so it matches the keys of a file, such as local_bind_port.
		if err := jsonv2.Unmarshal(service.Proxy, &r.Proxy, jsonv2.MatchCaseInsensitiveNames(true)); err != nil {
			return registration{}, fmt.Errorf("invalid proxy of service %q: %w", service.Name, err)
		}
	}
	for _, definition := range definition.Checks {
		r.Checks = append(r.Checks, newServiceCheck(definition))
	}
	return r, nil
}

func newServiceCheck(d check.Definition) serviceCheck {
	return serviceCheck{
		AgentServiceCheck: api.AgentServiceCheck{
			CheckID:                        d.ID,
			Name:                           d.Name,
			Notes:                          d.Notes,
			Status:                         string(d.Status),
			Args:                           d.ScriptArgs,
			HTTP:                           d.HTTP,
			Method:                         d.Method,
			Header:                         d.Header,
			Body:                           d.Body,
			TCP:                            d.TCP,
			TCPUseTLS:                      d.TCPUseTLS,
			UDP:                            d.UDP,
			GRPC:                           d.GRPC,
			GRPCUseTLS:                     d.GRPCUseTLS,
			H2PING:                         d.H2PING,
			DockerContainerID:              d.DockerContainerID,
			Shell:                          d.Shell,
			AliasNode:                      d.AliasNode,
			AliasService:                   d.AliasService,
			TTL:                            durationText(d.TTL),
			Interval:                       durationText(d.Interval),
			Timeout:                        durationText(d.Timeout),
			TLSServerName:                  d.TLSServerName,
			TLSSkipVerify:                  d.TLSSkipVerify,
			SuccessBeforePassing:           d.SuccessBeforePassing,
			FailuresBeforeWarning:          d.FailuresBeforeWarning,
			FailuresBeforeCritical:         d.FailuresBeforeCritical,
			DeregisterCriticalServiceAfter: durationText(d.DeregisterCriticalServiceAfter),
		},
		DisableRedirects: d.DisableRedirects,
		ExpectStatus:     d.ExpectStatus,
		ExpectBody:       d.ExpectBody,
		OSService:        d.OSService,
		OutputMaxSize:    d.OutputMaxSize,
		H2PingUseTLS:     d.H2PingUseTLS,
	}
}

// durationText formats a duration, or returns "" for zero.
func durationText(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return d.String()
}

// readRegistrations reads the service definitions in files, in order, and prints any warnings.
func readRegistrations(files []string, warnings io.Writer) ([]registration, error) {
	var registrations []registration
	for _, path := range files {
		definitions, messages, err := config.ParseServices(path)
		if err != nil {
			return nil, err // already names the file and line
		}
		for _, message := range messages {
			fmt.Fprintln(warnings, message)
		}
		if len(definitions) == 0 {
			return nil, fmt.Errorf("no service definitions in %s", path)
		}
		for _, definition := range definitions {
			registration, err := newRegistration(definition)
			if err != nil {
				return nil, fmt.Errorf("invalid service definition in %s: %w", path, err)
			}
			registrations = append(registrations, registration)
		}
	}
	return registrations, nil
}
