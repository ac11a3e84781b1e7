package zookeeper

import (
	"errors"
	"fmt"
	"time"

	"github.com/muster-sd/muster/api/zookeeper/internal/jute"
	"github.com/muster-sd/muster/internal/coalesce"
	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/kv/znode"
)

// writeQueue holds consecutive writes of a connection, which share a log entry.
type writeQueue struct {
	// access holds the permissions for all queued writes. It is resolved once, when the first write
	// is queued.
	access access
	queued []write
	bytes  int
}

// write is a queued request.
type write struct {
	jute.Header
	ops znode.Request
	// outcome is the write's result. If the write was rejected before it reached the Raft log,
	// outcome already holds the error while the write is queued.
	outcome znode.Outcome
}

func (q *writeQueue) full() bool {
	return len(q.queued) >= coalesce.BatchCount || q.bytes >= coalesce.BatchBytes
}

// queueWrite translates and authorizes a request.
func (c *conn) queueWrite(r *jute.Request) {
	q := &c.writes
	if len(q.queued) == 0 {
		q.access = c.access()
		for _, id := range q.access.caller.Identities {
			q.bytes += identitySize(id)
		}
	}
	w, parts := write{Header: r.Header}, r.Parts
	if w.Opcode != jute.Multi {
		parts = []jute.Request{*r}
	}
	w.ops = make(znode.Request, len(parts))
	size := 0
	for i := 0; i < len(parts) && w.outcome.Code == znode.OK; i++ {
		op := &w.ops[i]
		*op = translate(&parts[i], q.access.caller, w.Opcode == jute.Multi)
		switch size += opSize(op); {
		case op.Verb == znode.Fail && i == 0:
			w.outcome.Code = op.Code
		case size > maxWriteBytes:
			w.outcome = znode.Outcome{Code: znode.BadArguments, Failed: i}
		case c.denied(q.access.CheckOp(op)):
			w.outcome = znode.Outcome{Code: znode.NoAuth, Failed: i}
		}
	}
	q.queued = append(q.queued, w)
	q.bytes += size
}

// needsLog reports whether a queued write must be sent to the Raft log. A write that was already
// rejected, or has no operations, is not sent.
func (w *write) needsLog() bool { return w.outcome.Code == znode.OK && len(w.ops) > 0 }

func opSize(op *znode.Op) int {
	size := opOverhead + len(op.Path) + len(op.Data)
	for _, g := range op.ACL {
		size += identitySize(g.Identity)
	}
	return size
}

func identitySize(id znode.Identity) int { return grantOverhead + len(id.Scheme) + len(id.ID) }

// commit executes the queued writes and appends their replies. An error closes the connection,
// which is how ZooKeeper clients learn that an outcome is unknown.
func (c *conn) commit() error {
	q := &c.writes
	if len(q.queued) == 0 {
		return nil
	}
	c.flush() // send earlier replies now, before waiting for Raft
	outcomes, err := c.propose()
	if err != nil {
		for _, w := range q.queued {
			c.auditWrite(&w, false)
		}
		return err
	}
	for _, w := range q.queued {
		if w.needsLog() {
			w.outcome, outcomes = outcomes[0], outcomes[1:]
		}
		c.auditWrite(&w, true)
		c.replyToWrite(&w)
	}
	clear(q.queued)
	*q = writeQueue{queued: q.queued[:0]}
	return nil
}

// propose sends the queued writes that were not rejected to the leader. It returns their outcomes
// once this server's tree includes them.
func (c *conn) propose() ([]znode.Outcome, error) {
	q := &c.writes
	batch := znode.Batch{Session: c.session, Caller: q.access.caller}
	for _, w := range q.queued {
		if w.needsLog() {
			batch.Requests = append(batch.Requests, w.ops)
		}
	}
	if len(batch.Requests) == 0 {
		return nil, c.confirmSession()
	}
	var written znode.Written
	err := c.callLeader(func() (zxid int64, err error) {
		written, err = c.submit(&proposal{ctx: c.ctx, batch: batch, token: q.access.Token(), deadline: time.Now().Add(c.requestTimeout())}, q.bytes)
		return written.Zxid, err
	})
	if err != nil {
		return nil, fmt.Errorf("a write was not confirmed: %w", err)
	}
	return written.Outcomes, nil
}

// codeFull is the code that clients get if the tree has reached its quota. It is ZooKeeper's
// SystemError, because clients before ZooKeeper 3.7 crash on QuotaExceeded.
const codeFull znode.Code = -1

var errQuota = errors.New("the tree has reached the leader's zookeeper.quota_bytes, or the servers' memory limit (limits.memory_bytes); delete data or raise the limit")

func (c *conn) replyToWrite(w *write) {
	code := w.outcome.Code
	if code == znode.QuotaExceeded {
		c.server.quotaWarnings.Do(func() { c.warn(incident.ClientLimited, "refused a ZooKeeper write", errQuota) })
		code, w.outcome.Code = codeFull, codeFull
	}
	c.beginReply(w.Header, nil)
	switch {
	case w.Opcode == jute.Multi:
		c.encodeMulti(w)
		code = znode.OK // a multi reports errors in its parts, not in its header
	case code == znode.OK:
		c.encodeResult(&w.ops[0], w.outcome.Results[0])
	}
	c.endReply(code)
}

func (c *conn) encodeMulti(w *write) {
	for i := range w.ops {
		switch {
		case w.outcome.Code == znode.OK:
			c.out.Part(resultOpcode(&w.ops[i]))
			c.encodeResult(&w.ops[i], w.outcome.Results[i])
		case i < w.outcome.Failed:
			c.out.FailedPart(znode.OK)
		case i == w.outcome.Failed:
			c.out.FailedPart(w.outcome.Code)
		default:
			c.out.FailedPart(znode.RuntimeInconsistency)
		}
	}
	c.out.EndParts()
}

func (c *conn) encodeResult(op *znode.Op, result znode.OpResult) {
	if op.Verb == znode.Create {
		c.out.String(op.Path + result.Suffix)
	}
	if result.Stat != nil {
		c.out.Stat(*result.Stat)
	}
}
