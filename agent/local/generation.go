package local

import (
	"context"
	"fmt"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/mvcc"
)

// syncRecord tracks whether this agent still has to call [Catalog.RecordSync]. The servers
// need one record for each [mvcc.Generation], which changes whenever they may have lost data.
type syncRecord struct {
	read mvcc.Meta
	// created is the CreateIndex of this agent's node in the catalog, or zero if the node is
	// missing. If it changes, the node was deleted and created again. The servers delete their
	// record of the sync together with the node, so the sync must then be recorded again.
	created     uint64
	due, stored bool
}

// begin updates r with the response to the first read of a full sync. It sets r.due if the servers
// have no record for their current generation.
func (r *syncRecord) begin(detail *catalog.NodeDetail, read mvcc.Meta) {
	next := syncRecord{read: read}
	if detail != nil {
		next.created = detail.Node.CreateIndex
		next.stored = r.stored && r.created == next.created && r.read.Generation == read.Generation
	}
	next.due = read.Generation.Known && !next.stored
	*r = next
}

// recordSync tells the servers that the last full sync is complete, if they need that record and
// the catalog has accepted all entries. It returns an error only if the servers are unavailable. If
// they reject the record, the next full sync tries again.
func (s *syncer) recordSync(ctx context.Context) error {
	if !s.record.due || !s.table.accepted() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, CatalogTimeout)
	defer cancel()
	err := s.writer.catalog.RecordSync(ctx, s.table.options(s.cfg.Tokens.Agent(), mvcc.Origin{}), s.table.name, s.record.read)
	if isOutage(err) {
		return fmt.Errorf("cannot record the sync of the node: %w", err)
	}
	s.record.due, s.record.stored = false, err == nil
	switch {
	case err == nil:
		s.cfg.Logger.Debug("recorded the sync of the node", "node", s.table.name)
	case mvcc.CodeOf(err) == mvcc.Conflict && s.record.read.Generation.Cluster == 0:
		// The cluster is new, and got its ID only during the sync, so the record names an outdated
		// generation. Request another full sync, because nothing else would trigger one.
		s.Replaced()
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
