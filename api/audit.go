package api

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/muster-sd/muster/agent/audit"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/mvcc"
	"github.com/muster-sd/muster/kv/session"
)

// auditKind says how a route's requests differ from the rule that only writes and denials are recorded.
type auditKind uint8

const (
	// auditSecrets: reads can return secrets, and are recorded.
	auditSecrets auditKind = iota + 1
	// auditRoutine: writes are periodic.
	auditRoutine
	// auditNoWrites: the route only reads, whatever the method.
	auditNoWrites
)

// auditEntry collects the audit record of a request. It is nil without an audit log.
type auditEntry struct {
	audit.Record
	// always is set unless only a denial is recorded, and identified once the token has been resolved.
	always, identified bool
	// written is the ACL object as it was stored or, without a response, as it was requested.
	written acl.Row
}

// beginAudit decides whether a request is recorded.
func (c *call) beginAudit() {
	if c.h.Audit == nil {
		return
	}
	kind := c.route.audit
	writes := !reads(c.r.Method) && c.r.Method != http.MethodOptions && kind != auditNoWrites
	c.audit = &auditEntry{always: writes || (kind == auditSecrets && c.r.Method == http.MethodGet)}
	c.audit.Routine = kind == auditRoutine
}

// auditCaller resolves the token of a recorded request before it runs, because a write may delete it.
func (c *call) auditCaller() {
	if c.audit == nil {
		return
	}
	if c.auditRead(); c.audit.always {
		c.h.Audit.Identify(&c.audit.Record, c.token())
		c.audit.identified = true
	}
}

// auditObjects names the objects of a request whose path does not.
func (c *call) auditObjects(names ...string) {
	if c.audit != nil {
		c.audit.Objects = names
	}
}

// auditResult sets the result from that of a handler.
func (c *call) auditResult(value any, err error) {
	if c.audit == nil || c.audit.Result != "" {
		return
	}
	c.audit.Result = audit.OK
	_, missing := value.(absent)
	if done, ok := value.(bool); missing || (ok && !done) {
		c.audit.Result = audit.Failed
	}
	if err == nil {
		return
	}
	switch status, _ := statusOf(err); {
	case status == http.StatusForbidden:
		c.audit.Result = audit.Denied
	case mvcc.CodeOf(err) == mvcc.Timeout, errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		c.audit.Result = audit.Unknown
	default:
		c.audit.Result = audit.Failed
	}
}

// endAudit records a request. rest is the escaped variable of its path.
func (c *call) endAudit(rest string) {
	e := c.audit
	if e == nil || (!e.always && e.Result != audit.Denied) {
		return
	}
	if !e.identified {
		c.h.Audit.Identify(&e.Record, c.token())
	}
	if name, err := url.PathUnescape(rest); e.Objects == nil && err == nil && (name != "" || c.recursive()) {
		e.Objects = []string{auditedName(c.route.pattern, name, e.Result)}
	}
	e.Protocol, e.Source, e.Datacenter = "http", c.r.RemoteAddr, c.value("dc")
	e.User = audit.CertificateName(c.r.TLS)
	e.Operation = c.r.Method + " " + strings.TrimSuffix(c.route.pattern, "/*") + c.auditedVariants()
	if on, err := strconv.ParseBool(c.value("enable")); err == nil { // maintenance mode
		e.Operation += " enable=" + strconv.FormatBool(on)
	}
	if c.route.pattern == tokenPattern && strings.HasSuffix(rest, "/clone") {
		e.Operation += " clone"
	}
	e.Result = cmp.Or(e.Result, audit.Unknown) // the handler has aborted the response
	if e.Result == audit.OK || e.Result == audit.Unknown {
		e.Grants = auditedGrants(e.written)
	}
	c.h.Audit.Add(e.Record)
}

// auditedVariants returns the names of the KV parameters that are in effect, each after a space.
// It must interpret them as the handlers do, or the log would record an operation that did not run.
func (c *call) auditedVariants() string {
	var variants string
	if c.recursive() {
		variants += " recurse"
	}
	if c.has("acquire") {
		variants += " acquire"
	}
	if c.has("release") {
		variants += " release"
	}
	if c.enabled("purge") {
		variants += " purge"
	}
	return variants
}

const tokenPattern = "/v1/acl/token/*"

