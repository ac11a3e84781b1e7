package consumers

import (
	"slices"

	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/health"
)

// exceptions returns the kinds of clients in r that may still use an old instance list even if
// r.Confirmed is set:
//
// Clients that ignore health get unavailable instances too: the catalog endpoint returns all of
// them, and passing=false returns those that are not drained. The server still waits until these
// clients have the latest response, because they may filter the instances themselves. The other
// kinds are clients whose token is denied, xDS clients that are disconnected, and clients that no
// agent can observe.
//
// exceptions appends its second argument, which comes from [bridgedClients].
func exceptions(r *consumer.Result, bridged []consumer.Exception) (found []consumer.Exception) {
	for _, kind := range []consumer.Exception{consumer.ExceptIgnoresHealth, consumer.ExceptDenied, consumer.ExceptDisconnected} {
		if slices.ContainsFunc(r.Consumers, func(c consumer.Consumer) bool { return c.State == consumer.State(kind) }) {
			found = append(found, kind)
		}
	}
	if len(r.Absent) > 0 {
		found = append(found, consumer.ExceptAbsent)
	}
	return append(found, bridged...)
}

// bridgedClients returns the kinds of clients that may still find an instance that q selects,
// although the instance is unavailable in the catalog. A bridge copies such an instance from
// ZooKeeper, etcd or Kubernetes, and those clients read that source directly.
func bridgedClients(bridges bridge.Table, q *consumer.Request, entries []health.Entry) (found []consumer.Exception) {
	for i := range entries {
		e := &entries[i]
		b := bridges.Get(e.Node.Meta[bridge.NodeMeta], nil)
		if _, available := e.Weight(false); b == nil || available || !selects(q, e.Node.Name, e.Service.ID) {
			continue
		}
		kind := consumer.ExceptZooKeeper
		switch b.Format {
		case bridge.GRPC:
			kind = consumer.ExceptEtcd
		case bridge.Kubernetes:
			kind = consumer.ExceptKubernetes
		}
		if !slices.Contains(found, kind) {
			found = append(found, kind)
		}
	}
	return found
}
