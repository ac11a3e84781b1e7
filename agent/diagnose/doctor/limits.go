package doctor

import "time"

const (
	// replacementAge is how long the doctor warns after a registration on a shared node has
	// replaced a passing instance with the same ID.
	replacementAge = time.Hour
	// probeTimeout is the timeout for each part of an examination, such as the survey of the
	// agents. The parts run concurrently.
	probeTimeout = 4 * time.Second
	// linkTimeout is the timeout for the probes that an agent runs for its report. It is long
	// enough for one retransmission of a TCP handshake.
	linkTimeout = 2 * time.Second
	// detourDelay is how long an agent waits for the delivery of its report before it also sends
	// the report through another server.
	detourDelay = 300 * time.Millisecond
	// callTimeout is how long a client agent waits for a server's diagnosis. After that, the agent
	// examines what it can by itself.
	callTimeout = probeTimeout + 2*time.Second
	// rebroadcastInterval is how often a server repeats the gossip broadcast of a survey, because
	// gossip can lose messages.
	rebroadcastInterval = time.Second
	// lateDelay is how long the examining server waits for reports before it probes the members
	// that have not sent one. lateDelay plus linkTimeout must stay below recentTimeout.
	lateDelay = 500 * time.Millisecond
	// backupTokenTimeout is the timeout for resolving the backup job's token. It is short, because
	// other probes run afterwards.
	backupTokenTimeout = 500 * time.Millisecond
	// relayTimeout is the timeout for relaying a report to another server. It is short enough that
	// the client agent that sent the report does not conclude that the relaying server is slow.
	relayTimeout = 750 * time.Millisecond
	// maxPendingSurveys is the maximum number of surveys to which an agent responds concurrently.
	maxPendingSurveys = 16
	// maxPendingEvents is the capacity of an agent's [Inbox]. It exceeds maxPendingSurveys, because
	// the inbox also receives the gossip messages in which other agents report broken links. Each
	// message has at most 1 KiB.
	maxPendingEvents = 128

	// maxProbers limits the network probes in a large gossip pool. If the pool has more members,
	// client agents decide at random whether to probe, so that on average maxProbers of them do.
	maxProbers = 64
	// maxLinks is the maximum number of other members that an agent probes for its report.
	// maxSuspects is the maximum number of failed or departed members that the examining server
	// probes. The same limit applies separately to members that send no report.
	maxLinks    = 12
	maxSuspects = 32
	// maxFaults is the maximum number of faults in a report, and maxRefusals the maximum number of
	// rejected join attempts that an agent remembers.
	maxFaults   = 24
	maxRefusals = 8
	// maxTokenTests is the maximum number of tokens that an agent resolves concurrently.
	maxTokenTests = 16
	// crashWindow is how long the gauge muster.agent.crashes counts a crash. backupInterval is the
	// minimum time between two probes of the backup job for the gauge muster.backup.failing.
	crashWindow    = time.Hour
	backupInterval = time.Minute
	// incidentWindow is how long an agent includes a logged warning in its reports. An agent that
	// cannot join causes a new warning at least every 90 seconds, so that fault is reported without
	// gaps.
	incidentWindow = 2 * time.Minute
	// newClusterWindow is how long the doctor reports that the servers have formed a new cluster,
	// to which the client agents of another cluster have moved.
	newClusterWindow = time.Hour
	// leftWindow is how long the doctor mentions a stopped agent after it has left the cluster.
	leftWindow = time.Hour
	// failureDelay helps to decide whether a failed member had joined the cluster after its last
	// rejected attempt to join. If the member failed more than failureDelay after that rejection,
	// it must have joined in between.
	failureDelay = 35 * time.Second
	// A node that fails minFlaps times within flapWindow is reported even while it is alive.
	minFlaps   = 3
	flapWindow = 5 * time.Minute
	// manyFlaps is the number of status changes at which a check's flapping becomes a warning. Each
	// restart of a service causes two changes, so five restarts cause no warning.
	manyFlaps = 12
	// minSchedule is the shortest interval between snapshots that certainly indicates a backup
	// schedule. More frequent snapshots may have been saved by hand, so the doctor warns only for
	// incidentWindow when they stop.
	minSchedule = 50 * time.Second

	// maxReportBytes is the maximum size of one agent's report in JSON. maxRejected is the maximum
	// number of rejected registrations that a report lists.
	maxReportBytes = 64 << 10
	maxRejected    = 10
	// maxRemovalsBytes is the maximum size of Report.Removals in JSON, which is enough for about
	// 500 removals.
	maxRemovalsBytes = maxReportBytes - 1<<10
	// maxHeld is the maximum length of CacheReport.Held.
	maxHeld = 10
	// maxTextBytes is the length at which names and error messages in a report are truncated.
	maxTextBytes = 400
	// maxPerCheck is the maximum number of findings of one kind that a diagnosis lists. Further
	// findings are only counted.
	maxPerCheck = 50
	// maxDetails is the number of similar findings that the description of a cause quotes before it
	// only counts the rest. The same limit applies to the cause's effects.
	maxDetails = 3
	// maxNames is the maximum number of names that one sentence lists.
	maxNames = 5

	// maxLeaderSilence is how recently a follower must have heard from its leader to count as
	// evidence that the leader is alive.
	maxLeaderSilence = time.Second
	// maxSkew is the largest difference between clocks that is not reported.
	maxSkew = 2 * time.Second
	// fullPercent is the percentage of a memory limit or quota at which the doctor begins to warn.
	fullPercent = 90
	// registeredPercent is the percentage of an agent's memory limit for registrations at which the
	// doctor begins to warn. It is just below 75%, where the agent starts to reject registrations
	// of its largest service.
	registeredPercent = 70
	// lowDiskBytes is the amount of free space that is always enough. A disk with this much free
	// space is not reported as nearly full, whatever its size.
	lowDiskBytes = 1 << 30
	// probeFileBytes is the size of the file that the agent writes to test a disk. It is too large
	// to be stored inside an inode, so the write needs a free block.
	probeFileBytes = 4096
	// minOpenFiles is the traditional default limit of open files, which is too low for a server.
	// spareFiles is the number of free file descriptors that the agent's probes need.
	minOpenFiles = 1024
	spareFiles   = 2 * maxLinks
	// minSaves is the number of snapshots that is needed to infer a backup schedule.
	minSaves = 4
	// tokenNotice is how long before an agent's token expires the doctor begins to warn.
	tokenNotice = time.Hour
)

