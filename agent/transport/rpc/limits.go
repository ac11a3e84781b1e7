package rpc

import "time"

const (
	// HandshakeTimeout is the default time limit from accepting a connection to the end of its
	// hello. It is longer than any round trip, but short enough that connections that send nothing
	// cannot pile up.
	HandshakeTimeout = 5 * time.Second

	// MaxHandshakes is how many handshakes may be in progress at once. Each occupies a goroutine
	// and a file descriptor for at most HandshakeTimeout. Further connections are refused with
	// StatusBusy.
	MaxHandshakes = 256

	// AcceptBacklog is how many connections of one protocol may wait to be accepted. A cluster has
	// few servers, and they keep their connections open, so a full backlog means that nothing is
	// calling Accept.
	AcceptBacklog = 64

	// DialTimeout is the default time limit of a dial, including name resolution and the handshake.
	DialTimeout = 10 * time.Second

	// outsiderTime is how long a connection stays open if its dialer may only ask for the status.
	outsiderTime = 5 * time.Second

	// handshakeRoundTrips is how many round trips follow the opening of a connection: one for TLS,
	// and one for the hello.
	handshakeRoundTrips = 2

	// MaxIDBytes is the longest node ID that fits the hello's length byte.
	MaxIDBytes = 255

	// lingerTimeout is how long a refused connection stays open, so that the dialer can read the
	// refusal. Closing it immediately with unread data would send a TCP reset, which can discard
	// the refusal.
	lingerTimeout = time.Second

	// lingerBytes is how much data is read and discarded during lingerTimeout.
	lingerBytes = 4096

	// refusalLogInterval is the minimum time between warnings about refused connections. A server
	// of another cluster retries many times a second, and would otherwise flood the log.
	refusalLogInterval = time.Second

	// acceptRetryMin and acceptRetryMax bound the pause after a failed accept, for example when no
	// file descriptors are left. The pause doubles with each failure.
	acceptRetryMin = 5 * time.Millisecond
	acceptRetryMax = time.Second

	// MaxHandshakesPerClient is how many of the [MaxHandshakes] one IP address may use, so that one
	// host with stalled connections cannot block all others.
	MaxHandshakesPerClient = MaxHandshakes / 2

	// DefaultConnsPerClient is the default limit on the connections of one protocol from one IP
	// address. An agent keeps only one connection to each server, but a test or a host with many
	// containers runs many agents.
	DefaultConnsPerClient = 100

	// DefaultConns is the default limit on the total connections of one protocol. An idle
	// connection costs a server about 20 KB.
	DefaultConns = 10000

	// In a large cluster, the limits of a server grow with the number of agents. The server allows
	// one more concurrent handshake for every agentsPerHandshake agents. It allows callsPerAgent
	// calls for each agent, if that is more than MaxCalls.
	agentsPerHandshake = 8
	callsPerAgent      = 16

	// In a cluster of more than largeCluster agents, a server limits new RPC connections from
	// client agents to connectRate per second and CPU, with a burst of connectBurst per CPU. Each
	// new connection is followed by an anti-entropy sync and blocking queries. Only completed
	// handshakes count toward the rate, so a peer without a required certificate cannot use it up.
	largeCluster = 500
	connectRate  = 50
	connectBurst = 250

	// These constants configure the [pacer], which delays the work of client agents in a cluster of
	// more than largeCluster agents. The counts are per CPU.
	//   - paceBatch is how many waiting callers the pacer releases at a time.
	//   - If more than paceThreshold goroutines are then waiting for the pacer or for a CPU, the
	//     pacer pauses until the scheduler's run queues are short. It checks them every pacePoll,
	//     for at most maxPaceDelay.
	//   - While more than paceBacklog callers wait, client agents cannot connect.
	paceThreshold = 64
	paceBatch     = 16
	paceBacklog   = 256
	pacePoll      = 50 * time.Microsecond
	maxPaceDelay  = 20 * time.Millisecond

	// maxRenewals is how many connections one request of a [Renewer] may name. renewalRetry is the
	// pause before such a request is repeated, if the server was busy or did not respond.
	maxRenewals  = 1024
	renewalRetry = 500 * time.Millisecond

	// callsBacklog replaces AcceptBacklog for RPC connections, of which thousands can arrive together.
	callsBacklog = 4096

	// A client agent's timeouts grow by their base value for every agentsPerTimeout agents, up to
	// maxTimeoutFactor times that value.
	agentsPerTimeout = 2000
	maxTimeoutFactor = 6

	// redialPerAgent scales the longest pause between dials. In a large cluster, that pause is
	// redialPerAgent times the number of agents instead of RedialMax, but at most maxRedialPause. A
	// server then gets about 700 repeated dials per second.
	redialPerAgent = 2 * time.Millisecond
	maxRedialPause = 30 * time.Second

	// flushTime is how long a stopping server keeps its connections open after the last call has
	// ended, so that the last responses can be delivered.
	flushTime = 500 * time.Millisecond

	// MaxMessageBytes is the size limit of one message of a request. Longer requests are split into
	// several messages. It bounds the memory that gRPC holds for a request that is still arriving.
	MaxMessageBytes = 64 << 10

	// partBytes is the size of the messages into which a server splits a reply. They are small, so
	// that a caller sees progress on a slow link, and can cancel a transfer that it does not need
	// before much of the body has arrived.
	partBytes = 32 << 10

	// LargeBytes is the size above which a body is streamed and shared; see [NewReply] and [Large].
	// Streaming a smaller body would save nothing, because the buffers of a stream take about as much.
	LargeBytes = 128 << 10

	// hedgePoll is how often an attempt of a hedged read checks whether it may receive its response.
	// After overtakeDelay, it may replace an attempt that is slow; see [Hedge].
	hedgePoll     = 100 * time.Millisecond
	overtakeDelay = time.Second

	// MaxRequestBytes is the size limit of a command or query. It allows for the largest log entry,
	// which has 16 MiB, and some overhead.
	MaxRequestBytes = 17 << 20

	// MaxBodyBytes is the largest result of a command.
	MaxBodyBytes = 64 << 20

	// maxReplyBytes is the largest body of one reply: the largest slice
	// on a 32-bit system. Memory is allocated as the data arrives.
	maxReplyBytes = 1<<31 - 1

	// MaxTokenBytes and MaxDatacenterBytes limit the length of the token and of the datacenter name
	// in a request.
	MaxTokenBytes      = 1024
	MaxDatacenterBytes = 255

	// MaxErrorBytes is the length at which an error message is truncated before it is sent.
	MaxErrorBytes = 4096

	// MaxHeaderBytes limits the total size of a call's HTTP/2 headers. The headers that this
	// package sends take about 300 bytes.
	MaxHeaderBytes = 4096

	// MaxStreams is the number of concurrent gRPC streams on one connection. Most are
	// the blocking queries of a client agent.
	MaxStreams = 8192

	// maxConnCalls is the number of concurrent calls on a connection; further calls fail
	// immediately. It leaves one stream for the ping, which gRPC would otherwise block.
	maxConnCalls = MaxStreams - 1

	// reservedCalls is how many of the maxConnCalls on a connection are kept free for calls other
	// than blocking queries.
	reservedCalls = 512

	// MaxCalls limits the concurrent blocking queries on a server. The same limit applies
	// separately to all other calls. A waiting call costs about 11 KB.
	MaxCalls = 32768

	// These constants control how [Client.monitor] detects an unresponsive server. While calls
	// wait, it checks every silenceCheckInterval whether any data has arrived, and pings the server
	// if not.
	//
	// The server counts as unresponsive after silenceChecks further checks without data, if its
	// host has acknowledged everything that was sent. That takes about 1.4 s in total. If sent data
	// is unacknowledged, because it was lost or the host's receive buffer is full, the limit is
	// stuckChecks checks without progress, or 3 s. That limit is longer so that a network that
	// loses every third packet does not look dead.
	//
	// The silenceChecks checks begin no earlier than one round trip after the ping. That matters
	// on systems that do not report unacknowledged data.
	silenceCheckInterval = 200 * time.Millisecond
	silenceChecks        = 5
	stuckChecks          = 15

	// MaxReceiving is how many first messages of requests a server may be reading at once. Each holds up
	// to twice [MaxMessageBytes]. Further requests are refused as busy.
	MaxReceiving = 2048

	// Each budget of an [intake] has 1/intakeShare of the size of the agent's budget for its clients.
	intakeShare = 2

	// maxWindows is how many datacenters have a [writeWindow] on one connection.
	maxWindows = 64
	// maxWindowBytes is the largest size of a [writeWindow]. A leader admits no more at a time.
	maxWindowBytes = 64 << 20
	// sharedLifetimes multiplies the lifetime of a write that shares a [writeWindow]. The window can
	// double before a write shows that it is too large.
	sharedLifetimes = 3

	// congestedPing is the delay of a ping, beyond the round trip, from which a connection counts as
	// congested; see [IdleTimer].
	congestedPing = 500 * time.Millisecond

	// RequestTimeout is the time limit for receiving the first message of a request. A split
	// request gets additional time for its size, at a rate of SlowestRequest bytes per second. The
	// server closes the connection of a client that takes longer, unless other data keeps arriving on it.
	RequestTimeout = 10 * time.Second
	SlowestRequest = 256 << 10

	// DefaultStopTimeout is how long a stopping server waits for calls to finish before it closes
	// their connections. It then waits for the same time again for their handlers to return.
	DefaultStopTimeout = 5 * time.Second

	// CallDialTimeout is the timeout of a [Client]'s dial; see [Dialer.Dial]. The start of HTTP/2
	// then has the same timeout again. It is longer than any round trip, and shorter than the time
	// for which a request waits for a leader.
	CallDialTimeout = 3 * time.Second

	// RedialMin and RedialMax bound the backoff after a failed dial. During the backoff, calls to
	// the same server fail immediately with the dial's error. The backoff doubles with each
	// failure.
	RedialMin = 20 * time.Millisecond
	RedialMax = 500 * time.Millisecond

	// KeepaliveTime is how long a connection may be idle before the client sends a keepalive ping.
	// gRPC allows no interval below ten seconds. KeepaliveTimeout is how long the client waits for
	// the acknowledgment of that ping, or of any data that it has sent. It is long enough that a
	// network that loses every third packet does not look dead.
	KeepaliveTime    = 10 * time.Second
	KeepaliveTimeout = 10 * time.Second

	// ServerKeepaliveTime and ServerKeepaliveTimeout are the server's equivalents of KeepaliveTime
	// and KeepaliveTimeout. A server pings less often, because it has thousands of clients.
	ServerKeepaliveTime    = 30 * time.Second
	ServerKeepaliveTimeout = 10 * time.Second

	// KeepaliveMinTime is the shortest interval between a client's keepalive pings that a server
	// tolerates. It disconnects clients that ping more often.
	KeepaliveMinTime = 5 * time.Second

	// ReplyWindowBytes is the flow-control window of one call: how much of a reply a server may
	// send before the caller reads it. ConnWindowBytes is the window of a whole connection, in each
	// direction. It allows 100 MB/s at a round trip of ten milliseconds.
	ReplyWindowBytes = 256 << 10
	ConnWindowBytes  = 1 << 20

	// remoteWindowBytes replaces ReplyWindowBytes and ConnWindowBytes for replies from another
	// datacenter, where each window update costs a WAN round trip.
	remoteWindowBytes = 4 << 20

	// ReadBufferBytes is the size of a server's read buffer for each connection. Small requests fit
	// into it, and larger reads bypass it.
	ReadBufferBytes = 4096

	// ReplyReadBufferBytes is the size of a client's read buffer. It is larger than a server's,
	// because a client has few connections and receives long replies.
	ReplyReadBufferBytes = 64 << 10

	// WriteBufferBytes is the size of the write buffer. Connections share these buffers, and hold
	// one only while they have data to write.
	WriteBufferBytes = 32 << 10
)

