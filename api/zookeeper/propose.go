package zookeeper

import (
	"context"

	"github.com/muster-sd/muster/kv/znode"
)

// sendBatches executes the writes of several connections with the same token in one log entry.
func (s *Server) sendBatches(ctx context.Context, token string, batches []znode.Batch) ([]znode.Written, error) {
	written, err := s.config.Store.Write(ctx, token, &znode.Write{Batches: batches})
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