// Limits on how much the doctor remembers and reads.
const (
	// maxPerKind is the maximum number of different incidents of one kind that an agent remembers.
	// It also limits the warnings or notes of one kind in the agent's report.
	maxPerKind = 4
	// maxNotes is the maximum number of notes that a diagnosis lists for one check. The same limit
	// applies to the check's entries in Diagnosis.Unchecked.
	maxNotes = 20
	// sampleInterval is the minimum time between two records of similar failed requests.
	sampleInterval = 100 * time.Millisecond
	// maxInstances is the maximum number of its own instances that an agent examines. Examining one
	// instance takes a pass over the agent's checks.
	maxInstances = 128
	// maxRows is the maximum number of instances, of sessions and of prepared queries that an
	// examination scans.
	maxRows = 50_000
	// maxForwarders is the maximum number of files that the agent reads in a DNS resolver's
	// configuration directory. maxDropIns is the same limit for a systemd unit's drop-in directory.
	maxForwarders = 16
	maxDropIns    = 16
	// maxFileBytes is the maximum number of bytes that the agent reads from one system file.
	maxFileBytes = 64 << 10
	// maxSockets and maxThreads limit the entries that are read from /proc.
	maxSockets = 10_000
	maxThreads = 256
)

// Thresholds of the notes.
const (
	// An incident counts as ongoing if it has had at least minRepeats events over at least
	// minDuration. Both the age of the latest event and the average time between events must also
	// be below ongoingWindow.
	minRepeats    = 5
	minDuration   = 10 * time.Second
	ongoingWindow = 30 * time.Second
	// An agent counts as starved of CPU time if, during its probes, its threads wait for a CPU for
	// longer than minCPUWait, and for more than starvedRatio times as long as they run.
	minCPUWait   = time.Second
	starvedRatio = 20
	// slowSync is the duration of a write with fsync above which a server's disk is slow enough to
	// cause leader elections.
	slowSync = 200 * time.Millisecond
	// slowCheck is the time from which the doctor considers it too long for a dead instance to keep
	// getting traffic. orphanAge is the time after which a critical instance that is still
	// registered seems abandoned.
	slowCheck = 5 * time.Minute
	orphanAge = time.Hour
	// abandonedDrainAge is the age at which a drain counts as abandoned if its instance or node is
	// not in the catalog.
	abandonedDrainAge = 24 * time.Hour
	// explainTimeout is the timeout for explaining an agent's failed DNS queries, which requires
	// requests to a server.
	explainTimeout = time.Second
	// manyWrites is the number of writes within churnWindow at which one client gets a note about
	// its heavy write load.
	manyWrites  = 500
	churnWindow = time.Minute
	// manySessions is the number of long-lived sessions on one node that causes a note.
	// manyLogEntries is the raft_snapshot_threshold that causes a note. Both are far above ordinary
	// values.
	manySessions   = 100
	manyLogEntries = 1_000_000
)

