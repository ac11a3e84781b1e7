package api

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
)

// agentServiceShape is the JSON form of an instance in the responses of the /v1/agent endpoints.
type agentServiceShape struct {
	Kind              string `json:",omitempty"`
	ID                string
	Service           string
	Tags              []string
	Meta              map[string]string
	Port              int
	Ports             catalog.Ports `json:",omitempty"`
	Address           string
	SocketPath        string                            `json:",omitempty"`
	TaggedAddresses   map[string]catalog.ServiceAddress `json:",omitempty"`
	Weights           catalog.Weights
	EnableTagOverride bool
	ContentHash       string            `json:",omitempty" filter:"-"`
	Proxy             proxy             `json:",omitempty"`
	Connect           *connect          `json:",omitempty"`
	PeerName          string            `json:",omitempty"`
	Datacenter        string            `filter:"-"`
	Locality          *catalog.Locality `json:",omitempty" filter:"-"`
}

func newAgentService(s *catalog.Service, dc string) *agentServiceShape {
	out := &agentServiceShape{Kind: s.Kind, ID: s.ID, Service: s.Name, Tags: nonNilList(s.Tags), Meta: nonNilMap(s.Meta), Port: s.Port, Ports: s.Ports,
		Address: s.Address, SocketPath: s.SocketPath, TaggedAddresses: s.TaggedAddresses, Weights: s.Weights,
		EnableTagOverride: s.EnableTagOverride, Proxy: s.Proxy, Datacenter: dc, Locality: s.Locality}
	if s.Native {
		out.Connect = &connect{Native: true}
	}
	return out
}

// agentServices returns the instances that are registered with this agent, keyed by instance ID.
func agentServices(c *call) (any, error) {
	keep, err := readFilter[agentServiceShape](c)
	if err != nil {
		return nil, err
	}
	reader, err := c.viewer()
	if err != nil {
		return nil, err
	}
	out := map[string]*agentServiceShape{}
	for _, s := range c.h.Local.Services() {
		if !reader.canRead(acl.Service, s.Name) {
			continue
		}
		if shown := newAgentService(s, c.h.Config.Datacenter); keep(shown) {
			out[shown.ID] = shown
		}
	}
	c.reportFiltered(reader.filtered)
	return out, nil
}

// agentService returns one instance that is registered with this agent. If the hash parameter
// equals the instance's content hash, the request blocks until the instance changes or the wait
// time ends.
func agentService(c *call) (any, error) {
	known := c.value("hash")
	wait, err := c.wait()
	if err != nil {
		return nil, err
	}
	shown, changed, err := c.hashedService()
	if known != "" && err == nil && shown.ContentHash == known {
		shown, err = c.awaitService(changed, known, wait)
		if err == nil {
			// Authorize again, because the token or the instance may have changed during the wait.
			err = c.authorizeRoute()
		}
	}
	if err != nil {
		return nil, err
	}
	c.w.Header().Set("X-Consul-ContentHash", shown.ContentHash)
	return shown, nil
}

// awaitService waits until the instance's content hash differs from known, the instance is removed,
// or the wait time ends. It returns the current instance.
func (c *call) awaitService(changed <-chan struct{}, known string, wait time.Duration) (shown *agentServiceShape, err error) {
	over := time.NewTimer(wait)
	defer over.Stop()
	for {
		last := false
		select {
		case <-changed:
		case <-over.C:
			last = true
		case <-c.h.draining.Done():
			last = true
		case <-c.r.Context().Done():
			return nil, c.r.Context().Err()
		}
		if shown, changed, err = c.hashedService(); last || err != nil || shown.ContentHash != known {
			return shown, err
		}
	}
}

// hashedService returns the instance in the request path, with ContentHash set to the hash of its
// definition. It also returns a channel that is closed when the definition changes.
func (c *call) hashedService() (*agentServiceShape, <-chan struct{}, error) {
	service, changed := c.h.Local.WatchService(c.rest)
	if service == nil {
		return nil, nil, refuse(http.StatusNotFound, "unknown service ID: %s", c.rest)
	}
	if changed == nil && c.h.Shared != nil && c.has("hash") {
		changed = c.h.Shared.Changed(c.r.Context(), service)
	}
	shown := newAgentService(service, c.h.Config.Datacenter)
	hash := sha256.New()
	if err := encodeJSON(hash, shown); err != nil {
		return nil, nil, err
	}
	shown.ContentHash = hex.EncodeToString(hash.Sum(nil)[:8])
	return shown, changed, nil
}
