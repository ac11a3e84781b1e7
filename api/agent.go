package api

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/filter"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

// agentSelf describes the agent.
func agentSelf(c *call) (any, error) {
	self, at := c.h.Agent.Self(), originCoordinate()
	if self.Coordinate != nil {
		at = newNodeCoordinate(self.Coordinate).Coord
	}
	return map[string]any{
		"Config": map[string]any{
			"Datacenter":        self.Datacenter,
			"PrimaryDatacenter": self.PrimaryDatacenter,
			"NodeName":          self.NodeName,
			"NodeID":            self.NodeID,
			"Revision":          self.Revision,
			"Server":            self.Server,
			"Version":           self.Version,
			"BuildDate":         self.BuildDate,
		},
		// Clients compare all of Config, so what is Muster's own stands beside it.
		"Muster":      map[string]string{"Version": self.MusterVersion},
		"DebugConfig": self.Debug,
		"Coord":       at,
		"Member":      newMember(self.Member),
		"Stats":       self.Stats,
		"Meta":        self.Meta,
	}, nil
}

// agentVersion tells what runs.
func agentVersion(c *call) (any, error) {
	self := c.h.Agent.Self()
	return struct{ SHA, BuildDate, HumanVersion, FIPS string }{SHA: self.Revision, BuildDate: self.BuildDate, HumanVersion: self.Version}, nil
}

// member is an agent as gossip sees it.
type member struct {
	Name        string
	Addr        string
	Port        uint16
	Tags        map[string]string
	Status      int
	ProtocolMin uint8
	ProtocolMax uint8
	ProtocolCur uint8
	DelegateMin uint8
	DelegateMax uint8
	DelegateCur uint8
}

func newMember(m Member) *member {
	out := member(m)
	if out.Tags == nil {
		out.Tags = map[string]string{}
	}
	return &out
}

// agentMembers lists the agents that gossip knows. With wan these are the
// servers of all datacenters.
func agentMembers(c *call) (any, error) {
	wan, segment := c.value("wan") != "", c.value("segment")
	switch {
	case wan && segment != "" && segment != "_all":
		return nil, badRequest(textWANSegment)
	case segment != "" && segment != "_all":
		return nil, refuse(http.StatusInternalServerError, textNoSegments)
	}
	keep, err := readFilter[member](c)
	if err != nil {
		return nil, err
	}
	reader, err := c.viewer()
	if err != nil {
		return nil, err
	}
	members := c.h.Agent.Members
	if wan {
		members = c.h.Agent.MembersWAN
	}
	all, out := members(), []*member{}
	if wan && all == nil {
		out = nil // this agent is not in a WAN pool
	}
	for _, m := range all {
		name := m.Name
		if wan { // there its datacenter stands behind it
			name = strings.TrimSuffix(name, "."+m.Tags["dc"])
		}
		if !reader.sees(acl.Node, name) {
			continue
		}
		if shown := newMember(m); keep(shown) {
			out = append(out, shown)
		}
	}
	c.tellFiltered(reader.hid)
	return out, nil
}

// agentChecks shows the checks registered here by ID.
func agentChecks(c *call) (any, error) {
	expression, err := c.parseFilter()
	if err != nil {
		return nil, err
	}
	reader, err := c.viewer()
	if err != nil {
		return nil, err
	}
	keep, filterErr := filter.Compile[healthCheck](expression)
	out := map[string]agentCheck{}
	for _, check := range c.h.Local.Checks() {
		if r, name, _ := c.ownerOf(check); !reader.sees(r, name) {
			continue
		}
		// Here alone, a name that checks do not have is only met with a check.
		if filterErr != nil {
			return nil, refuse(http.StatusInternalServerError, "%v", filterErr)
		}
		if shown := (agentCheck{check}); keep(shown.build()) {
			out[check.ID] = shown
		}
	}
	c.tellFiltered(reader.hid)
	return out, nil
}

// agentCheck is a local check whose JSON form is not built until it is encoded.
type agentCheck struct{ check *health.Check }

func (a agentCheck) build() *healthCheck {
	shown := newHealthCheck(a.check)
	shown.Definition, shown.CreateIndex, shown.ModifyIndex = checkDefinition{}, 0, 0
	return shown
}

// MarshalJSON returns the check without its definition and indexes.
func (a agentCheck) MarshalJSON() ([]byte, error) { return json.Marshal(a.build()) }

