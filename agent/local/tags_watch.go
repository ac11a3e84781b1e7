package local

import (
	"context"
	"slices"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Tags that another writer has set exist only in the catalog, and disappear with the node. The
// functions in this file keep the agent's copy of such tags current, so that it can write them again.

// watchTags watches this node's instances in the catalog while one of them has EnableTagOverride,
// and signals s.retagged when their tags differ from the local ones. It does not adopt the tags
// itself, because its response can be older than the syncer's last write.
func (s *syncer) watchTags(ctx context.Context, cat Catalog) {
	var index uint64
	for ctx.Err() == nil {
		if !s.table.hasOverridable() {
			select {
			case <-s.table.overridable:
			case <-ctx.Done():
			}
			continue
		}
		limited, cancel := context.WithTimeout(ctx, tagWatchWait+CatalogTimeout)
		options := mvcc.ReadOptions{Token: s.cfg.Tokens.Agent(), Mode: mvcc.Stale, Index: index, Wait: tagWatchWait}
		detail, read, err := cat.NodeServices(limited, options, &catalog.NodeServices{Node: s.table.name})
		cancel()
		if err != nil {
			index = 0
			backoff.Sleep(ctx, RetryInterval)
			continue
		}
		if detail != nil && s.table.hasOtherTags(detail.Services) {
			loop.Wake(s.retagged)
		}
		index = read.Index
		backoff.Sleep(ctx, tagWatchPause)
	}
}

// hasOverridable reports whether an instance has EnableTagOverride.
func (t *table) hasOverridable() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.services {
		if s.tags != nil {
			return true
		}
	}
	return false
}

// hasOtherTags reports whether one of the catalog's rows has tags that the agent should adopt.
func (t *table) hasOtherTags(remote []*catalog.Service) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(remote, func(there *catalog.Service) bool {
		s := t.services[there.ID]
		return s != nil && s.tags != nil && !s.tags.Due && !slices.Equal(s.row.Tags, there.Tags)
	})
}

// adoptTags reads the catalog's tags of the instances with EnableTagOverride, and saves them. If
// leaving is set, it also records that the node is about to be removed; see [table.resumeTags].
// It must not run concurrently with a sync. If the read fails, the last known tags remain.
func (s *syncer) adoptTags(ctx context.Context, leaving bool) {
	t := s.table
	if !t.hasOverridable() || s.clusterChanged() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, CatalogTimeout)
	defer cancel()
	detail, read, err := s.writer.catalog.NodeServices(ctx, mvcc.ReadOptions{Token: t.tokens.Agent()}, &catalog.NodeServices{Node: t.name})
	if err != nil || detail == nil || !catalog.SameName(detail.Node.Name, t.name) {
		return
	}
	defer s.store.saveTags(t)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.epoch = epochOf(read)
	for _, there := range detail.Services {
		here := t.services[there.ID]
		if here == nil || here.tags == nil {
			continue
		}
		if t.mergeTags(here, there); leaving {
			here.tags.Left = time.Now().UnixMilli()
			t.unsavedTags[there.ID] = new(*here.tags)
		}
	}
}

// resumeTags gives an instance that the catalog lacks the tags that it had there when the agent
// left the cluster, unless that was more than [maxDowntime] ago. After a longer absence, a tag such
// as "primary" may have passed to another instance. The caller must hold t.mu.
func (t *table) resumeTags(s *service) {
	known := s.tags
	if known != nil && !known.Due && time.Since(time.UnixMilli(known.Left)).Abs() <= maxDowntime {
		s.setTags(known.Catalog)
		t.notifiers.notify(topic{definitionOf, s.row.ID})
	}
}
