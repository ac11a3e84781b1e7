package zookeeper

import (
	"fmt"

	"github.com/muster-sd/muster/api/zookeeper/internal/jute"
	"github.com/muster-sd/muster/internal/audit"
	"github.com/muster-sd/muster/kv/znode"
)

// audit completes a record with the connection's identity and adds it to the audit log.
func (c *conn) audit(a access, r audit.Record) {
	log := c.server.config.Audit
	if log == nil {
		return
	}
	r.Protocol, r.Source = "zookeeper", c.socket.RemoteAddr().String()
	if _, unresolved := a.Permissions.(fixedPermissions); a.Permissions != nil && !unresolved {
		log.Identify(&r, a.Token())
	}
	for _, id := range a.caller.Identities {
		// Digest identities are not recorded, because a client can claim any digest user name.
		if id.Scheme == znode.SchemeSASL || (id.Scheme == znode.SchemeX509 && r.User == "") {
			r.User = id.ID
		}
	}
	log.Add(r)
}

// auditDenial records a read or watch that the token or the znode's ACL does not allow.
func (c *conn) auditDenial(a access, opcode jute.Opcode, path string) {
	c.audit(a, audit.Record{Operation: opcode.String(), Objects: []string{path}, Result: audit.Denied})
}

// auditRead records a successful read if it returns data below audit_read_prefixes.
func (c *conn) auditRead(a access, r *jute.Request) {
	if r.Opcode == jute.GetData && c.server.config.Audit.RecordsKey(r.Path) {
		c.audit(a, audit.Record{Operation: r.Opcode.String(), Objects: []string{r.Path}, Result: audit.OK})
	}
}

// auditMultiRead audits each part of a multiRead request like a separate read.
func (c *conn) auditMultiRead(a access, tree *znode.Table, parts []jute.Request, denied []bool) {
	for i := 0; i < len(parts) && c.server.config.Audit != nil; i++ {
		if _, code := lookup(tree, a.caller, &parts[i]); denied[i] || code == znode.NoAuth {
			c.auditDenial(a, parts[i].Opcode, parts[i].Path)
		} else if code == znode.OK {
			c.auditRead(a, &parts[i])
		}
	}
}

// auditLogin records an authentication attempt. The record of a failed attempt names no user or
// token.
func (c *conn) auditLogin(operation string, err error) {
	switch {
	case c.server.config.Audit == nil:
	case err != nil:
		c.audit(access{}, audit.Record{Operation: operation, Result: audit.Denied})
	default:
		c.audit(c.access(), audit.Record{Operation: operation, Result: audit.OK})
	}
}

// auditSession records the start, resumption or end of a session.
func (c *conn) auditSession(operation string, id int64, result audit.Result) {
	if c.server.config.Audit != nil {
		c.audit(c.access(), audit.Record{Operation: operation, Objects: []string{fmt.Sprintf("%#x", id)}, Result: result, Routine: true})
	}
}

// auditWrite records a queued write. confirmed reports whether the leader has returned the write's
// outcome. If not, a write that was sent to the leader is recorded with an unknown result.
func (c *conn) auditWrite(w *write, confirmed bool) {
	if c.server.config.Audit == nil {
		return
	}
	r := audit.Record{Operation: w.Opcode.String(), Result: audit.Failed}
	switch {
	case !confirmed && w.needsLog():
		r.Result = audit.Unknown
	case w.outcome.Code == znode.OK:
		r.Result = audit.OK
	case w.outcome.Code == znode.NoAuth:
		r.Result = audit.Denied
	}
	verbs := map[znode.Verb]string{znode.Create: "create ", znode.Delete: "delete ", znode.SetData: "set_data ", znode.Check: "check "}
	for i, op := range w.ops {
		name := op.Path
		// Skip an operation without a path. That happens, for example, if an earlier part of the
		// multi request was rejected.
		if name == "" {
			continue
		}
		if r.Result == audit.OK {
			name += w.outcome.Results[i].Suffix
		}
		if w.Opcode == jute.Multi {
			name = verbs[op.Verb] + name
		}
		r.Objects = append(r.Objects, name)
	}
	c.audit(c.writes.access, r)
}
