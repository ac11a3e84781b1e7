package rpc

import "time"

const (
	// HandshakeTimeout is how long a connection may take from being accepted
	// to the end of its hello if nothing else is configured. It is longer than any round trip, and short
	// enough that connections which say nothing cannot pile up.
	HandshakeTimeout = 5 * time.Second

	// MaxHandshakes is how many connections may be in their hello at once.
	// Each costs a goroutine and a file descriptor for at most
	// HandshakeTimeout; a connection above the limit is refused as busy.
	MaxHandshakes = 256

	// AcceptBacklog is how many connections of one protocol may wait for
	// their Accept. The servers of a cluster are few and keep connections
	// open, so this many waiting means that nobody accepts.
	AcceptBacklog = 64

	// DialTimeout is how long a dial may take, with name resolution and
	// hello, when its caller names no limit.
	DialTimeout = 10 * time.Second

	// MaxIDBytes is the longest node ID that fits the hello's length byte.
	MaxIDBytes = 255

	// lingerTimeout is how long a refused connection stays open for its
	// dialer to read the answer: closing it at once, with bytes unread, would
	// make TCP drop the answer.
	lingerTimeout = time.Second

	// lingerBytes is how much is read and dropped meanwhile.
	lingerBytes = 4096

	// refusalLogInterval is how often a refused connection is worth a warning:
	// a server of the wrong cluster tries again many times a second.
	refusalLogInterval = time.Second

	// acceptRetryMin and acceptRetryMax bound the pause after a failed accept
	// (no file descriptors left, say), which doubles from one to the other.
	acceptRetryMin = 5 * time.Millisecond
	acceptRetryMax = time.Second

	// MaxHandshakesPerClient is how many of the [MaxHandshakes] one IP address
	// may have, so that one that says nothing leaves room for the others.
	MaxHandshakesPerClient = MaxHandshakes / 2

	// DefaultConnsPerClient is how many connections of one protocol an IP
	// address may have to the server port if nothing else is configured. An
	// agent keeps one to each server; a test or a host with many containers
	// has many agents.
	DefaultConnsPerClient = 100

	// DefaultConns is how many connections of one protocol the server port
	// takes in all if nothing else is configured. An idle one costs a server
	// some 20 KB.
	DefaultConns = 10000

	// A server allows one more handshake for every agentsPerHandshake agents, and callsPerAgent
	// calls for each agent if that exceeds MaxCalls.
	agentsPerHandshake = 8
	callsPerAgent      = 16

	// Above largeCluster agents, a server accepts connectRate RPC connections from client agents per
	// second and CPU, after a burst of connectBurst per CPU. Each brings a sync and blocking queries.
	largeCluster = 500
	connectRate  = 50
	connectBurst = 250

	// In such a cluster, the pacer releases paceBatch callers at a time. If more than paceThreshold
	// goroutines are waiting for it or for a CPU, it then polls the run queues every pacePoll, for at
	// most maxPaceDelay. Above paceBacklog waiting callers, client agents cannot connect. The counts
	// are per CPU.
	paceThreshold = 64
	paceBatch     = 16
	paceBacklog   = 256
	pacePoll      = 50 * time.Microsecond
	maxPaceDelay  = 20 * time.Millisecond

	// callsBacklog replaces AcceptBacklog for RPC connections, of which thousands can arrive together.
	callsBacklog = 4096

	// A client agent's timeouts grow by their base value for every agentsPerTimeout agents, up to
	// maxTimeoutFactor times that value.
	agentsPerTimeout = 2000
	maxTimeoutFactor = 6

	// redialPerAgent times the number of agents replaces RedialMax if it is longer, up to
	// maxRedialPause. A server then gets about 700 repeated dials per second.
	redialPerAgent = 2 * time.Millisecond
	maxRedialPause = 30 * time.Second

	// flushTime is how long the answers of the last calls have to get on their way
	// when a server stops, or to be read when it is gone.
	flushTime = 500 * time.Millisecond

	// MaxMessageBytes is the largest message of a request; longer ones are cut.
	// It bounds what a server keeps of a request that is still on its way.
	MaxMessageBytes = 64 << 10

	// MaxReplyMessageBytes is the same of a query's replies. A client calls
	// the few servers that it trusts, so it may be longer.
	MaxReplyMessageBytes = 1 << 20

	// MaxRequestBytes is the longest command or query: the largest entry of
	// the log is 16 MiB, and some room for what is around it.
	MaxRequestBytes = 17 << 20

	// MaxBodyBytes is the largest result of a command, and the largest reply body that
	// older agents accept.
	MaxBodyBytes = 64 << 20

	// maxReplyBytes is the largest body of one reply for current agents: the largest slice
	// on a 32-bit system. Memory is allocated as the data arrives.
	maxReplyBytes = 1<<31 - 1

	// MaxTokenBytes and MaxDatacenterBytes bound what a request names.
	MaxTokenBytes      = 1024
	MaxDatacenterBytes = 255

	// MaxErrorBytes is how much of an error's text crosses the wire.
	MaxErrorBytes = 4096

	// MaxHeaderBytes is how long the headers of a call may be in all. Those of
	// this package take some 300 bytes.
	MaxHeaderBytes = 4096

	// MaxStreams is the number of concurrent gRPC streams on one connection. Most are
	// the blocking queries of a client agent.
	MaxStreams = 8192

	// maxConnCalls is the number of concurrent calls on a connection; further calls fail
	// immediately. It leaves one stream for the ping, which gRPC would otherwise block.
	maxConnCalls = MaxStreams - 1

	// reservedCalls of those on a connection are not available to blocking queries.
	reservedCalls = 512

	// MaxCalls is how many blocking queries a server carries at once, and also how many
	// other calls. One that waits costs some 11 KB.
	MaxCalls = 32768

	// silenceCheckInterval is between two looks whether anything came from a server that
	// calls wait for. If nothing did, the client pings it. The server is silent if
	// nothing comes in silenceChecks more looks that find all that was sent on its
	// machine: together some 1.4 s. If something was lost on the way, or does not fit
	// into what the machine keeps for it, the server has stuckChecks, 3 s, in which
	// nothing more came there: a network that loses every third packet must not look
	// dead.
	silenceCheckInterval = 200 * time.Millisecond
	silenceChecks        = 5
	stuckChecks          = 15

	// MaxReceiving is how many requests a server may be reading at once; each
	// holds up to two of [MaxMessageBytes]. Requests above it are refused as
	// busy.
	MaxReceiving = 2048

	// MaxReceivingBytes is how many bytes of requests longer than one message
	// a server puts together at once, not counting their first messages.
	MaxReceivingBytes = 128 << 20

	// RequestTimeout is how long the first message of a request may take to
	// come in, and SlowestRequest, in bytes a second, how much longer the rest
	// of one that is cut may take. A client that takes longer loses its
	// connection.
	RequestTimeout = 10 * time.Second
	SlowestRequest = 256 << 10

	// DefaultStopTimeout is how long calls may take to end when a server
	// stops, before their connections are cut; and again how long their
	// handlers may take to return after that.
	DefaultStopTimeout = 5 * time.Second

	// CallDialTimeout is how long the dial for a call may take, with name
	// resolution, hello and the start of HTTP/2. It is far above any round
	// trip, and below the time that a call is held for a leader.
	CallDialTimeout = 3 * time.Second

	// RedialMin and RedialMax bound the time after a failed dial in which
	// calls to the same server fail at once with its error. It doubles from
	// one to the other with each failure.
	RedialMin = 20 * time.Millisecond
	RedialMax = 500 * time.Millisecond

	// KeepaliveTime is how long a connection may be silent before a client
	// asks whether the server is there, and KeepaliveTimeout how long the
	// answer, or that to any bytes sent, may take: a network that loses every
	// third packet must not look dead. The library asks no more often than
	// every ten seconds.
	KeepaliveTime    = 10 * time.Second
	KeepaliveTimeout = 10 * time.Second

	// ServerKeepaliveTime and ServerKeepaliveTimeout are the same for a
	// server, which has thousands of clients and asks less often.
	ServerKeepaliveTime    = 30 * time.Second
	ServerKeepaliveTimeout = 10 * time.Second

	// KeepaliveMinTime is how often a client may ask without being cut off.
	KeepaliveMinTime = 5 * time.Second

	// ReplyWindowBytes is how much of a reply a server may send ahead of a
	// caller that does not read, and ConnWindowBytes how much may be on its way
	// on one connection, in either direction: enough for 100 MB/s at a round
	// trip of ten milliseconds.
	ReplyWindowBytes = 256 << 10
	ConnWindowBytes  = 1 << 20

	// remoteWindowBytes replaces both windows for replies from another datacenter, where each
	// window update costs a WAN round trip.
	remoteWindowBytes = 4 << 20

	// ReadBufferBytes is what a server keeps for each connection to read into.
	// Small requests fit; what is longer is read past it.
	ReadBufferBytes = 4096

	// ReplyReadBufferBytes is the same of a client, which has few connections
	// and long replies.
	ReplyReadBufferBytes = 64 << 10

	// WriteBufferBytes is what is written at once. The buffer is shared, and
	// held only while there is something to write.
	WriteBufferBytes = 32 << 10
)

// Limits of calls that expire.
const (
	// writeLifetime is how long a write may take to reach the log at first, besides two round trips and its
	// transfer at writeRate bytes per second. An unknown outcome is reported or resolved no sooner.
	// longWriteLifetime replaces it for another datacenter, and bounds it in a large cluster.
	writeLifetime     = time.Second
	longWriteLifetime = 3 * time.Second
	writeRate         = 4 << 20
	// A write that has expired is sent again with at least twice the lifetime, up to maxWriteSends times in all.
	// maxWriteLifetime allows for the largest request at SlowestRequest.
	maxWriteSends    = 4
	maxWriteLifetime = 2 * time.Minute
	// maxSampleAge is how long a sample of a server's clocks is used. The clocks of two hosts may drift
	// apart by 1/driftDivisor of the elapsed time.
	maxSampleAge = time.Second
	driftDivisor = 10
)

// MaxLag is how long a server may be without the leader's changes before agents prefer another one.
// It exceeds the time of an election, and is multiplied by [Client.TimeoutFactor].
const MaxLag = 3 * time.Second