// Limits for [Doctor.ExamineRecent], whose callers share a cached survey and diagnosis.
const (
	// recentTimeout is how long ExamineRecent waits for the agents' reports. It exceeds
	// linkTimeout, so that the agents can finish their probes, and still lets "muster status"
	// finish within three seconds.
	recentTimeout = 2600 * time.Millisecond
	// A survey is cached for minSurveyAge plus surveyAgePerMember for each live member, up to
	// maxSurveyAge. A survey's cost for the servers grows with the number of members, so caching it
	// for longer keeps their load constant. One survey costs each agent about 30 ms of CPU time.
	minSurveyAge       = 30 * time.Second
	surveyAgePerMember = 200 * time.Millisecond
	maxSurveyAge       = 10 * time.Minute
	// A diagnosis is cached for minDiagnosisAge plus diagnosisAgePerRow for each node and instance,
	// up to maxDiagnosisAge. Its cost grows with the number of nodes and instances.
	minDiagnosisAge    = 3 * time.Second
	diagnosisAgePerRow = 10 * time.Millisecond
	maxDiagnosisAge    = time.Minute
	// repeatFactor limits how early an outdated survey is repeated: its age must be at least its
	// usual cache time divided by repeatFactor.
	repeatFactor = 10
	// maxDiagnoses is the maximum number of diagnoses that a server caches. Callers with different
	// ACL rules need separate diagnoses.
	maxDiagnoses = 32
)

// Limits for recording misses, which are lookups that find no instance.
const (
	// maxMisses is the maximum number of services for which an agent remembers an empty lookup.
	// Each takes about 40 bytes in a report.
	maxMisses = 256
	// maxLookupTags is the maximum number of tags that an agent records for one lookup.
	maxLookupTags = 4
	// missWindow is how long an agent remembers an empty lookup. missInterval is how often a client
	// agent sends its empty lookups to its server.
	missWindow   = 90 * time.Second
	missInterval = 30 * time.Second
	// After a service has lost its last instance, lookups within lookupGrace do not show that
	// clients still need the service. For open watches, that grace period is watchGrace. Clients
	// that watch the whole catalog need this time to stop looking up a batch job that has finished.
	// During a real outage, the service does not count as unavailable within the grace period. The
	// alert rule for the gauge of unavailable services keeps firing across that gap.
	lookupGrace = 10 * time.Second
	watchGrace  = time.Minute
)

const (
	// maxOtherClusters is the maximum number of other clusters that a report names, and that an
	// examination compares with this cluster.
	maxOtherClusters = 4
	// comparisonTimeout is the timeout for comparing this cluster's data with other clusters. The
	// comparison runs after the survey, so probeTimeout plus comparisonTimeout must stay below
	// callTimeout.
	comparisonTimeout = time.Second
)