// These limits apply to writes and other calls that carry an expiry time.
const (
	// writeLifetime is how long the first attempt of a write may take to enter the Raft log before
	// it expires. The client extends that time by two network round trips, and by the time needed
	// to send the write: its size at writeRate bytes per second, and the round trips of flow
	// control. If the client does not know whether a write was applied, it waits until the attempt
	// has expired before it reports or resolves the unknown outcome.
	//
	// longWriteLifetime replaces writeLifetime for a write to another datacenter. It is also the
	// upper limit when writeLifetime is scaled for a large cluster.
	writeLifetime     = time.Second
	longWriteLifetime = 3 * time.Second
	writeRate         = 4 << 20
	// maxWriteSends is how often in total a write is sent if it keeps expiring. Each attempt has at
	// least twice the lifetime of the previous one, up to maxWriteLifetime. That is enough for the
	// largest request at the rate SlowestRequest.
	maxWriteSends    = 4
	maxWriteLifetime = 2 * time.Minute
	// maxSampleAge is how long a sample of a server's clocks is reused. The clocks of two hosts are
	// assumed to drift apart by at most 1/driftDivisor of the elapsed time.
	maxSampleAge = time.Second
	driftDivisor = 10
)

// MaxLag is how long a server may fail to receive the leader's changes before agents prefer another
// server. It is longer than an election takes, and is multiplied by [Client.TimeoutFactor].
const MaxLag = 3 * time.Second
