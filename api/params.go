package api

import (
	"context"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/memory"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

// call is one request on its way through its handler.
type call struct {
	h     *Handler
	w     http.ResponseWriter
	r     *http.Request
	route *route
	rule  aclRule
	// query is nil if the request has none.
	query url.Values
	// filterTags are the tags that the filter parameter requires, once it has been parsed.
	filterTags []string
	// rest is what the path's variable stands for.
	rest string
	// index and length are values of headers, which live as long as the call.
	index, length [1]string
	// streams is whether the answer was sent bit by bit.
	streams bool
	// cached is set if no server has confirmed the result.
	cached bool
	// fallsBack is set if the configuration allows a stale result while the leader fails.
	fallsBack bool
	// control is the Cache-Control header of a request with ?cached.
	control cacheControl
	// reserved is the memory of a large request body, or later of the response.
	reserved *memory.Reservation
	audit    *auditEntry
}

// commonQueries are the queries of one parameter without a value that are asked most.
// Nobody writes to them.
var commonQueries = map[string]url.Values{
	"cached":  {"cached": {""}},
	"keys":    {"keys": {""}},
	"passing": {"passing": {""}},
	"pretty":  {"pretty": {""}},
	"raw":     {"raw": {""}},
	"recurse": {"recurse": {""}},
	"stale":   {"stale": {""}},
}

// parseQuery reads the query string. Clients know one that cannot be read as a
// 500.
func (c *call) parseQuery() error {
	raw := c.r.URL.RawQuery
	if raw == "" {
		return nil
	}
	if query, ok := commonQueries[raw]; ok {
		c.query = query
		return nil
	}
	var err error
	c.query, err = url.ParseQuery(raw)
	if err != nil {
		return refuse(http.StatusInternalServerError, "Cannot read the query string: %v", err)
	}
	return nil
}

// has reports whether a parameter is present, with a value or without.
func (c *call) has(name string) bool {
	_, ok := c.query[name]
	return ok
}

// value is the first value of a parameter, or nothing.
func (c *call) value(name string) string { return c.query.Get(name) }

// datacenter is where the request is to be carried out; empty is here.
func (c *call) datacenter() string {
	if dc := c.value("datacenter"); dc != "" {
		return dc
	}
	return c.value("dc")
}

// token is the secret that counts for the request: the one that came with it, or else the
// agent's default.
func (c *call) token() string {
	if sent := c.sentToken(); sent != "" || c.h.Tokens == nil {
		return sent
	}
	return c.h.Tokens.Default()
}

// passToken gives the request's token on with its context, for what takes no options: the
// server that does it in the end decides again.
func (c *call) passToken() { c.r = c.r.WithContext(mvcc.WithToken(c.r.Context(), c.token())) }

// sentToken is the secret that came with the request, or nothing.
func (c *call) sentToken() string {
	if t := c.value("token"); t != "" {
		return t
	}
	if t := c.r.Header.Get("X-Consul-Token"); t != "" {
		return t
	}
	scheme, rest, _ := strings.Cut(strings.TrimSpace(c.r.Header.Get("Authorization")), " ")
	if !strings.EqualFold(scheme, "bearer") {
		return ""
	}
	first, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
	return first
}

// refuseTenancy refuses namespaces and partitions, which Muster has not: to
// ignore them would mix what the client keeps apart.
func (c *call) refuseTenancy() error {
	for _, t := range []struct{ parameter, header, text string }{
		{"ns", "X-Consul-Namespace", textNoNamespaces},
		{"partition", "X-Consul-Partition", textNoPartitions},
	} {
		if t.parameter == "ns" && c.route.ignoresNamespace {
			continue
		}
		if c.value(t.parameter) != "" {
			return badRequest("Invalid query parameter: %q - %s", t.parameter, t.text)
		}
		if c.r.Header.Get(t.header) != "" {
			return badRequest("Invalid header: %q - %s", t.header, t.text)
		}
	}
	return nil
}

// readOptions reads how the answer is wanted: from where, how fresh, and
// whether it may be waited for.
func (c *call) readOptions() (mvcc.ReadOptions, error) {
	o := mvcc.ReadOptions{Token: c.token()}
	if c.query == nil {
		c.applyDiscoveryMode(&o)
		return o, nil
	}
	o.Datacenter = c.datacenter()
	if err := c.readMode(&o); err != nil {
		return o, err
	}
	if err := c.readPointInTime(&o); err != nil {
		return o, err
	}
	if text := c.value("index"); text != "" {
		index, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return o, badRequest(textInvalidIndex)
		}
		o.Index = index
	}
	wait, err := c.wait()
	if err != nil {
		return o, err
	}
	if o.Index > 0 {
		o.Wait = wait
	}
	return o, nil
}

// readPointInTime reads as of when the answer is wanted.
func (c *call) readPointInTime(o *mvcc.ReadOptions) error {
	if !c.has("at") || !slices.ContainsFunc([]string{"/v1/kv/", "/v1/catalog/", "/v1/health/", "/v1/shares/"}, func(prefix string) bool { return strings.HasPrefix(c.route.pattern, prefix) }) {
		return nil
	}
	for _, name := range []string{"index", "hash", "consistent"} {
		if c.has(name) {
			return badRequest("Conflicting parameters: at cannot be combined with %s", name)
		}
	}
	text := c.value("at")
	index, err := strconv.ParseUint(text, 10, 64)
	if err == nil && index > 0 {
		o.Past.Index = index
		return nil
	}
	// A plus sign that was not escaped arrives as a space.
	at, err := time.Parse(time.RFC3339, strings.ReplaceAll(text, " ", "+"))
	if err != nil || at.UnixMilli() <= 0 {
		return badRequest("Invalid at %q: it must be an index, as in X-Consul-Index, or a time such as 2026-01-31T12:00:00Z (RFC 3339)", text)
	}
	o.Past.At = at.UnixMilli()
	return nil
}

