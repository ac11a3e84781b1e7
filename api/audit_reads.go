package api

import (
	"net/http"
	"strings"

	"github.com/muster-sd/muster/agent/audit"
	"github.com/muster-sd/muster/health"
)

// auditRead has a request recorded if it can return a value below audit_read_prefixes.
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

// recordsKV reports whether a read of a key or prefix is recorded, under either name that [keyRead] tries.
func (c *call) recordsKV(name string, prefix bool) bool {
	records := c.h.Audit.RecordsKey
	if prefix {
		records = c.h.Audit.RecordsPrefix
	}
	return records(name) || records(strings.TrimPrefix(name, "/"))
}

// auditWatch records a stream of such values when it opens, because it may last for days.
func (c *call) auditWatch(w *watchSet) {
	if c.audit == nil {
		return
	}
	for i, f := range w.items {
		if prefix := f.Kind == health.FollowPrefix; (prefix || f.Kind == health.FollowKey) && c.recordsKV(f.Name, prefix) {
			c.audit.Objects = append(c.audit.Objects, w.labels[i])
		}
	}
	c.audit.always, c.audit.Result = len(c.audit.Objects) > 0, audit.OK
	c.endAudit("")
	c.audit = nil
}
