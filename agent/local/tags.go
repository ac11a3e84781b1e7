package local

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/kv/mvcc"
)

// With EnableTagOverride, a file, a client and the catalog's other writers can all set the tags of an instance, and the
// later change wins. A source that repeats its own tags changes nothing.

// tagRecord is what the agent knows about such tags. It is persisted, so a definition that differs from it
// at the next start is a later change.
type tagRecord struct {
	ServiceID string
	// File and Client are the tags that each source declared last, and Catalog those that the catalog had in Epoch.
	// Each is nil if it is unknown.
	File, Client, Catalog []string
	Epoch                 epoch
	// Due is set while the catalog's tags are older than the instance's.
	Due bool
}

// epoch identifies a catalog between two restores or recoveries. Began is the index of the last one, or zero.
type epoch struct{ Cluster, Began uint64 }

func epochOf(read mvcc.Meta) epoch {
	return epoch{read.Generation.Cluster, max(read.Lineage.Began, read.Generation.Recovery)}
}

// chooseTags decides the tags of a registration that replaces old, which may be nil. The caller must hold t.mu.
func (t *table) chooseTags(s, old *service, isLoad bool) {
	last := s.tags // from the data directory
	if old != nil {
		last = old.tags
	}
	if !s.row.EnableTagOverride {
		t.forgetTags(last)
		s.tags = nil
		return
	}
	s.tags = &tagRecord{ServiceID: s.row.ID}
	if last != nil {
		*s.tags = *last
	}
	own := &s.tags.Client
	if s.source != fromClient {
		own = &s.tags.File
	}
	repeats := *own != nil && slices.Equal(*own, s.declared)
	*own = append([]string{}, s.declared...)
	switch {
	case old == nil && last == nil && isLoad: // as after an upgrade, nothing shows which tags are later
		t.unsavedTags[s.row.ID] = new(*s.tags) // the agent may stop before it learns that its first write succeeded
	case !repeats, old != nil && old.source != fromClient && s.source == fromClient:
		s.tags.Due = true
		t.unsavedTags[s.row.ID] = new(*s.tags)
	case old != nil:
		s.setTags(old.row.Tags)
	}
}

// mergeTags decides between the tags of an instance and those of its row in the catalog. The caller must hold t.mu.
func (t *table) mergeTags(s *service, there *catalog.Service) {
	before, known := s.row, s.tags
	switch {
	case known == nil:
		return
	case known.Due:
	case known.Catalog == nil && !there.EnableTagOverride: // the definition is newer than the row
		known.Due = true
	case known.Catalog != nil && known.Epoch != t.epoch && there.ModifyIndex <= t.epoch.Began: // the row is a snapshot's
		s.setTags(known.Catalog)
		known.Due = true
	default:
		s.setTags(there.Tags)
	}
	if s.row != before {
		t.notifiers.notify(topic{definitionOf, there.ID})
	}
	t.confirmTags(s, there.Tags)
}

func (s *service) setTags(tags []string) {
	if !slices.Equal(s.row.Tags, tags) {
		row := *s.row
		row.Tags = append([]string{}, tags...)
		s.row = &row
	}
}

// confirmTags records that the catalog has the given tags. The caller must hold t.mu.
func (t *table) confirmTags(s *service, tags []string) {
	known := s.tags
	if known == nil || !slices.Equal(s.row.Tags, tags) {
		return
	}
	if known.Due || known.Catalog == nil || known.Epoch != t.epoch || !slices.Equal(known.Catalog, tags) {
		known.Catalog, known.Epoch, known.Due = append([]string{}, tags...), t.epoch, false
		t.unsavedTags[s.row.ID] = new(*known)
	}
}

// forgetTags schedules the removal of a record, which may be nil. The caller must hold t.mu.
func (t *table) forgetTags(known *tagRecord) {
	if known != nil {
		t.unsavedTags[known.ServiceID] = nil
	}
}

// refreshTags reads the tags of the instances that are about to be written for another reason. The write would
// otherwise undo a change that no full sync has found yet.
func (w *writer) refreshTags(ctx context.Context) error {
	t := w.table
	for _, id := range t.overridableDue() {
		limited, cancel := context.WithTimeout(ctx, CatalogTimeout)
		detail, read, err := w.catalog.NodeServices(limited, mvcc.ReadOptions{Token: t.tokens.Agent()}, &catalog.NodeServices{Node: t.name, ServiceID: id})
		cancel()
		if isOutage(err) {
			return fmt.Errorf("cannot read the tags of service %q: %w", id, err)
		}
		if err != nil || detail == nil {
			return nil // the instances' own tokens may still write them
		}
		t.mu.Lock()
		t.epoch = epochOf(read)
		for _, there := range detail.Services {
			if s := t.services[id]; s != nil && there.ID == id {
				t.mergeTags(s, there)
			}
		}
		t.mu.Unlock()
	}
	return nil
}

// overridableDue returns the IDs of the unsynced instances whose tags in the catalog take precedence.
func (t *table) overridableDue() (ids []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id := range t.touched {
		if s := t.services[id]; s != nil && !s.synced && s.published != nil && s.tags != nil && !s.tags.Due {
			ids = append(ids, id)
		}
	}
	return ids
}

// takeUnsavedTags returns the records that have changed since its last call. A nil record is to be removed.
func (t *table) takeUnsavedTags() (records map[string]*tagRecord) {
	t.mu.Lock()
	defer t.mu.Unlock()
	records, t.unsavedTags = t.unsavedTags, map[string]*tagRecord{}
	return records
}

func (t *table) hasUnsavedTags() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.unsavedTags) > 0
}

// saveTags persists the records that have changed. If that fails, the next start can write a change of tags again.
func (s *store) saveTags(t *table) {
	if !t.hasUnsavedTags() { // the lock can wait for the disk
		return
	}
	s.tags.Lock()
	defer s.tags.Unlock()
	records := t.takeUnsavedTags()
	if s.folder == "" {
		return
	}
	for id, record := range records {
		path := s.path(tagsFolder, id)
		var err error
		if record == nil {
			err = os.Remove(path)
		} else {
			content, _ := json.Marshal(record) // it has only strings and numbers
			err = errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), writeQuick(path, content))
		}
		if err != nil && (record != nil || !errors.Is(err, fs.ErrNotExist)) {
			s.logger.Warn("cannot record the tags of an instance", "service", id, "error", err)
		}
	}
}

// readTags gives each instance its persisted record.
func (l *loading) readTags() error {
	_, err := l.store.readFolder(tagsFolder, func(content []byte) (string, error) {
		record := new(tagRecord)
		if err := json.Unmarshal(content, record); err != nil {
			return "", err
		}
		if s := l.services[record.ServiceID]; s != nil {
			s.tags = record
		} else {
			l.discard(tagsFolder, record.ServiceID, "no instance has this ID")
		}
		return record.ServiceID, nil
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
