package zookeeper

import (
	"context"
	"strconv"
	"time"

	"github.com/muster-sd/muster/kv/znode"
)

// proposal holds the writes of one connection.
type proposal struct {
	batch znode.Batch
	token string
	// deadline is when the connection is closed. The writes must not enter the log afterwards.
	deadline time.Time
	done     chan struct{}
}

// submit executes a proposal of a size in bytes. It shares a log entry only with sessions that have the
// same token and timeout, because the earliest deadline applies to the whole entry.
func (c *conn) submit(p *proposal, bytes int) (znode.Written, error) {
	// Closing the socket reports an unknown outcome, so it waits until the writes are completed or expired.
	p.done = make(chan struct{})
	defer close(p.done)
	defer c.submitted.Store(nil)
	if c.submitted.Store(p); c.ctx.Err() != nil {
		return znode.Written{}, context.Cause(c.ctx)
	}
	return c.server.writes.Do(strconv.FormatInt(c.timeout.Milliseconds(), 10)+" "+p.token, p, len(p.batch.Requests), bytes)
}

// closeSocket closes the socket once no write of the connection can enter the log.
func (c *conn) closeSocket() {
	if p := c.submitted.Load(); p != nil {
		select {
		case <-p.done:
		case <-time.After(time.Until(p.deadline)):
		}
	}
	c.socket.Close()
}

// sendBatches executes the writes of several connections with the same token in one log entry.
func (s *Server) sendBatches(ctx context.Context, proposals []*proposal) ([]znode.Written, error) {
	batches, deadline := make([]znode.Batch, len(proposals)), proposals[0].deadline
	for i, p := range proposals {
		if batches[i] = p.batch; p.deadline.Before(deadline) {
			deadline = p.deadline
		}
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	written, err := s.config.Store.Write(ctx, proposals[0].token, &znode.Write{Batches: batches})
	if err != nil {
		return nil, err
	}
	results, outcomes := make([]znode.Written, len(batches)), written.Outcomes
	for i, b := range batches {
		results[i] = znode.Written{Zxid: written.Zxid, Outcomes: outcomes[:len(b.Requests)]}
		outcomes = outcomes[len(b.Requests):]
	}
	return results, nil
}
