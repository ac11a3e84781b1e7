package remote

import (
	"time"

	"github.com/muster-sd/muster/agent/rpc"
)

const (
	// probeInterval is the time between probes of a responsive server. One that failed is probed
	// every tick.
	probeInterval = time.Second
	// A datacenter is unreachable after silentTicks ticks without a reply from any server. Counting
	// ticks keeps a local process that was paused from blaming other datacenters.
	tick        = 250 * time.Millisecond
	silentTicks = 20
	silentLimit = silentTicks * tick

	// overdueMargin is added to two round trips to decide that a reply is overdue. It leaves time
	// to try a second server within failoverTimeout.
	overdueMargin = 400 * time.Millisecond
	// requestTimeout bounds a read or a command, in addition to the wait time of a blocking query.
	requestTimeout = time.Minute
	// maxInFlight is the number of concurrent requests to one server. It leaves streams for
	// probes, so that a full connection is not mistaken for an outage.
	maxInFlight = rpc.MaxStreams - 16

	// sharedWait is the wait time of a shared blocking query. It is canceled when its last caller
	// leaves.
	sharedWait = time.Hour
	// unchangedTTL is how long callers whose wait time elapses share one unchanged result.
	unchangedTTL = time.Second

	// failoverTimeout is how long a prepared query waits for one datacenter. After failoverStagger
	// all remaining datacenters are queried at once, so that their timeouts overlap.
	failoverTimeout = 1500 * time.Millisecond
	failoverStagger = 250 * time.Millisecond
)