// registerCheck registers a check on its own.
func registerCheck(c *call) (any, error) {
	var body checkRegistration
	if err := c.decode(&body); err != nil {
		return nil, err
	}
	d := body.definition()
	if d.Token == "" {
		d.Token = c.sentToken()
	}
	if err := d.ValidateRequest(); err != nil {
		return nil, byAgent(err)
	}
	d.Normalize()
	if err := c.mayAddCheck(&d); err != nil {
		return nil, err
	}
	err := c.h.Local.AddCheck(c.r.Context(), c.writeOptions(), d)
	if err == nil {
		c.warnIfTokenExpires(d.Token, d.ServiceID, "check", d.ID)
		c.warnOfMethods(d)
	}
	return done(err)
}

// warnOfMethods logs the registered checks whose HTTP method is probably a mistake.
func (c *call) warnOfMethods(checks ...check.Definition) {
	for i := range checks {
		if fault := checks[i].MethodFault(); fault != "" {
			c.h.Logger.Warn("the HTTP method of a check is probably wrong", "check", checks[i].ID, "reason", "Method "+fault)
		}
	}
}

func deregisterCheck(c *call) (any, error) {
	return done(c.h.Local.RemoveCheck(c.r.Context(), c.writeOptions(), c.rest))
}

func passCheck(c *call) (any, error) { return c.setTTL(health.Passing) }
func warnCheck(c *call) (any, error) { return c.setTTL(health.Warning) }
func failCheck(c *call) (any, error) { return c.setTTL(health.Critical) }

// setTTL takes the word of an instance on its own health.
func (c *call) setTTL(status health.Status) (any, error) {
	return done(c.h.Local.UpdateTTL(c.r.Context(), c.writeOptions(), c.rest, status, c.value("note")))
}

// updateCheck does the same with status and output in the body.
func updateCheck(c *call) (any, error) {
	var body struct{ Status, Output string }
	if err := c.decode(&body); err != nil {
		return nil, err
	}
	status := health.Status(body.Status)
	if !slices.Contains([]health.Status{health.Passing, health.Warning, health.Critical}, status) {
		return nil, badRequest("Invalid check status: '%s'", body.Status)
	}
	return done(c.h.Local.UpdateTTL(c.r.Context(), c.writeOptions(), c.rest, status, body.Output))
}

// done is the empty answer of a change at the agent, or its error.
func done(err error) (any, error) {
	if err != nil {
		return nil, byAgent(err)
	}
	return empty{}, nil
}

// registerService registers an instance with its checks.
func registerService(c *call) (_ any, err error) {
	var body serviceRegistration
	defer func() { c.h.refused.note(&body, err) }()
	if err := c.decode(&body); err != nil {
		return nil, err
	}
	if len(body.Connect.SidecarService) > 0 {
		return nil, badRequest("Connect.SidecarService is not supported: Muster has no service mesh")
	}
	r := body.registration()
	if r.Token == "" {
		r.Token = c.sentToken()
	}
	if err := r.Validate(); err != nil {
		return nil, body.place(r, byAgent(err))
	}
	// Weights of nothing are the defaults only where there are no weights.
	if body.Weights != nil {
		if err := check.ValidateWeights(*body.Weights); err != nil {
			return nil, badRequest("Invalid Weights: %v", err)
		}
	}
	if err := checkRepeatedBytes(&r); err != nil {
		return nil, err
	}
	r.Normalize()
	if err := c.mayRegister(&r); err != nil {
		return nil, err
	}
	replace, err := c.boolean("replace-existing-checks")
	if err != nil {
		return nil, err
	}
	if err = c.h.Local.AddService(c.r.Context(), c.writeOptions(), r, replace); err == nil {
		c.warnIfTokenExpires(r.Token, r.Service.ID, "service", r.Service.ID)
		c.warnOfMethods(r.Checks...)
	}
	return done(err)
}

func deregisterService(c *call) (any, error) {
	if c.h.shared != nil && c.has("local") {
		return done(c.h.shared.RemoveOwnService(c.r.Context(), c.writeOptions(), c.rest, func(service string) error {
			return c.may(acl.Write, func(*call) (acl.Resource, string, naming) { return acl.Service, service, nameStored })
		}))
	}
	return done(c.h.Local.RemoveService(c.r.Context(), c.writeOptions(), c.rest))
}