// auditedName returns the name in a path, without the parts that may be a secret.
func auditedName(pattern, name string, result audit.Result) string {
	switch {
	case result != audit.OK && (pattern == tokenPattern || pattern == "/v1/agent/token/*"): // a secret by mistake
		return name[:min(len(name), auditedIDBytes)] + "..."
	case pattern == "/v1/agent/join/*" && strings.Contains(name, "="): // the settings of a cloud provider
		return name[:strings.Index(name, "=")] + "=..."
	}
	return name
}

// auditRefusal records a request that was refused before its route was served. If rt is nil, the
// path is not recorded, because it may be anything.
func (h *Handler) auditRefusal(r *http.Request, rt *route, rest string) {
	if h.Audit == nil {
		return
	}
	c := &call{h: h, r: r, route: cmp.Or(rt, &route{pattern: "/"})}
	_ = c.parseQuery() // without it, the token in the query is not resolved
	c.audit = &auditEntry{Record: audit.Record{Result: audit.Denied}}
	c.endAudit(rest)
}

// auditCommand names the objects of a command that came in the body.
func (c *call) auditCommand(cmd any, result health.Result) {
	if c.audit == nil {
		return
	}
	c.audit.describeACL(cmd, result.ACL)
	switch cmd := cmd.(type) {
	case *acl.SetToken:
		if cmd.Create && c.rest != "" { // a clone, whose source has been read
			c.auditObjects(c.rest, cmd.Token.Accessor)
		} else if cmd.Create {
			c.auditObjects(cmd.Token.Accessor)
		}
	case *acl.Bootstrap:
		if result.ACL != nil {
			c.auditObjects(cmd.Token.Accessor)
		}
	case *acl.Login:
		if c.auditObjects(cmd.AuthMethod); result.ACL != nil {
			c.audit.Accessor = cmd.Accessor
		}
	case *acl.Logout:
		c.auditObjects(cmd.Accessor)
	case *acl.SetPolicy:
		c.auditObjects(cmd.Policy.Name)
	case *acl.SetRole:
		c.auditObjects(cmd.Role.Name)
	case *acl.SetAuthMethod:
		c.auditObjects(cmd.Method.Name)
	case *acl.SetBindingRule:
		c.auditObjects(cmd.Rule.ID)
	case *session.Create:
		c.auditObjects(cmd.Session.ID)
	case *prepared.Create:
		c.auditObjects(cmp.Or(cmd.Query.Name, cmd.Query.ID))
	case *catalog.SetCoordinates:
		c.auditObjects(cmd.Coordinates[0].Node)
	case *catalog.Deregister:
		c.auditObjects(onNode(cmd.Node, cmp.Or(cmd.ServiceID, cmd.CheckID)))
	case *health.Register:
		c.auditObjects(registered(cmd)...)
	}
}

// auditTxn names the objects of a transaction, and sets its result. outcome may be nil.
func (c *call) auditTxn(t *health.Transaction, outcome *health.Outcome) {
	if c.audit == nil {
		return
	}
	c.audit.always = !t.ReadOnly()
	for _, op := range t.Ops {
		var name string
		switch {
		case op.KV != nil:
			name = "kv " + string(op.KV.Verb) + " " + op.KV.Key
			c.audit.always = c.audit.always || c.recordsKV(op.KV.Key, op.KV.Verb == kv.VerbGetTree)
		case op.Node != nil:
			name = "node " + string(op.Node.Verb) + " " + op.Node.Node.Name
		case op.Service != nil:
			name = "service " + string(op.Service.Verb) + " " + onNode(op.Service.Service.Node, op.Service.Service.ID)
		case op.Check != nil:
			name = "check " + string(op.Check.Verb) + " " + onNode(op.Check.Check.Node, op.Check.Check.ID)
		}
		c.audit.Objects = append(c.audit.Objects, name)
	}
	if outcome == nil || len(outcome.Errors) == 0 {
		return
	}
	c.audit.Result = audit.Failed
	if slices.ContainsFunc(outcome.Errors, func(e health.TxnError) bool { return strings.HasPrefix(e.Text, "Permission denied") }) {
		c.audit.Result = audit.Denied
	}
}

func registered(r *health.Register) []string {
	names := []string{r.Node.Name}
	if r.Service != nil {
		names = append(names, onNode(r.Node.Name, r.Service.ID))
	}
	for i := range r.Checks {
		names = append(names, onNode(r.Node.Name, r.Checks[i].ID))
	}
	return names
}

// onNode names an instance or check of a node or, without an ID, the node.
func onNode(node, id string) string {
	if id == "" {
		return node
	}
	return node + "/" + id
}
