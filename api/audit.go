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

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/audit"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/session"
)

// auditKind selects which requests of a route the audit log records. The zero value records writes
// and denied requests.
type auditKind uint8

const (
	// auditSecrets marks a route whose reads can return secrets. Its reads are recorded too.
	auditSecrets auditKind = iota + 1
	// auditRoutine marks a route whose writes are periodic, such as session renewals. Their records
	// have Routine set.
	auditRoutine
	// auditNoWrites marks a route that changes nothing, whatever the HTTP method. Only its denied
	// requests are recorded.
	auditNoWrites
)

// auditEntry collects the audit record of a request while the request runs. A call has no
// auditEntry if the audit log is disabled.
type auditEntry struct {
	audit.Record
	// always is true if the request is recorded whatever its result. Otherwise the request is
	// recorded only if it is denied. identified is true once the caller's token has been resolved.
	always, identified bool
	// written is the ACL object that the request stored. If no server returned the stored object,
	// written is the object as it was requested.
	written acl.Row
}

// beginAudit creates the request's audit entry. It uses the route and the method to decide whether
// the request is always recorded, or only if it is denied.
func (c *call) beginAudit() {
	if c.h.Audit == nil {
		return
	}
	kind := c.route.audit
	writes := !reads(c.r.Method) && c.r.Method != http.MethodOptions && kind != auditNoWrites
	c.audit = &auditEntry{always: writes || (kind == auditSecrets && c.r.Method == http.MethodGet)}
	c.audit.Routine = kind == auditRoutine
}

// auditCaller adds the caller's identity to the audit entry of a request that is always recorded.
// It must run before the handler, because the request might delete the caller's own token.
func (c *call) auditCaller() {
	if c.audit == nil {
		return
	}
	if c.auditRead(); c.audit.always {
		c.h.Audit.Identify(&c.audit.Record, c.token())
		c.audit.identified = true
	}
}

// auditObjects sets the names of the affected objects in the audit entry. Handlers call it if the
// request path does not name the objects.
func (c *call) auditObjects(names ...string) {
	if c.audit != nil {
		c.audit.Objects = names
	}
}

// auditResult derives the result in the audit entry from a handler's return values, unless the
// entry already has a result.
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

// endAudit completes the request's audit entry, and adds it to the audit log if the request must be
// recorded. rest is the variable part of the request path, still escaped.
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
	if on, err := strconv.ParseBool(c.value("enable")); err == nil { // a parameter of the maintenance endpoints
		e.Operation += " enable=" + strconv.FormatBool(on)
	}
	if c.route.pattern == tokenPattern && strings.HasSuffix(rest, "/clone") {
		e.Operation += " clone"
	}
	// The result is still empty if the handler has aborted the response.
	e.Result = cmp.Or(e.Result, audit.Unknown)
	if e.Result == audit.OK || e.Result == audit.Unknown {
		e.Grants = auditedGrants(e.written)
	}
	c.h.Audit.Add(e.Record)
}

// auditedVariants returns the names of the KV parameters that are in effect, each preceded by a
// space. It must interpret the parameters exactly as the handlers do. Otherwise the audit log would
// record an operation that did not run.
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

// auditedName returns the name from a request path as the audit log records it. It cuts off the
// parts that may contain a secret.
func auditedName(pattern, name string, result audit.Result) string {
	switch {
	case result != audit.OK && (pattern == tokenPattern || pattern == "/v1/agent/token/*"):
		// The client may have put a token's secret in the path by mistake.
		return name[:min(len(name), auditedIDBytes)] + "..."
	case pattern == "/v1/agent/join/*" && strings.Contains(name, "="):
		// The address holds the settings of a cloud provider, which can include credentials.
		return name[:strings.Index(name, "=")] + "=..."
	}
	return name
}

// auditRefusal records a request that was rejected before its handler ran. rt is nil if no route
// matches. In that case the path is not recorded, because it could contain anything.
func (h *Handler) auditRefusal(r *http.Request, rt *route, rest string) {
	if h.Audit == nil {
		return
	}
	c := &call{h: h, r: r, route: cmp.Or(rt, &route{pattern: "/"})}
	_ = c.parseQuery() // needed to find a token in the query string
	c.audit = &auditEntry{Result: audit.Denied}
	c.endAudit(rest)
}

// auditCommand adds the objects that a command affects to the audit entry, for the commands whose
// objects are named in the request body instead of the path.
func (c *call) auditCommand(cmd any, result health.Result) {
	if c.audit == nil {
		return
	}
	c.audit.describeACL(cmd)
	if result.ACL != nil {
		c.audit.written = *result.ACL
	}
	switch cmd := cmd.(type) {
	case *acl.SetToken:
		if cmd.Create && c.rest != "" { // a clone; c.rest names the source token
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

// auditTxn adds the operations of a transaction to the audit entry. If an operation failed, it also
// sets the entry's result. outcome may be nil.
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

// onNode returns the name of an instance or check in the audit log, in the form NODE/ID. If id is
// empty, it returns only the node's name.
func onNode(node, id string) string {
	if id == "" {
		return node
	}
	return node + "/" + id
}
