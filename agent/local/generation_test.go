package local

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// generationCatalog is a fake catalog that reports an [mvcc.Generation], and counts the calls of
// RecordSync.
type generationCatalog struct {
	*fakeCatalog
	recovery, records atomic.Uint64
}

func (c *generationCatalog) NodeServices(ctx context.Context, o mvcc.ReadOptions, q *catalog.NodeServices) (*catalog.NodeDetail, mvcc.Meta, error) {
	detail, meta, err := c.fakeCatalog.NodeServices(ctx, o, q)
	meta.Generation = mvcc.Generation{Known: true, Recovery: c.recovery.Load()}
	return detail, meta, err
}

func (c *generationCatalog) RecordSync(context.Context, mvcc.WriteOptions, string, mvcc.Meta) error {
	c.records.Add(1)
	return nil
}

// newClusterCatalog is a fake catalog that gets its cluster ID just after its first read. It
// rejects a RecordSync call for a read from before that.
type newClusterCatalog struct {
	*fakeCatalog
	cluster, records atomic.Uint64
}

func (c *newClusterCatalog) NodeServices(ctx context.Context, o mvcc.ReadOptions, q *catalog.NodeServices) (*catalog.NodeDetail, mvcc.Meta, error) {
	detail, meta, err := c.fakeCatalog.NodeServices(ctx, o, q)
	meta.Generation = mvcc.Generation{Known: true, Cluster: c.cluster.Swap(1)}
	return detail, meta, err
}

func (c *newClusterCatalog) RecordSync(_ context.Context, _ mvcc.WriteOptions, _ string, read mvcc.Meta) error {
	if read.Generation.Cluster != c.cluster.Load() {
		return &mvcc.Error{Code: mvcc.Conflict}
	}
	c.records.Add(1)
	return nil
}

func TestSyncIsRecordedSoonAfterAClusterGetsItsID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cat := &newClusterCatalog{fakeCatalog: newFakeCatalog()}
		defer running(open(t, Config{}), cat)()
		time.Sleep(2 * ReplacedInterval)
		if got := cat.records.Load(); got != 1 {
			t.Errorf("%d records, want 1", got)
		}
	})
}

func TestSyncIsRecordedOncePerGeneration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cat, r := &generationCatalog{fakeCatalog: newFakeCatalog()}, open(t, Config{})
		defer running(r, cat)()
		expectRecords := func(when string, want uint64) {
			t.Helper()
			time.Sleep(10 * FullSyncInterval)
			if got := cat.records.Swap(0); got != want {
				t.Errorf("%s: %d records, want %d", when, got, want)
			}
		}
		expectRecords("after the start", 1)
		cat.setFault(func(*health.Register) error { return &mvcc.Error{Code: mvcc.Denied} })
		add(t, r, web("denied"))
		cat.recovery.Add(1)
		expectRecords("with a rejected instance", 0)
		cat.setFault(nil)
		expectRecords("once it is accepted", 1)
	})
}
