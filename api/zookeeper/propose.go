package zookeeper

import (
	"context"
	"strconv"
	"time"

	"github.com/muster-sd/muster/internal/limit/fair"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/znode"
)

// proposal is a batch of one connection's writes on its way to the Raft log.
type proposal struct {
	// ctx is the connection's context.
	ctx   context.Context
	batch znode.Batch
	token string
	// deadline is when the connection is closed if the writes have not completed. They must not
	// enter the Raft log after that time.
	deadline time.Time
	done     chan struct{}
}

// batchKey returns a key that is equal for the proposals that may share a Raft log entry. An entry
// has one token and one deadline, so the key includes the token and the session timeout. A rate
// limit charges an entry to one host, so under a rate limit the key also includes the client's
// host.
func (c *conn) batchKey(token string) string {
	host := ""
	if c.server.config.Store.Limited() {
		host = hostOf(c.socket.RemoteAddr())
	}
	return strconv.FormatInt(c.timeout.Milliseconds(), 10) + " " + host + " " + token
}

// submit executes p, if possible in one Raft log entry with the proposals of other connections.
// bytes is the size of p.
func (c *conn) submit(p *proposal, bytes int) (znode.Written, error) {
	// Publish p for closeSocket. A closed socket tells the client that the outcome of its writes is
	// unknown, and they must not take effect afterwards. closeSocket therefore waits until p has
	// completed or expired.
	p.done = make(chan struct{})
	defer close(p.done)
	defer c.submitted.Store(nil)
	if c.submitted.Store(p); c.ctx.Err() != nil {
		return znode.Written{}, context.Cause(c.ctx)
	}
	written, err := c.server.writes.Do(c.batchKey(p.token), p, len(p.batch.Requests), bytes)
	if err != nil || len(written.Outcomes) > 0 {
		return written, err
	}
	if p.ctx.Err() != nil {
		return znode.Written{}, context.Cause(p.ctx)
	}
	// The log entry that was shared with other connections did not execute the writes, so send them
	// in an entry of their own. That entry can wait for a leader, because the wait ends when this
	// connection does.
	alone, err := c.server.writeEntry(p.ctx, []*proposal{p})
	if err != nil {
		return znode.Written{}, err
	}
	return *alone, nil
}

// closeSocket closes the socket once no write of the connection can enter the log.
func (c *conn) closeSocket() {
	if p := c.submitted.Load(); p != nil {
		select {
		case <-p.done:
		case <-time.After(time.Until(p.deadline)):
		}
	}
	c.disconnect()
}

// sendBatches executes the writes of several connections with the same token in one log entry. A result
// without outcomes means that its writes were not executed.
func (s *Server) sendBatches(ctx context.Context, proposals []*proposal) ([]znode.Written, error) {
	results := make([]znode.Written, len(proposals))
	live, sent := make([]*proposal, 0, len(proposals)), make([]*znode.Written, 0, len(proposals))
	for i, p := range proposals {
		if p.ctx.Err() == nil {
			live, sent = append(live, p), append(sent, &results[i])
		}
	}
	switch len(live) {
	case 0:
		return results, nil
	case 1:
		ctx = live[0].ctx
	default:
		ctx = context.WithValue(ctx, fair.SourceKey{}, fair.Source(live[0].ctx))
	}
	written, err := s.writeEntry(ctx, live)
	switch code := mvcc.CodeOf(err); {
	case len(live) > 1 && (code == mvcc.RetryLater || code == mvcc.RetryElsewhere):
		// The rate limit may apply only to the first client, so each connection retries on its own.
		return results, nil
	case code == mvcc.Expired, err == nil && len(written.Outcomes) == 0:
		// The entry was delayed or lost, and had no effect. Each connection retries on its own,
		// because some clients may have disconnected since.
		return results, nil
	case err != nil:
		return nil, err
	}
	outcomes := written.Outcomes
	for i, p := range live {
		n := len(p.batch.Requests)
		*sent[i], outcomes = znode.Written{Zxid: written.Zxid, Outcomes: outcomes[:n]}, outcomes[n:]
	}
	return results, nil
}

// writeEntry executes proposals in one log entry, before the earliest of their deadlines. The entry
// records the client of the first proposal as its origin.
func (s *Server) writeEntry(ctx context.Context, proposals []*proposal) (*znode.Written, error) {
	batches, deadline := make([]znode.Batch, len(proposals)), proposals[0].deadline
	for i, p := range proposals {
		batches[i] = p.batch
		if p.deadline.Before(deadline) {
			deadline = p.deadline
		}
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	return s.config.Store.Write(ctx, proposals[0].token, &znode.Write{Batches: batches})
}
