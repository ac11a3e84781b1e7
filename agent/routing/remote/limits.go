package remote

import (
	"time"

	"github.com/muster-sd/muster/agent/transport/rpc"
)

const (
	// probeInterval is the time between probes of a remote server that responds. After a failed
	// probe, the next one follows after one tick.
	probeInterval = time.Second
	// A datacenter is considered unreachable after silentTicks ticks without a reply from any of
	// its servers. Ticks are counted instead of elapsed time, so that a pause of the local process
	// does not make other datacenters look unreachable.
	tick        = 250 * time.Millisecond
	silentTicks = 20
	silentLimit = silentTicks * tick

	// overdueMargin is added to twice the round-trip time to get the time after which a reply is
	// overdue. The value leaves enough time to try a second server within failoverTimeout.
	overdueMargin = 400 * time.Millisecond
	// requestTimeout bounds a command. For a read, it bounds the time until the response begins, and
	// the time between the parts of that response. A blocking query's wait time is added to it.
	requestTimeout = time.Minute
	// maxInFlight is the maximum number of concurrent requests to one remote server. It reserves
	// some of the connection's streams for probes, so that a saturated connection is not mistaken
	// for an outage.
	maxInFlight = rpc.MaxStreams - 16

	// sharedWait is the wait time of a remote blocking query that several callers share. It can be
	// long, because the query is canceled when its last caller leaves.
	sharedWait = time.Hour
	// unchangedTTL is how long an unchanged result is reused for callers of a shared blocking query
	// whose own wait time has elapsed.
	unchangedTTL = time.Second

	// failoverTimeout is how long a prepared query waits for one datacenter. After failoverStagger
	// all remaining datacenters are queried at once, so that their timeouts overlap.
	failoverTimeout = 1500 * time.Millisecond
	failoverStagger = 250 * time.Millisecond
)
