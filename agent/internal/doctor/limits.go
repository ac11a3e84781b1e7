package doctor

import "time"

const (
	// replacementAge is how long the replacement of a passing shared instance is reported.
	replacementAge = time.Hour
	// probeTimeout bounds each of the probes of an examination, which run concurrently.
	probeTimeout = 4 * time.Second
	// linkTimeout bounds an agent's own probes. It allows for one retransmission of a TCP handshake.
	linkTimeout = 2 * time.Second
	// detourDelay is how long a report may take on one route before the next is tried as well.
	detourDelay = 300 * time.Millisecond
	// callTimeout is how long a client agent waits for a server's examination before it makes its own.
	callTimeout = probeTimeout + 2*time.Second
	// rebroadcastInterval is the time between two broadcasts of a survey, which gossip may lose.
	rebroadcastInterval = time.Second
	// lateDelay is when the examiner probes the members that have not reported. With linkTimeout, it is below recentTimeout.
	lateDelay = 500 * time.Millisecond
	// backupTokenTimeout bounds the resolution of the backup job's token, which other probes follow.
	backupTokenTimeout = 500 * time.Millisecond
	// relayTimeout bounds the delivery of a report to another server. It ends before the client agent
	// would take its own server for slow.
	relayTimeout = 750 * time.Millisecond
	// maxPendingSurveys is the number of surveys to which an agent responds at once.
	maxPendingSurveys = 16
	// maxPendingEvents also leaves room for the links that other agents send by gossip, of 1 KiB each at most.
	maxPendingEvents = 128

	// maxProbers is the expected number of client agents that probe the network in a larger pool.
	maxProbers = 64
	// maxLinks is the number of members that an agent probes, and maxSuspects the number of absent members, and of
	// silent ones, that the examiner probes.
	maxLinks    = 12
	maxSuspects = 32
	// maxFaults and maxRefusals limit the faults and refused agents in a report.
	maxFaults   = 24
	maxRefusals = 8
	// maxTokenTests is the number of tokens that an agent resolves at once.
	maxTokenTests = 16
	// crashWindow is how long a gauge counts a crash, and backupInterval how often another has the backup job probed.
	crashWindow    = time.Hour
	backupInterval = time.Minute
	// incidentWindow is how long a logged warning is reported. A rejected agent causes one at least every 90 seconds.
	incidentWindow = 2 * time.Minute
	// newClusterWindow is how long a new cluster that has taken over the agents of another is reported.
	newClusterWindow = time.Hour
	// leftWindow is how long a stopped client agent gets a note.
	leftWindow = time.Hour
	// A member that fails more than failureDelay after its last refusal had joined in between.
	failureDelay = 35 * time.Second
	// A node that fails minFlaps times within flapWindow is reported even while it is alive.
	minFlaps   = 3
	flapWindow = 5 * time.Minute
	// manyFlaps status changes make a check flap. A restart of its service causes two, so this allows five restarts.
	manyFlaps = 12
	// Snapshots at intervals below minSchedule may have been saved by hand, so their end is reported only briefly.
	minSchedule = 50 * time.Second

	// maxReportBytes limits the encoded report of one agent, and maxRejected the rejected
	// registrations that it lists.
	maxReportBytes = 64 << 10
	maxRejected    = 10
	// maxRemovalsBytes is the part of such a report that a server's removals may take. It holds about 500.
	maxRemovalsBytes = maxReportBytes - 1<<10
	// maxHeld is the number of held instances that a report names.
	maxHeld = 10
	// maxTextBytes is the length at which names and errors in a report are cut.
	maxTextBytes = 400
	// maxPerCheck is the number of findings of one kind that are listed. The others are counted.
	maxPerCheck = 50
	// maxDetails is the number of findings, and of effects, that a cause quotes.
	maxDetails = 3
	// maxNames is the number of nodes that one sentence names.
	maxNames = 5

	// maxLeaderSilence is how recently a follower must have heard from its leader to vouch for it.
	maxLeaderSilence = time.Second
	// maxSkew is the largest difference between clocks that is not reported.
	maxSkew = 2 * time.Second
	// fullPercent is the use of a memory limit or quota from which it is reported.
	fullPercent = 90
	// registeredPercent of an agent's memory for registrations causes a warning. One service is refused at 75%.
	registeredPercent = 70
	// lowDiskBytes is the free space from which no disk counts as nearly full.
	lowDiskBytes = 1 << 30
	// probeFileBytes is the size of the file that tests a disk. It does not fit into an inode.
	probeFileBytes = 4096
	// minOpenFiles is the traditional default limit, which a server outgrows. The probes need spareFiles descriptors.
	minOpenFiles = 1024
	spareFiles   = 2 * maxLinks
	// minSaves is the number of snapshots that show a schedule.
	minSaves = 4
	// tokenNotice is how long before its expiration one of an agent's tokens is reported.
	tokenNotice = time.Hour
)