// readMode reads how fresh the answer has to be.
func (c *call) readMode(o *mvcc.ReadOptions) error {
	stale, consistent := c.has("stale"), c.has("consistent")
	if text := c.value("max_stale"); text != "" {
		bound, err := time.ParseDuration(text)
		if err != nil {
			return badRequest("Invalid max_stale value %q", text)
		}
		o.MaxStale, stale = bound, true
	}
	switch {
	case stale && consistent:
		return badRequest(textStaleConsistent)
	case consistent && c.has("cached"):
		return badRequest(textCacheConsistent)
	case stale:
		o.Mode = mvcc.Stale
	case consistent:
		o.Mode = mvcc.Consistent
	case !c.has("leader"):
		c.applyDiscoveryMode(o)
	}
	return nil
}

// applyDiscoveryMode makes a read of catalog or health that did not say how fresh it is to
// be as fresh as the agent's configuration says.
func (c *call) applyDiscoveryMode(o *mvcc.ReadOptions) {
	switch config := &c.h.Config; {
	case !strings.HasPrefix(c.route.pattern, "/v1/catalog/") && !strings.HasPrefix(c.route.pattern, "/v1/health/"):
	case config.DiscoveryMaxStale > 0:
		o.Mode, o.MaxStale = mvcc.Stale, config.DiscoveryMaxStale
	case config.DiscoveryFallbackMaxStale > 0:
		c.fallsBack, o.MaxStale = true, config.DiscoveryFallbackMaxStale
	}
}

// wait is how long the answer may be held back, with jitter.
func (c *call) wait() (time.Duration, error) {
	wait := c.h.Config.DefaultQueryTime
	if text := c.value("wait"); text != "" {
		given, err := time.ParseDuration(text)
		if err != nil {
			return 0, badRequest(textInvalidWait)
		}
		if given > 0 {
			wait = given
		}
	}
	wait = min(wait, c.h.Config.MaxQueryTime)
	return wait + rand.N(wait/jitterShare+1), nil
}

// nodeMeta reads the pairs that nodes must have in their metadata.
func (c *call) nodeMeta() map[string]string {
	pairs := c.query["node-meta"]
	if len(pairs) == 0 {
		return nil
	}
	meta := make(map[string]string, len(pairs))
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, ":")
		meta[key] = value
	}
	return meta
}

// readDrainable puts a question to the agent. If the answer is waited for when the agent
// is told to stop, the question is put again without waiting.
func readDrainable[Q, R any](c *call, o mvcc.ReadOptions, q Q, read func(context.Context, mvcc.ReadOptions, Q) (R, mvcc.Meta, error)) (R, mvcc.Meta, error) {
	client := c.r.Context()
	if o.Index == 0 {
		return read(client, o, q)
	}
	now := o
	now.Index, now.Wait = 0, 0
	if c.h.draining.Err() != nil {
		return read(client, now, q)
	}
	ctx, cancel := context.WithCancel(client)
	defer cancel()
	defer context.AfterFunc(c.h.draining, cancel)()
	answer, meta, err := read(ctx, o, q)
	if err != nil && c.h.draining.Err() != nil && client.Err() == nil {
		return read(client, now, q)
	}
	return answer, meta, err
}

// read answers a query of the state by the type that the query's documentation names.
func read[R any](c *call, o mvcc.ReadOptions, q any) (R, mvcc.Meta, error) {
	answer, meta, err := readDrainable(c, o, q, func(ctx context.Context, o mvcc.ReadOptions, q any) (R, mvcc.Meta, error) {
		return Read[R](ctx, c.reader(o), o, q)
	})
	if o.Past.Asked() && mvcc.CodeOf(err) == mvcc.Invalid {
		err = badRequest("%s", err.Error()) // a moment that has not come
	}
	return answer, meta, err
}

// writeOptions says who asks for a change, and where it belongs. All changes take their
// options from here, so that none goes without its token and origin.
func (c *call) writeOptions() mvcc.WriteOptions {
	return mvcc.WriteOptions{Token: c.token(), Datacenter: c.datacenter(), Origin: mvcc.Origin{
		Node:     c.h.Config.NodeName,
		Address:  c.r.RemoteAddr,
		Endpoint: c.r.Method + " " + strings.TrimSuffix(c.route.pattern, "*"),
	}}
}

// apply carries out a command in a datacenter, which some requests name in their body.
func (c *call) apply(datacenter string, cmd any) (health.Result, error) {
	o := c.writeOptions()
	o.Datacenter = datacenter
	result, err := c.h.Store.Apply(c.r.Context(), o, cmd)
	c.noteWrite(datacenter, err)
	c.auditCommand(cmd, result)
	return result, err
}

// pause waits as long as the options say for a change that cannot come, so that
// clients who watch what Muster does not have do not ask in a loop.
func (c *call) pause(wait time.Duration) {
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-c.r.Context().Done():
	case <-c.h.draining.Done():
	}
}

// boolean reads a parameter that is true without a value. It accepts every spelling of [strconv.ParseBool],
// such as the "True" of Python and .NET.
func (c *call) boolean(name string) (bool, error) {
	text := c.value(name)
	if text == "" {
		return c.has(name), nil
	}
	value, err := strconv.ParseBool(text)
	if err != nil {
		return false, badRequest("Invalid value for %s: %q", name, text)
	}
	return value, nil
}

// enabled is like boolean for a parameter that any other text also enables.
func (c *call) enabled(name string) bool {
	value, err := c.boolean(name)
	return value || err != nil
}
