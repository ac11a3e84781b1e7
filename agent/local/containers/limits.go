package containers

import (
	"time"

	"github.com/muster-sd/muster/agent/local"
)

// Limits and intervals for requests to the Docker engine.
const (
	// startWait is the longest time for which a slow Docker engine can delay the agent's start.
	startWait = 5 * time.Second
	// requestTimeout is the timeout for one request. It is long, because Docker blocks an
	// inspection while the container is starting.
	requestTimeout = 30 * time.Second
	// replayTimeout is the timeout for the request for past events, which the agent can do without.
	replayTimeout = time.Second
	// listInterval is the time between two listings of all containers. A listing reveals most
	// changes whose events were lost.
	listInterval = 30 * time.Second
	// sweepListings is the number of listings after which the agent inspects all containers, even
	// those that look unchanged. Doing that after every listing would take 1% of a CPU core for 500
	// containers.
	sweepListings = 10
	// reconnectDelay is the pause between attempts to connect to Docker. While Docker is
	// unreachable, the agent also looks for failed port checks at this interval.
	reconnectDelay = 500 * time.Millisecond
	// retryInterval is the longest pause before a failed inspection is repeated. It is also the
	// interval at which the agent looks for failed port checks while it is connected to Docker.
	retryInterval = 2 * time.Second
	// steadyStream is how long an event stream must have worked for its end not to count as a
	// fault. The end of an older stream may be just a proxy's timeout.
	steadyStream = 5 * time.Second
	// maxInspections is the maximum number of concurrent inspections. Routine inspections start
	// only while fewer than half of them are in use, which reserves the rest for inspections after
	// events.
	maxInspections = 32
	// maxObjectBytes is the maximum size of one event or inspection. They are usually smaller than
	// 10 KiB.
	maxObjectBytes = 4 << 20
	// maxListingBytes is the maximum size of the list of containers. It is enough for maxContainers
	// entries of 6 KiB each.
	maxListingBytes = 64 << 20
)

// Limits and intervals for containers and their checks.
const (
	// maxContainers is the maximum number of labelled containers that the agent tracks, including
	// stopped ones.
	maxContainers = local.MaxServices
	// maxLabelBytes is the maximum length of the labels muster.tags and muster.check-http, whose
	// values are copied into the catalog or a check's output.
	maxLabelBytes = 4096
	// maxErrorLength is the maximum number of characters of Docker's error for a failed start that
	// a check's output quotes.
	maxErrorLength = 1024
	// maxUnknownLabels is how many of a container's unknown labels are reported.
	maxUnknownLabels = 3
	// defaultStopTimeout is Docker's default time for a container to stop. If a container still
	// runs stopMargin after its stop timeout has passed, the agent concludes that it was only sent
	// a signal, and is not being stopped.
	defaultStopTimeout = 10 * time.Second
	stopMargin         = time.Minute
	// startPeriod is how long a new container with a pending HEALTHCHECK counts as starting instead
	// of failing. It matches the time that "muster status" allows a new instance.
	startPeriod = time.Minute
	// probeInterval and probeTimeout are the interval and timeout of the check of a container's
	// port. Docker's events, and the agent's separate watch of checked ports, detect most failures
	// sooner.
	probeInterval = 10 * time.Second
	probeTimeout  = 2 * time.Second
)
