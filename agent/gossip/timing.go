package gossip

import (
	"math"
	"time"
)

// Timing has the intervals of a pool. Zeros mean those of [DefaultTiming].
type Timing struct {
	// GossipInterval is between two packets of news, each of which goes to
	// GossipNodes members.
	GossipInterval time.Duration
	GossipNodes    int
	// ProbeInterval is between two probes of a member, which has ProbeTimeout to
	// answer before IndirectChecks others are asked to probe it.
	ProbeInterval  time.Duration
	ProbeTimeout   time.Duration
	IndirectChecks int
	// SuspicionMult times the probe interval (and the logarithm of the number
	// of members, if above 1) is how long a suspected member may contradict.
	SuspicionMult int
	// RetransmitMult times the logarithm of the number of members is how often
	// news is sent on.
	RetransmitMult int
	// PushPullInterval is between two exchanges of all state with one member.
	PushPullInterval time.Duration
	// StreamTimeout bounds each such exchange.
	StreamTimeout time.Duration
	// LeaveTimeout bounds the announcement of a leave, and LeaveSettle how long the
	// pool then goes on answering until others said that they took it over.
	LeaveTimeout time.Duration
	LeaveSettle  time.Duration
	// ReapInterval is between two looks at who has been gone for too long.
	ReapInterval time.Duration
	// ReconnectInterval is the time within which members find each other again. Several searches fit into it.
	ReconnectInterval time.Duration
	// LeftTimeout is how long those who left stay listed.
	LeftTimeout time.Duration
	// ReclaimTime is how long the name of a failed member is kept for it.
	ReclaimTime time.Duration
	// RefusalGrace is how long a member whose connection broke may take to
	// listen again, and RefusalGap is between the two refusals that end it.
	RefusalGrace time.Duration
	RefusalGap   time.Duration
	// WatchInterval has no effect: servers send no pings besides memberlist's probes.
	WatchInterval time.Duration
	// Patience overrides the expected time to detect a failure, which determines how long
	// the old address of a renamed node is ignored. Zero derives it from the pool's size.
	Patience time.Duration
}

// DefaultTiming is for a local network.
func DefaultTiming() Timing {
	return Timing{
		GossipInterval: 200 * time.Millisecond, GossipNodes: 3,
		ProbeInterval: time.Second, ProbeTimeout: 500 * time.Millisecond, IndirectChecks: 3,
		SuspicionMult: 4, RetransmitMult: 4,
		PushPullInterval: 30 * time.Second, StreamTimeout: 10 * time.Second,
		LeaveTimeout: 5 * time.Second, LeaveSettle: 2 * time.Second,
		ReapInterval: 15 * time.Second, ReconnectInterval: 30 * time.Second,
		LeftTimeout: 24 * time.Hour, ReclaimTime: 30 * time.Second,
		RefusalGrace: time.Second, RefusalGap: 300 * time.Millisecond,
	}
}

// withDefaults returns the timing with the defaults for its zeros.
func (t Timing) withDefaults() Timing {
	d := DefaultTiming()
	for _, pair := range [][2]*time.Duration{
		{&t.GossipInterval, &d.GossipInterval}, {&t.ProbeInterval, &d.ProbeInterval}, {&t.ProbeTimeout, &d.ProbeTimeout},
		{&t.PushPullInterval, &d.PushPullInterval}, {&t.StreamTimeout, &d.StreamTimeout}, {&t.LeaveTimeout, &d.LeaveTimeout},
		{&t.LeaveSettle, &d.LeaveSettle}, {&t.ReapInterval, &d.ReapInterval}, {&t.ReconnectInterval, &d.ReconnectInterval},
		{&t.LeftTimeout, &d.LeftTimeout}, {&t.ReclaimTime, &d.ReclaimTime}, {&t.RefusalGrace, &d.RefusalGrace},
		{&t.RefusalGap, &d.RefusalGap},
	} {
		if *pair[0] <= 0 {
			*pair[0] = *pair[1]
		}
	}
	for _, pair := range [][2]*int{
		{&t.GossipNodes, &d.GossipNodes}, {&t.IndirectChecks, &d.IndirectChecks},
		{&t.SuspicionMult, &d.SuspicionMult}, {&t.RetransmitMult, &d.RetransmitMult},
	} {
		if *pair[0] <= 0 {
			*pair[0] = *pair[1]
		}
	}
	return t
}

// failureTimeout is the time from an unanswered probe until memberlist declares the member
// dead, in a pool of the given size.
func (t Timing) failureTimeout(living int) time.Duration {
	if t.Patience > 0 {
		return t.Patience
	}
	nodes := math.Max(1, math.Log10(math.Max(1, float64(living))))
	return t.ProbeInterval + time.Duration(float64(t.SuspicionMult)*nodes*float64(t.ProbeInterval))
}
