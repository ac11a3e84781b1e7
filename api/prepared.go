package api

import (
	"cmp"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"uuid"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Error messages about prepared queries that clients compare.
const (
	textNoQuery   = "Query not found"
	textNoQueryID = "failed prepared query lookup: index error: UUID must be 36 characters"
)

// uuidLength is the length of a UUID in text form.
const uuidLength = 36

// preparedQuery is the JSON form of a prepared query, in both requests and responses.
type preparedQuery struct {
	ID          string
	Name        string
	Session     string
	Token       string
	Template    preparedTemplate
	Service     preparedService
	DNS         preparedDNS
	CreateIndex uint64
	ModifyIndex uint64
}

type preparedTemplate struct {
	Type            string
	Regexp          string
	RemoveEmptyTags bool
}

type preparedDNS struct{ TTL string }

type preparedService struct {
	Service        string
	SamenessGroup  string
	Failover       preparedFailover
	OnlyPassing    bool
	IgnoreCheckIDs []string
	Near           string
	Tags           []string
	NodeMeta       map[string]string
	ServiceMeta    map[string]string
	Connect        bool
	Peer           string
	IncludeAll     bool
}

type preparedFailover struct {
	NearestN            int
	Datacenters         []string
	Targets             []preparedTarget
	SkipLocalDatacenter bool
}

type preparedTarget struct{ Datacenter, Peer, Partition, Namespace string }

func newPreparedQuery(q *prepared.Query) preparedQuery {
	s, f := &q.Service, &q.Service.Failover
	out := preparedQuery{ID: q.ID, Name: q.Name, Session: q.Session, Token: string(q.Token), Template: preparedTemplate(q.Template),
		DNS: preparedDNS{q.TTL}, CreateIndex: q.CreateIndex, ModifyIndex: q.ModifyIndex,
		Service: preparedService{Service: s.Service, SamenessGroup: s.SamenessGroup, OnlyPassing: s.OnlyPassing,
			Failover:       preparedFailover{NearestN: f.NearestN, Datacenters: f.Datacenters, SkipLocalDatacenter: f.SkipLocalDatacenter},
			IgnoreCheckIDs: s.IgnoreCheckIDs, Near: s.Near, Tags: s.Tags, NodeMeta: s.NodeMeta, ServiceMeta: s.ServiceMeta,
			Connect: s.Connect, Peer: s.Peer, IncludeAll: s.IncludeAll}}
	for _, t := range f.Targets {
		out.Service.Failover.Targets = append(out.Service.Failover.Targets, preparedTarget(t))
	}
	return out
}

// query converts a request body to the prepared query that is to be stored under id.
func (q *preparedQuery) query(id string) prepared.Query {
	s, f := &q.Service, &q.Service.Failover
	out := prepared.Query{ID: id, Name: q.Name, Session: q.Session, Token: acl.Secret(q.Token), Template: prepared.Template(q.Template), TTL: q.DNS.TTL,
		Service: prepared.Service{Service: s.Service, SamenessGroup: s.SamenessGroup, OnlyPassing: s.OnlyPassing,
			Failover:       prepared.Failover{NearestN: f.NearestN, Datacenters: f.Datacenters, SkipLocalDatacenter: f.SkipLocalDatacenter},
			IgnoreCheckIDs: s.IgnoreCheckIDs, Near: s.Near, Tags: s.Tags, NodeMeta: s.NodeMeta, ServiceMeta: s.ServiceMeta,
			Connect: s.Connect, Peer: s.Peer, IncludeAll: s.IncludeAll}}
	for _, t := range f.Targets {
		out.Service.Failover.Targets = append(out.Service.Failover.Targets, prepared.Target(t))
	}
	return out
}

func createQuery(c *call) (any, error) {
	var body preparedQuery
	if err := c.decode(&body); err != nil {
		return nil, err
	}
	if body.ID != "" {
		return nil, badRequestAs500("ID must be empty when creating a new prepared query")
	}
	id := uuid.NewV4().String()
	if _, err := c.apply(c.datacenter(), &prepared.Create{Query: body.query(id)}); err != nil {
		return nil, err
	}
	return struct{ ID string }{id}, nil
}

// updateQuery replaces the prepared query whose ID is in the path. It ignores an ID in the request
// body.
func updateQuery(c *call) (any, error) {
	var body preparedQuery
	if err := c.decode(&body); err != nil {
		return nil, err
	}
	return c.changeQuery(&prepared.Update{Query: body.query(c.id())})
}

func deleteQuery(c *call) (any, error) { return c.changeQuery(&prepared.Delete{ID: c.id()}) }

func (c *call) changeQuery(cmd any) (any, error) {
	if len(c.rest) != uuidLength {
		return nil, badRequestAs500("Prepared Query lookup failed: " + textNoQueryID)
	}
	if _, err := c.apply(c.datacenter(), cmd); err != nil {
		return nil, err
	}
	return empty{}, nil
}

func listQueries(c *call) (any, error) {
	found, _, err := readAndSetMeta[[]*prepared.Query](c, &prepared.List{}, true)
	if err != nil {
		return nil, err
	}
	out := make([]preparedQuery, len(found))
	for i, q := range found {
		out[i] = newPreparedQuery(q)
	}
	return out, nil
}

// readQuery returns one prepared query, as a list with one element.
func readQuery(c *call) (any, error) {
	if len(c.rest) != uuidLength {
		return nil, badRequestAs500(textNoQueryID)
	}
	o, err := c.readOptions()
	if err != nil {
		return nil, err
	}
	found, meta, err := read[*prepared.Query](c, o, &prepared.Lookup{ID: c.id()})
	if err != nil {
		return nil, err
	}
	if found == nil {
		return nil, c.noQuery(meta)
	}
	c.setMeta(meta, true)
	return []preparedQuery{newPreparedQuery(found)}, nil
}

// noQuery sets the index header, and returns the 404 error for a prepared query that does not
// exist.
func (c *call) noQuery(meta mvcc.Meta) error {
	c.setMeta(mvcc.Meta{Index: meta.Index}, false)
	return refuse(http.StatusNotFound, textNoQuery)
}

func newReadMeta(m mvcc.Meta) readMeta {
	return readMeta{Index: max(m.Index, 1), LastContact: m.LastContact.Nanoseconds(), KnownLeader: m.KnownLeader,
		ConsistencyLevel: valueOf(m.Mode)[0], ResultsFilteredByACLs: m.Filtered}
}

// explainQuery returns the prepared query that a name resolves to. If the query is a template, its
// variables are filled in.
func explainQuery(c *call) (any, error) {
	o, err := c.nonBlockingOptions()
	if err != nil {
		return nil, err
	}
	found, meta, err := read[*prepared.Query](c, o, &prepared.Explain{Name: c.rest})
	if err != nil {
		return nil, err
	}
	if found == nil {
		return nil, c.noQuery(meta)
	}
	c.setMeta(meta, true)
	return struct {
		Query preparedQuery
		readMeta
	}{newPreparedQuery(found), newReadMeta(meta)}, nil
}

// executeQuery runs a prepared query, and returns the instances that it finds. If the query sorts
// by distance, the nearest instances come first.
func executeQuery(c *call) (any, error) {
	o, err := c.nonBlockingOptions()
	if err != nil {
		return nil, err
	}
	pick, err := c.pick()
	if err != nil {
		return nil, err
	}
	limit := 0
	if text := c.value("limit"); text != "" {
		if limit, err = strconv.Atoi(text); err != nil {
			return nil, badRequestAs500("Bad limit: %v", err)
		}
	}
	found, meta, err := readDiscovery[*prepared.Found](c, o, &prepared.Execute{Name: c.rest, Near: c.value("near"),
		Agent: c.nearAgent(), Failover: true, Address: c.source(), Connect: c.enabled("connect")})
	if err != nil {
		return nil, err
	}
	if found == nil {
		return nil, c.noQuery(meta)
	}
	if err := found.Err(); err != nil {
		return nil, err
	}
	c.setMeta(meta, true)
	found = new(*found) // copy the shared result before changing it
	caller := found.Caller()
	caller.Host = c.h.Config.Host
	found.Entries = health.Publish(found.Entries, caller)
	entries := slices.DeleteFunc(found.Ordered(rand.Shuffle), func(e *health.Entry) bool { return e.IsInternalToOtherHost(caller.Host) })
	if pick > 0 {
		entries = pickFound(found, caller, entries, pick, limit)
	} else if limit > 0 && limit < len(entries) {
		entries = entries[:limit]
	}
	datacenter := cmp.Or(found.Datacenter, c.targetDatacenter())
	nodes := lazily(entries, func(e *health.Entry) *serviceEntry {
		shown := translateIf(c.translates(datacenter), newServiceEntry(e, datacenter))
		if len(e.Checks) == 0 {
			shown.Checks = nil // clients expect null here
		}
		return shown
	}, nil)
	return struct {
		Service    string
		Nodes      lazyList[*serviceEntry]
		DNS        preparedDNS
		Datacenter string
		PeerName   string
		Failovers  int
		readMeta
	}{Service: found.Service, Nodes: nodes, DNS: preparedDNS{found.TTL}, Datacenter: datacenter, Failovers: found.Failovers, readMeta: newReadMeta(meta)}, nil
}

// source returns the client's IP address. If the request came through proxies, that is the first
// address in the X-Forwarded-For header.
func (c *call) source() string {
	if first, _, _ := strings.Cut(c.r.Header.Get("X-Forwarded-For"), ","); strings.TrimSpace(first) != "" {
		return strings.TrimSpace(first)
	}
	host, _, err := net.SplitHostPort(c.r.RemoteAddr)
	if err != nil {
		return "" // a Unix socket
	}
	return host
}
