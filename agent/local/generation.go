package local

import (
	"context"
	"fmt"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/kv/mvcc"
)

// SyncRecorder is an optional extension of [Catalog]. After the servers have lost data, other agents keep
// this node's former instances in discovery until its sync is recorded.
type SyncRecorder interface {
	// RecordSync notes that the catalog has all registrations of a node. read is the metadata of the
	// read with which the full sync began.
	RecordSync(ctx context.Context, o mvcc.WriteOptions, node string, read mvcc.Meta) error
}

// syncRecord tracks whether the servers know of this agent's sync with their generation.
type syncRecord struct {
	read mvcc.Meta
	// created is the node's CreateIndex, or zero. The servers delete the record with the node.
	created     uint64
	due, stored bool
}

// begin notes the first read of a full sync.
func (r *syncRecord) begin(detail *catalog.NodeDetail, read mvcc.Meta) {
	next := syncRecord{read: read}
	if detail != nil {
		next.created = detail.Node.CreateIndex
		next.stored = r.stored && r.created == next.created && r.read.Generation == read.Generation
	}
	next.due = read.Generation.Known && !next.stored
	*r = next
}

// recordSync records the last full sync once the catalog has accepted all of it. A refusal, as during an
// upgrade, is left to the next full sync.
func (s *syncer) recordSync(ctx context.Context) error {
	recorder, ok := s.writer.catalog.(SyncRecorder)
	if !ok || !s.record.due || !s.table.accepted() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, CatalogTimeout)
	defer cancel()
	err := recorder.RecordSync(ctx, s.table.options(s.cfg.Tokens.Agent(), mvcc.Origin{}), s.table.name, s.record.read)
	if isOutage(err) {
		return fmt.Errorf("cannot record the sync of the node: %w", err)
	}
	s.record.due, s.record.stored = false, err == nil
	switch {
	case err == nil:
		s.cfg.Logger.Debug("recorded the sync of the node", "node", s.table.name)
	case mvcc.CodeOf(err) == mvcc.Conflict && s.record.read.Generation.Cluster == 0:
		s.Replaced() // a new cluster got its ID during the sync, which nothing else announces
	}
	return nil
}

// accepted reports whether the catalog has the node and all instances, and has rejected no check.
func (t *table) accepted() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.services {
		if !s.synced || s.refused {
			return false
		}
	}
	for _, c := range t.checks {
		if c.refused {
			return false
		}
	}
	return t.nodeRejection == nil
}
