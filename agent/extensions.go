package agent

import (
	"github.com/muster-sd/muster/agent/archive"
	"github.com/muster-sd/muster/agent/forward"
	"github.com/muster-sd/muster/agent/internal/doctor"
	"github.com/muster-sd/muster/agent/internal/sharednode"
	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/agent/membership"
	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/api/etcd"
	"github.com/muster-sd/muster/api/zookeeper"
)

// Other packages find these optional interfaces by type assertions, and silently fall back if a
// method does not match. The assignments make a changed signature fail the build instead.
var (
	_ = api.Extensions{
		Agent:       agentAPI{},
		Doctor:      (*doctor.Doctor)(nil),
		Local:       (*local.Registry)(nil),
		SharedLocal: (*sharednode.Member)(nil),
		Snapshots:   (*archive.Archiver)(nil),
		Telemetry:   telemetryAPI{},
	}
	_ etcd.Batcher       = etcdBackend{}
	_ etcd.Detacher      = etcdBackend{}
	_ zookeeper.Limiter  = zooKeeperStore{}
	_ local.SyncRecorder = ownCatalog{}
	_ forward.OwnPool    = (*membership.Members)(nil)
)
