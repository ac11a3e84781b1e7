package api

import (
	"cmp"
	"math"
	"net/http"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// nodeCoordinate is the JSON form of a node's network coordinate.
type nodeCoordinate struct {
	Node    string
	Segment string
	Coord   coordinate
}

// coordinate is a position in the Vivaldi coordinate system. The distance between two coordinates
// estimates their round-trip time, in seconds.
type coordinate struct {
	Vec        []float64
	Error      float64
	Adjustment float64
	Height     float64
}

func newNodeCoordinate(c *catalog.Coordinate) nodeCoordinate {
	return nodeCoordinate{Node: c.Node, Coord: coordinate{Vec: c.Vec[:], Error: c.Error, Adjustment: c.Adjustment, Height: c.Height}}
}

// requireCoordinates wraps a handler so that it responds with status 401 if the configuration
// disables network coordinates.
func requireCoordinates(serve handler) handler {
	return func(c *call) (any, error) {
		if c.h.Config.NoCoordinates {
			return nil, refuse(http.StatusUnauthorized, "Coordinate support disabled")
		}
		return serve(c)
	}
}

// coordinateDatacenters lists the WAN coordinates of the servers, by datacenter.
func coordinateDatacenters(c *call) (any, error) {
	reader, err := c.viewer()
	if err != nil {
		return nil, err
	}
	known, err := c.h.Federation.Coordinates(c.r.Context())
	if err != nil {
		return nil, err
	}
	type area struct {
		Datacenter, AreaID string
		Coordinates        []nodeCoordinate
	}
	out := make([]area, len(known))
	for i, dc := range known {
		out[i] = area{dc.Datacenter, "wan", []nodeCoordinate{}}
		for _, at := range dc.Servers {
			if reader.canRead(acl.Node, at.Node) {
				out[i].Coordinates = append(out[i].Coordinates, newNodeCoordinate(&at))
			}
		}
	}
	return out, nil
}

// originCoordinate returns the coordinate of an agent that has not measured any round trip yet: the
// origin, with the maximum error estimate (Dabek et al., Vivaldi, 2004).
func originCoordinate() coordinate {
	return coordinate{Vec: make([]float64, catalog.Dimensions), Error: 1.5, Height: 1e-5}
}

func coordinateNodes(c *call) (any, error) {
	found, meta, err := readAndSetMeta[[]*catalog.Coordinate](c, &catalog.Coordinates{Node: c.rest}, false)
	if err != nil {
		return nil, err
	}
	if c.value("segment") != "" {
		return []nodeCoordinate{}, nil // Muster has no network segments
	}
	return cacheable{meta, func() any { return lazily(found, newNodeCoordinate, nil) }}, nil
}

// coordinateNode returns the coordinate of one node, as a list with one element.
func coordinateNode(c *call) (any, error) {
	if c.rest == "" {
		return absent{}, nil
	}
	found, _, err := readAndSetMeta[[]*catalog.Coordinate](c, &catalog.Coordinates{Node: c.rest}, false)
	if err == nil && len(found) == 0 {
		return absent{}, nil
	}
	return lazily(found, newNodeCoordinate, nil), err
}

// updateCoordinate stores the network coordinate of a node. If the node does not exist, the request
// succeeds without storing anything.
func updateCoordinate(c *call) (any, error) {
	var body struct {
		Datacenter, Node, Segment string
		Coord                     *coordinate
	}
	if err := c.decode(&body); err != nil {
		return nil, hintTenancy(err)
	}
	switch {
	case body.Node == "":
		return nil, badRequest(textMissingNode)
	case body.Coord == nil:
		return nil, badRequest("Missing Coord")
	case len(body.Coord.Vec) != catalog.Dimensions:
		return nil, badRequestAs500("incompatible coordinate")
	}
	at := catalog.Coordinate{Node: body.Node, Vec: [catalog.Dimensions]float64(body.Coord.Vec), Error: body.Coord.Error,
		Adjustment: body.Coord.Adjustment, Height: body.Coord.Height}
	if _, err := c.apply(cmp.Or(body.Datacenter, c.datacenter()), &catalog.SetCoordinates{Coordinates: []catalog.Coordinate{at}}); err != nil {
		return nil, err
	}
	return empty{}, nil
}

// near returns a cacheable response whose body is build(rows). If the request has ?near, the rows
// are first sorted by their distance from the node that the parameter names. node returns the node
// name of a row.
func near[Row any, T translatable](c *call, o mvcc.ReadOptions, meta mvcc.Meta, rows []Row, node func(Row) string, build func([]Row) lazyList[T]) any {
	sorted, order := nearOrder(c, o, rows, node)
	return orderedCacheable{cacheable{meta, func() any { return translated(c, build(sorted())) }}, order}
}

// sortedNear returns the items of list ordered by estimated round-trip time from the node in ?near.
// It does not modify list. Nodes without a coordinate come last. If the node in ?near has no
// coordinate, the order is unchanged.
func sortedNear[T any](c *call, o mvcc.ReadOptions, list []T, node func(T) string) []T {
	sorted, _ := nearOrder(c, o, list, node)
	return sorted()
}

// nearOrder reads the coordinates that [sortedNear] needs, but does not sort yet. It returns a
// function that does the sorting, and a rowOrder that identifies the resulting order for the
// response cache.
func nearOrder[T any](c *call, o mvcc.ReadOptions, list []T, node func(T) string) (sorted func() []T, _ rowOrder) {
	unchanged := func() []T { return list }
	from := c.value("near")
	if from == "_agent" {
		from = c.nearAgent()
	}
	if from == "" {
		return unchanged, rowOrder{}
	}
	// The result came from the agent's cache because the servers do not respond. Coordinates are
	// not cached, and reading them would wait for the servers.
	if c.cached && !c.isRemote() {
		return func() []T { return originFirst(list, from, node) }, rowOrder{originFirst: true}
	}
	o.Index, o.Wait = 0, 0
	q := new(catalog.Coordinates)
	if len(list) <= maxNamedCoordinates {
		nodes := append(make([]string, 0, 1+len(list)), from)
		for _, item := range list {
			nodes = append(nodes, node(item))
		}
		q = catalog.CoordinatesAmong(nodes)
	}
	all, meta, err := read[[]*catalog.Coordinate](c, o, q)
	if err != nil {
		return unchanged, rowOrder{}
	}
	i := slices.IndexFunc(all, func(at *catalog.Coordinate) bool { return catalog.SameName(at.Node, from) })
	if i < 0 {
		return unchanged, rowOrder{}
	}
	return func() []T { return byDistance(list, node, all[i], all) }, rowOrder{index: meta.Index, epoch: meta.Epoch}
}

// byDistance returns a copy of list that is ordered by the distance of its nodes from origin.
func byDistance[T any](list []T, node func(T) string, origin *catalog.Coordinate, all []*catalog.Coordinate) []T {
	far := make(map[string]float64, len(all))
	for _, at := range all {
		far[at.Node] = origin.Distance(at)
	}
	// The estimate of a node's distance from itself is above zero, because it includes the node's
	// height twice.
	far[origin.Node] = 0
	distance := func(item T) float64 {
		if d, ok := far[node(item)]; ok {
			return d
		}
		return math.Inf(1)
	}
	return slices.SortedStableFunc(slices.Values(list), func(a, b T) int { return cmp.Compare(distance(a), distance(b)) })
}

// originFirst returns a copy of list in which the items on the node named origin come first.
func originFirst[T any](list []T, origin string, node func(T) string) []T {
	var here, others []T
	for _, item := range list {
		if catalog.SameName(node(item), origin) {
			here = append(here, item)
		} else {
			others = append(others, item)
		}
	}
	return append(here, others...)
}
