package catalogcmd

import (
	jsonv2 "encoding/json/v2"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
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
	// ExpectStatus and ExpectBody are sent only if they are set, because an agent that does not
	// know these fields rejects the request.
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
		Kind:              api.ServiceKind(service.Kind),
		ID:                service.ID,
		Name:              service.Name,
		Tags:              service.Tags,
		Port:              service.Port,
		Address:           service.Address,
		SocketPath:        service.SocketPath,
		EnableTagOverride: service.EnableTagOverride,
		Meta:              service.Meta,
		token:             definition.Token,
	}
	for _, p := range service.Ports {
		r.Ports = append(r.Ports, api.ServicePort(p))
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
		// MatchCaseInsensitiveNames also ignores underscores. The keys of a configuration file,
		// such as local_bind_port, therefore match the Go field names.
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
		DisableRedirects:               d.DisableRedirects,
		ExpectStatus:                   d.ExpectStatus,
		ExpectBody:                     d.ExpectBody,
		OSService:                      d.OSService,
		OutputMaxSize:                  d.OutputMaxSize,
		H2PingUseTLS:                   d.H2PingUseTLS,
	}
}

// durationText formats a duration, or returns "" for zero.
func durationText(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return d.String()
}

// checkRegistration is the request that registers a single check, separately from any service.
type checkRegistration struct {
	ID        string
	ServiceID string `json:",omitempty"`
	serviceCheck
}

// registerCheck registers a single check, separately from any service. It uses the token in the
// check's definition if there is one.
func registerCheck(client *api.Client, d check.Definition) error {
	request := checkRegistration{d.ID, d.ServiceID, newServiceCheck(d)}
	request.CheckID = "" // this endpoint takes the check's ID from the field ID
	_, err := client.Raw().Write("/v1/agent/check/register", request, nil, &api.WriteOptions{Token: d.Token})
	return err
}

// definitions holds the services and checks that files or flags define.
type definitions struct {
	services []registration
	// checks are registered separately from services. Each is a node check, or belongs to an
	// instance that is not in services.
	checks []check.Definition
	// ownToken lists the checks in services whose token differs from that of their service. A check
	// inside a service's request gets the service's token, so these checks must be registered a
	// second time with their own.
	ownToken []check.Definition
}

// concurrency returns the number of definitions that may be sent at a time. If two definitions have
// the same ID or endpoint, the result depends on their order, so they must be sent one by one.
func (all *definitions) concurrency() int {
	type claim struct{ kind, name string }
	seen, count := map[claim]bool{}, 0
	add := func(kind, name string) { seen[claim{kind, name}], count = true, count+1 }
	for _, s := range all.services {
		add("instance", s.ID)
		if s.Port != 0 {
			add("endpoint", net.JoinHostPort(s.Address, strconv.Itoa(s.Port)))
		}
		for _, c := range s.Checks {
			add("check", c.CheckID)
		}
	}
	for _, d := range all.checks {
		add("check", d.ID)
	}
	if len(seen) < count {
		return 1
	}
	return cli.Concurrency
}

// addChecks adds the checks that the files define outside of any service block. If a check's
// instance is in all.services, the check becomes part of that instance's request, so that the
// instance is never registered without it. A check replaces an earlier check with the same ID.
func (all *definitions) addChecks(checks []check.Definition) {
	owners, last := map[string][]*registration{}, map[[2]string]int{}
	for i := range all.services {
		s := &all.services[i]
		owners[s.ID] = append(owners[s.ID], s)
	}
	for i, d := range checks {
		last[[2]string{d.ServiceID, d.ID}] = i
	}
	for i, d := range checks {
		if last[[2]string{d.ServiceID, d.ID}] != i {
			continue
		}
		var owner *registration
		for _, owner = range owners[d.ServiceID] {
			owner.Checks = append(slices.DeleteFunc(owner.Checks, func(c serviceCheck) bool { return c.CheckID == d.ID }), newServiceCheck(d))
		}
		switch {
		case owner == nil:
			all.checks = append(all.checks, d)
		case d.Token != "" && d.Token != owner.token:
			all.ownToken = append(all.ownToken, d)
		}
	}
}

// readDefinitions reads the services and checks in files and directories, in order, and prints any
// warnings.
func readDefinitions(files []string, warnings io.Writer) (*definitions, error) {
	var all definitions
	var checks []check.Definition
	for _, path := range files {
		file, err := config.ParseDefinitions(path)
		if err != nil {
			return nil, err // the error already names the file and line
		}
		for _, message := range file.Warnings {
			fmt.Fprintln(warnings, message)
		}
		if len(file.Services)+len(file.Checks) == 0 {
			return nil, fmt.Errorf("no service definitions in %s", path)
		}
		for _, definition := range file.Services {
			registration, err := newRegistration(definition)
			if err != nil {
				return nil, fmt.Errorf("invalid service definition in %s: %w", path, err)
			}
			all.services = append(all.services, registration)
		}
		checks = append(checks, file.Checks...)
	}
	all.addChecks(checks) // last, because a later file may define a check's instance
	return &all, nil
}
