package catalogcmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/health"
)

// maxPolicyAttempts limits the retries of an edit. Each conflict means that another writer
// succeeded, so this many concurrent commands all complete.
const maxPolicyAttempts = 256

// trafficClient calls the traffic endpoints, which the client library lacks.
type trafficClient struct{ connection cli.Connection }

func (c *trafficClient) Define(flags *flag.FlagSet) {
	c.connection.Define(flags)
	c.connection.DefineServer(flags)
}

func getJSON(connection *cli.Connection, path string, result any) error {
	body, err := connection.Open(context.Background(), path, url.Values{})
	if err != nil {
		return err
	}
	defer body.Close()
	return json.NewDecoder(body).Decode(result)
}

// policy returns the policy of a service, or an empty one.
func (c *trafficClient) policy(service string) (*health.TrafficPolicy, error) {
	p := &health.TrafficPolicy{Service: service, Weights: []health.WeightRule{}}
	if err := getJSON(&c.connection, "/v1/traffic/"+url.PathEscape(service), p); err != nil && !errors.Is(err, api.StatusError{Code: http.StatusNotFound}) {
		return nil, fmt.Errorf("cannot read the traffic policy of %q: %w", service, err)
	}
	return p, nil
}

// instances returns the entries of a service, with the fields that rules match and tables show.
func (c *trafficClient) instances(service string) ([]health.Entry, error) {
	var found []struct {
		api.ServiceEntry
		FailOpen bool
	}
	if err := getJSON(&c.connection, "/v1/health/service/"+url.PathEscape(service), &found); err != nil {
		return nil, fmt.Errorf("cannot read the instances of %q: %w", service, err)
	}
	entries := make([]health.Entry, len(found))
	for i, f := range found {
		s := &catalog.Service{Node: f.Node.Node, ID: f.Service.ID, Tags: f.Service.Tags}
		s.Locality = (*catalog.Locality)(f.Service.Locality)
		node := &catalog.Node{Locality: (*catalog.Locality)(f.Node.Locality)}
		entries[i] = health.Entry{Node: node, Service: s, FailOpen: f.FailOpen}
		for _, check := range f.Checks {
			if check.Type != health.TypeDrain {
				entries[i].Checks = append(entries[i].Checks, &health.Check{Status: health.Status(check.Status)})
			}
		}
	}
	return entries, nil
}

// serviceShares is the response of /v1/shares.
type serviceShares struct {
	Instances       []instanceShare
	Notes, Warnings []string
}

type instanceShare struct {
	NodeName  string `json:"Node"`
	ServiceID string
	Weight    int
	Share     float64
	Reason    health.Reason
}

// instance is an entry with its share.
type instance struct {
	*health.Entry
	instanceShare
}

// shares returns where the agent sends the calls to a service.
func (c *trafficClient) shares(service string) (*serviceShares, error) {
	shares := new(serviceShares)
	switch err := getJSON(&c.connection, "/v1/shares/"+url.PathEscape(service), shares); {
	case errors.Is(err, api.StatusError{Code: http.StatusNotFound}):
		shares.Warnings = []string{"this agent does not report shares; that requires Muster 0.5."}
	case err != nil:
		return nil, fmt.Errorf("cannot read the shares of %q: %w", service, err)
	}
	return shares, nil
}

// join returns the entries with their shares.
func (s *serviceShares) join(entries []health.Entry) []instance {
	byID := make(map[[2]string]instanceShare, len(s.Instances))
	for _, share := range s.Instances {
		byID[[2]string{share.NodeName, share.ServiceID}] = share
	}
	out := make([]instance, len(entries))
	for i := range entries {
		out[i] = instance{&entries[i], byID[[2]string{entries[i].Service.Node, entries[i].Service.ID}]}
	}
	return out
}

// edit changes a policy with check-and-set, and deletes it if nothing remains.
func (c *trafficClient) edit(service string, change func(*health.TrafficPolicy) error) error {
	for range maxPolicyAttempts {
		p, err := c.policy(service)
		if err != nil {
			return err
		}
		if err := change(p); err != nil {
			return err
		}
		body, err := json.Marshal(p)
		if err != nil {
			return err
		}
		method := http.MethodPut
		if p.Empty() {
			method, body = http.MethodDelete, nil
		}
		if ok, err := c.write(method, service, url.Values{"cas": {strconv.FormatUint(p.ModifyIndex, 10)}}, body); ok || err != nil {
			return err
		}
	}
	return fmt.Errorf("cannot change the traffic policy of %q: %d attempts conflicted with other writers", service, maxPolicyAttempts)
}

// write sends a PUT or DELETE request, and reports whether its condition held.
func (c *trafficClient) write(method, service string, parameters url.Values, body []byte) (ok bool, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("cannot change the traffic policy of %q: %w", service, err)
		}
	}()
	config, err := c.connection.Config()
	if err != nil {
		return false, err
	}
	request, err := c.connection.NewRequest(context.Background(), config, method, "/v1/traffic/"+url.PathEscape(service), parameters, bytes.NewReader(body))
	if err != nil {
		return false, err
	}
	request.Close = true // each attempt has its own client
	response, err := config.HttpClient.Do(request)
	if err != nil {
		return false, err
	}
	defer response.Body.Close()
	text, err := cli.ReadLimited(response.Body, cli.MaxData)
	if err != nil {
		return false, err
	}
	if response.StatusCode != http.StatusOK {
		return false, api.StatusError{Code: response.StatusCode, Body: strings.TrimSpace(string(text))}
	}
	err = json.Unmarshal(text, &ok)
	return ok, err
}
