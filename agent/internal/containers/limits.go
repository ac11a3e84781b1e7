package containers

import (
	"time"

	"github.com/muster-sd/muster/agent/local"
)

// Requests to the engine.
const (
	// startWait is how long a slow engine can delay the agent's start.
	startWait = 5 * time.Second
	// requestTimeout is long because an inspection waits while its container starts.
	requestTimeout = 30 * time.Second
	// listInterval is how soon a lost event is noticed, if the listing shows its effect.
	listInterval = 30 * time.Second
	// After one listing in sweepListings, even unchanged containers are inspected. Doing so each time takes 1% of a core for 500.
	sweepListings = 10
	// reconnectDelay is the pause between attempts to reach the engine. The checks of ports are read as often.
	reconnectDelay = 500 * time.Millisecond
	// retryInterval is the longest pause before a failed inspection is repeated.
	retryInterval = 2 * time.Second
	// steadyStream is the age from which the end of an event stream may be just a proxy's timeout.
	steadyStream = 5 * time.Second
	// maxInspections is the number of concurrent inspections. Routine ones begin only below half of it.
	maxInspections = 32
	// maxObjectBytes limits an event or inspection, which usually has less than 10 KiB.
	maxObjectBytes = 4 << 20
	// maxListingBytes allows for maxContainers with 6 KiB each.
	maxListingBytes = 64 << 20
)

// Containers.
const (
	// maxContainers is the number of labelled containers, including stopped ones.
	maxContainers = local.MaxServices
	// maxLabelBytes limits a path or a list of tags, which the catalog or a check's output repeats.
	maxLabelBytes = 4096
	// maxErrorLength is how many characters of a failed start's error a check's output repeats.
	maxErrorLength = 1024
	// maxUnknownLabels is how many of a container's unknown labels are reported.
	maxUnknownLabels = 3
	// defaultStopTimeout is Docker's. A container that outlives its timeout by stopMargin was only signaled.
	defaultStopTimeout = 10 * time.Second
	stopMargin         = time.Minute
	// startPeriod is how long the verdict lets an instance start.
	startPeriod = time.Minute
	// The timing of the port's check. Events and port probes notice most failures earlier.
	probeInterval = 10 * time.Second
	probeTimeout  = 2 * time.Second
)
