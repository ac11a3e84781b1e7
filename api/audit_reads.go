package api

import (
	"net/http"
	"strings"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/audit"
)

// auditRead marks a GET request to be recorded if it can return the value of a key under one of the
// prefixes in the audit_read_prefixes setting.
func (c *call) auditRead() {
	if c.r.Method != http.MethodGet {
		return
	}
	switch e, log := c.audit, c.h.Audit; c.route.pattern {
	case "/v1/kv/*":
		e.always = !c.has("keys") && c.recordsKV(c.rest, c.recursive())
	case "/v1/etcd/key":
		e.always, e.Objects = log.RecordsKey(c.value("key")), []string{c.value("key")}
	case "/v1/zookeeper/node":
		e.always, e.Objects = log.RecordsKey(c.value("path")), []string{c.value("path")}
	}
}

// recordsKV reports whether the audit log records reads of a KV key or prefix. It checks the name
// both with and without its leading slash, because [keyRead] tries both.
func (c *call) recordsKV(name string, prefix bool) bool {
	records := c.h.Audit.RecordsKey
	if prefix {
		records = c.h.Audit.RecordsPrefix
	}
	return records(name) || records(strings.TrimPrefix(name, "/"))
}

// auditWatch records a change stream that watches keys under audit_read_prefixes. It writes the
// record when the stream opens instead of when it ends, because a stream can last for days.
func (c *call) auditWatch(w *watchSet) {
	if c.audit == nil {
		return
	}
	for i, f := range w.items {
		if prefix := f.Kind == health.WatchPrefix; (prefix || f.Kind == health.WatchKey) && c.recordsKV(f.Name, prefix) {
			c.audit.Objects = append(c.audit.Objects, w.labels[i])
		}
	}
	c.audit.always, c.audit.Result = len(c.audit.Objects) > 0, audit.OK
	c.endAudit("")
	c.audit = nil
}