// Limits of what is remembered and read.
const (
	// maxPerKind is the number of subjects that an agent remembers for one kind of incident, and of warnings or notes of one kind in its report.
	maxPerKind = 4
	// maxNotes is the number of notes, and of unexamined parts, of one check that are listed.
	maxNotes = 20
	// sampleInterval is the least time between two records of similar failed requests.
	sampleInterval = 100 * time.Millisecond
	// maxInstances is the number of its instances that an agent examines. Each takes a pass over its checks.
	maxInstances = 128
	// maxRows is the number of instances, sessions and queries that are searched for leftovers.
	maxRows = 50_000
	// maxForwarders is the number of files that are read in a resolver's configuration directory, and maxDropIns for a unit.
	maxForwarders = 16
	maxDropIns    = 16
	// maxFileBytes is how much of a system file is read.
	maxFileBytes = 64 << 10
	// maxSockets and maxThreads limit the entries that are read from /proc.
	maxSockets = 10_000
	maxThreads = 256
)

// Thresholds of the notes.
const (
	// An incident is ongoing after minRepeats events over at least minDuration, if the latest and the average gap are within ongoingWindow.
	minRepeats    = 5
	minDuration   = 10 * time.Second
	ongoingWindow = 30 * time.Second
	// An agent is starved if its threads wait for minCPUWait during its probes, and starvedRatio times as long as they run.
	minCPUWait   = time.Second
	starvedRatio = 20
	// slowSync is the time for a synced write from which elections are at risk.
	slowSync = 200 * time.Millisecond
	// slowCheck is a long time for a dead instance to stay in use, and orphanAge for it to stay registered.
	slowCheck = 5 * time.Minute
	orphanAge = time.Hour
	// abandonedDrainAge is the age of a drain at which its absent target is no longer expected back.
	abandonedDrainAge = 24 * time.Hour
	// explainTimeout limits the explanations of failed DNS queries, which need a server.
	explainTimeout = time.Second
	// manyWrites is a heavy load from one client within churnWindow.
	manyWrites  = 500
	churnWindow = time.Minute
	// manySessions on one node, and manyLogEntries between snapshots, are far above ordinary use.
	manySessions   = 100
	manyLogEntries = 1_000_000
)

// Limits of shared examinations.
const (
	// recentTimeout is how long a caller waits for one. It exceeds linkTimeout, and leaves "muster status" time to
	// finish within three seconds.
	recentTimeout = 2600 * time.Millisecond
	// A survey is shared for minSurveyAge plus surveyAgePerMember for each live member, up to maxSurveyAge. Its cost on
	// the servers grows with the members, so this keeps their load constant. It costs each agent about 30 ms of CPU time.
	minSurveyAge       = 30 * time.Second
	surveyAgePerMember = 200 * time.Millisecond
	maxSurveyAge       = 10 * time.Minute
	// Likewise for a diagnosis, whose cost grows with the nodes and instances.
	minDiagnosisAge    = 3 * time.Second
	diagnosisAgePerRow = 10 * time.Millisecond
	maxDiagnosisAge    = time.Minute
	// An outdated survey is repeated up to repeatFactor times as often.
	repeatFactor = 10
	// maxDiagnoses is the number of different permissions for which a server keeps a diagnosis.
	maxDiagnoses = 32
)

// Limits of the lookups that find no instance.
const (
	// maxMisses is the number of services for which an agent remembers them. Each takes about 40 bytes in a report.
	maxMisses = 256
	// maxLookupTags is the number of tags that it remembers of one lookup.
	maxLookupTags = 4
	// missWindow is how long a lookup counts, and missInterval how often a client agent sends them to its server.
	missWindow   = 90 * time.Second
	missInterval = 30 * time.Second
	// A lookup counts from lookupGrace after a service has lost its last instance, and an open watch from watchGrace.
	// Clients that follow the whole catalog need that long to drop a finished job.
	lookupGrace = 10 * time.Second
	watchGrace  = time.Minute
)

const (
	// maxOtherClusters is the number of other clusters in a report, and in a comparison of their data.
	maxOtherClusters = 4
	// comparisonTimeout limits that comparison, which follows the survey. It fits between probeTimeout and callTimeout.
	comparisonTimeout = time.Second
)
