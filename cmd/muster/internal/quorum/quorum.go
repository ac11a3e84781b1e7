// Package quorum decides whether a server can be stopped without the cluster losing quorum, and
// waits until it can.
package quorum

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/consul/api"
)

// Server is a member of the Raft configuration, as Autopilot reports it.
type Server struct {
	ID, Name, Status, Reason string
	Healthy                  bool
}

// Votes reports whether the server is a voter.
func (s Server) Votes() bool { return s.Status == "leader" || s.Status == "voter" }

// Check returns an error unless the server is a healthy voter.
func (s Server) Check() error {
	switch name := cmp.Or(s.Name, s.ID); {
	case !s.Healthy:
		return fmt.Errorf("server %s is not healthy: %s", name, cmp.Or(s.Reason, "the leader reported no reason"))
	case !s.Votes():
		return fmt.Errorf("server %s is not a voter yet", name)
	}
	return nil
}

// Servers is the Raft configuration, sorted by name.
type Servers []Server

// Read returns the servers and their health, as Autopilot on the leader reports them.
func Read(ctx context.Context, client *api.Client) (Servers, error) {
	var state struct{ Servers map[string]Server }
	if _, err := client.Raw().Query("/v1/operator/autopilot/state", &state, (&api.QueryOptions{}).WithContext(ctx)); err != nil {
		return nil, fmt.Errorf("cannot read the health of the servers: %w", err)
	}
	return slices.SortedFunc(maps.Values(state.Servers), func(a, b Server) int { return cmp.Compare(a.Name, b.Name) }), nil
}

// Find returns the server with the given node name, and whether there is one.
func (all Servers) Find(name string) (Server, bool) {
	if i := slices.IndexFunc(all, func(s Server) bool { return s.Name == name }); i >= 0 && name != "" {
		return all[i], true
	}
	return Server{}, false
}

// Without returns a copy of the list that omits the given server.
func (all Servers) Without(one Server) Servers {
	return slices.DeleteFunc(slices.Clone(all), func(s Server) bool { return s == one })
}

// Count returns the number of voters, how many of them are healthy, and how many form a quorum.
func (all Servers) Count() (voters, healthy, needed int) {
	for _, s := range all {
		if s.Votes() {
			voters++
		}
		if s.Check() == nil {
			healthy++
		}
	}
	return voters, healthy, voters/2 + 1
}

// CheckStop returns nil if it is safe to stop the named server. That requires all other servers to
// be healthy voters, and to form a quorum. If name is empty, it must be safe to stop any one
// server.
func (all Servers) CheckStop(name string) error {
	one, found := all.Find(name)
	if name != "" && !found {
		return fmt.Errorf("the Raft configuration has no server named %q", name)
	}
	for _, s := range all.Without(one) {
		if err := s.Check(); err != nil {
			return err
		}
	}
	if voters, _, needed := all.Count(); len(all)-1 < needed {
		return fmt.Errorf("quorum requires %d of %d voters, so no server can stop", needed, voters)
	}
	return nil
}
