package gossip

import "time"

// Limits of the pool.
const (
	// maxMeta is the most bytes that the tags of a member may take as they are
	// sent: memberlist carries no more with a member.
	maxMeta = 512
	// maxTags is how many tags a member may have.
	maxTags = 64
	// maxName is the longest name of a member, and the longest node ID, in bytes.
	maxName = 255
	// maxPacket is the largest packet in bytes that is read. Ours have packetSize
	// at most, and somewhat more encrypted.
	maxPacket = 4 << 10
	// packetSize is the largest packet in bytes that is sent: it fits in one
	// frame of an Ethernet.
	packetSize = 1400
	// maxIndirect is how many probes on behalf of others are begun each second:
	// each takes a goroutine for a probe timeout.
	maxIndirect = 1024
	// maxMembers is how many members are known at once, those included that left
	// or failed and are still remembered.
	maxMembers = 1 << 16
	// maxShared is how many members that are gone are told of in an exchange of
	// state. The latest are.
	maxShared = 4096
	// maxStream is the most bytes that one stream may bring, 10,000 members and
	// some.
	maxStream = 8 << 20
	// maxStreamHeader is the most bytes before a stream has said how much it
	// brings.
	maxStreamHeader = 64
	// maxStreams is how many streams may be open towards this member. Beyond it
	// the one that has been open for longest is cut.
	maxStreams = 256
	// maxExchanges is how many of them memberlist works on at once. It refuses
	// those beyond 128, which this pool lets wait instead; one that waits for
	// exchangeWait has the oldest cut.
	maxExchanges = 96
	exchangeWait = time.Second
	// maxStreamBytes is what all streams together may have brought or promised
	// and not yet been taken.
	maxStreamBytes = 64 << 20
	// streamNodeBytes is what memory a member promised in a stream's header takes
	// before anything of it has come.
	streamNodeBytes = 128
	// headerLimit is how long a stream may take to say what it brings.
	headerLimit = 2 * time.Second
	// MaxEvent is the largest payload in bytes of an event, so that it fits in a
	// packet with other news.
	MaxEvent = 1024
	// maxEventsKept is how many events are remembered so that none is told twice.
	maxEventsKept = 4096
	// eventWindow is how far behind the newest event one may be and still be told.
	eventWindow = maxEventsKept / 2
	// maxEventQueue is how many events wait for the one who is told. Those beyond
	// it are dropped.
	maxEventQueue = 512
	// maxKeys is how many gossip keys a member may have: all of them fit in a packet.
	// maxKeyPayload is the most bytes in which it tells of them, and maxKeyFile the
	// largest file of keys that is read.
	maxKeys       = 16
	maxKeyPayload = 1100
	maxKeyFile    = 64 << 10
	// keyWait is how long members may take to say what became of their gossip keys, and
	// keyRetryInterval how soon those that said nothing are asked again.
	keyWait          = 5 * time.Second
	keyRetryInterval = 250 * time.Millisecond
	// maxQueue is how many messages of ours wait to be gossiped. The oldest go
	// first.
	maxQueue = 4096
	// maxEarly is how many leaves of members not heard of yet are remembered, each
	// for earlyLimit.
	maxEarly   = 1024
	earlyLimit = 5 * time.Minute
	// maxDirect is in how large a pool urgent news is also sent to every member at
	// once, in packets.
	maxDirect = 512
	// directRate is the number of recipients of such messages per second, and directBurst the
	// number at once. Beyond that, only servers are notified directly.
	directRate  = 128
	directBurst = 2 * maxDirect
	// directGap is before urgent news is sent a second time, since packets get
	// lost.
	directGap = 100 * time.Millisecond
	// busyDelay is how late a timer must fire for the host to count as busy, and starvedDelay for
	// the process to count as starved.
	busyDelay    = 20 * time.Millisecond
	starvedDelay = 100 * time.Millisecond
	// starvedProbes is the number of probe intervals for which either state lasts, and by which
	// a starved process extends a deadline.
	starvedProbes = 10
	// throttleIntervals is the number of gossip intervals between gossip packets on a busy host.
	throttleIntervals = 3
	// recheckFor is how long servers ping a member after it failed, and recheckPings the number of
	// such pings per probe interval. recheckFor is also how long servers exchange state with a
	// member that has returned with [UnsyncedTag].
	recheckFor   = 2 * time.Minute
	recheckPings = 8
	// searchesPerReconnect is the most searches for absent members in one ReconnectInterval.
	searchesPerReconnect = 6
	// A search pings up to searchServers servers and searchClients client agents, and waits searchTimeout.
	searchServers = 32
	searchClients = 16
	searchTimeout = 3 * time.Second
	// searchBatch is the most addresses of a longer list that are pinged at once. Each silent one takes
	// a socket and an entry in the kernel's neighbor table, which holds 1,024 by default.
	searchBatch = 256
	// maxReaped is the number of reaped servers that are still searched for. Each takes at most maxName and maxMeta bytes.
	maxReaped = 32
	// silentProbes is the number of probe intervals without an ack after which an agent assumes that it was cut off.
	silentProbes = 15
	// maxProbes is how many broken connections are looked into at once. Those
	// beyond it are left to the ordinary probes.
	maxProbes = 256
	// witnessPings is how often a member is pinged at the request of a server.
	witnessPings = 3
	// maxJoin is how many addresses one join may name, and maxJoinExpanded how
	// many they may stand for.
	maxJoin         = 1024
	maxJoinExpanded = 4096
	// parallelJoins is how many of them are talked to at once.
	parallelJoins = 8
	// maxSnapshot is the largest snapshot file in bytes that is read.
	maxSnapshot = 64 << 20
	// snapshotInterval is between two looks whether the snapshot is to be
	// written anew.
	snapshotInterval = time.Second
	// maxSnapshotInterval is the interval between saves in a large pool.
	maxSnapshotInterval = time.Minute
	// snapshotRefresh is the interval between saves without a change. The file's age must reflect the downtime.
	snapshotRefresh = time.Hour
	// smallPool is the pool size above which periodic work is done less often.
	smallPool = 32
	// reassertInterval is between two tries of a member that moved to be seen at
	// its new address, and reassertLimit how long it tries.
	reassertInterval = time.Second
	reassertLimit    = 2 * time.Minute
	// catchUpAfter is when, after a join, state is exchanged with another member
	// again, and as much later as chance has it: where many join at once, gossip
	// alone misses some, and the regular exchanges are far between.
	catchUpAfter = 2 * time.Second
	// dropGrace is how long a member of another cluster that was let in hears
	// this one, after it was dropped, and blockDuration how long then nothing goes to or
	// comes from it: memberlist takes some seconds to give it up, and keeps it for
	// another while.
	dropGrace     = 2 * time.Second
	blockDuration = 2 * time.Minute
	// awaitLimit is how long it is looked who is there of two that want one place. It
	// is above the time for which a name is kept.
	awaitLimit = time.Minute
	// maxFormer is how many incarnations by other names a node says farewell to.
	maxFormer = 16
	// maxDisputes is how many agents are remembered that wanted another's place.
	maxDisputes = 64
	// maxTwins is the number of other servers with its own node ID that a server remembers, and twinInterval the
	// shortest time between two contacts with one.
	maxTwins     = 8
	twinInterval = 20 * time.Second
	// maxDroppedAddrs is how many addresses of members of another cluster are remembered,
	// to be tried by a member that knows no server any more.
	maxDroppedAddrs = 256
	// exchangeSpread is over how long the members spread that are told to look whether
	// an incarnation of another is over: all of them ask the same process.
	exchangeSpread = time.Second
	// movingLimit is how long a member that has left a cluster looks for those of
	// the one that it learns of, seekFirst how soon it begins, each pause being twice
	// the last one, seekTries how often, seekEach how many it asks each time, and
	// seekLimit how long each may take.
	movingLimit = time.Minute
	seekFirst   = 250 * time.Millisecond
	seekTries   = 7
	seekEach    = 4
	seekLimit   = 2 * time.Second
	// heardProbes is how many probe intervals before a leave a member may have been
	// heard last and still be there.
	heardProbes = 3
	// tagsLimit bounds how long new tags may take to leave this member.
	tagsLimit = time.Second
	// noWait is the timeout with which memberlist's UpdateNode returns at once. Zero would wait forever.
	noWait = time.Nanosecond
	// bindTries is how often the kernel is asked for a port that is free for both
	// UDP and TCP.
	bindTries = 16
	// logBurst lines of one kind are logged in each logInterval, the others only
	// counted.
	logBurst    = 4
	logInterval = 10 * time.Second
	// flapTime is how soon a member that failed is back if it flaps.
	flapTime = time.Minute
	// keyLogInterval is between two lines that say that another member has other gossip
	// keys: it tries again and again.
	keyLogInterval = time.Minute
	// maxLogKinds is how many kinds of lines are counted apart.
	maxLogKinds = 1024
	// maxTime is beyond any count of events: a clock that far ahead is not
	// believed.
	maxTime = 1 << 62
	// maxAhead is how far a clock may be ahead of this member's and be believed.
	maxAhead = 1 << 32
)

// [Pool.TestPath] sends up to pathPings UDP pings. A path that drops lossyPings of them is lossy.
const (
	pathPings  = 20
	lossyPings = 3
	// A large TCP ping fills a jumbo frame. After largePingWait without a response, a small one follows it.
	largePingBytes = 9000
	largePingWait  = time.Second
)

const (
	// homeFirst is how long a starting client agent looks for its own servers before it follows a later history.
	homeFirst = 2 * time.Second
	// maxRelatives is the number of servers of other clusters that an agent remembers, each for relativeIntervals
	// reconnect intervals. A server contacts the related ones about once in each.
	maxRelatives      = 16
	relativeIntervals = 3
)

// tagsTries is how often [Pool.SetTags] offers new tags to memberlist.
const tagsTries = 5
