package membership

import (
	"context"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/znode"
)

// dataRequest is the body of a status request that also asks for [ServerStats.Data].
const dataRequest = "data"

// DataSummary describes a server's data, so that an operator can compare two clusters.
type DataSummary struct {
	// Loaded is false while the server has not applied its log, as after a start without a leader. The counts are then zero.
	Loaded                                         bool
	Keys, Instances, Tokens, EtcdRevisions, Znodes int
	// Written is the time of the last log entry, or zero.
	Written time.Time
}

// summarize counts this server's data. It is expensive, because it visits every row of the state.
func (i *Inspector) summarize() *DataSummary {
	view := i.Machine.View()
	d := &DataSummary{Loaded: i.Node.Applied() >= i.Node.Stats().LastLogIndex, Written: i.Node.LastAppended()}
	if _, known := i.Node.Leader(); known && view.Index > 0 {
		d.Loaded = true
	}
	view.Rows(func(row any) bool {
		if !d.Loaded {
			return false
		}
		switch row.(type) {
		case *kv.Entry:
			d.Keys++
		case *catalog.Service:
			d.Instances++
		case *acl.Token:
			d.Tokens++
		case *etcd.Version:
			d.EtcdRevisions++
		case *znode.Node:
			d.Znodes++
		}
		return true
	})
	return d
}

// OwnData returns the status of this server, including the summary of its data.
func (i *Inspector) OwnData() ServerStats {
	stats := i.own()
	stats.Data = i.summarize()
	return stats
}

// DataOutside returns the status of a server of another cluster, including the summary of its data.
// The summary is missing if that server has another gossip key.
func (i *Inspector) DataOutside(ctx context.Context, r gossip.ForeignServer) (ServerStats, error) {
	if stats, err := i.Outside.status(ctx, r.ID, r.ServerAddress, []byte(dataRequest)); err == nil {
		return stats, nil
	}
	return i.Outside.status(ctx, r.ID, r.ServerAddress, nil)
}
