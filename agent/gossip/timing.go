package gossip

import (
	"math"
	"time"
)

// Timing holds the intervals and timeouts of a pool. Zero fields take their values from
// [DefaultTiming].
type Timing struct {
	// GossipInterval is the time between two rounds of gossip. Each round goes to GossipNodes
	// members.
	GossipInterval time.Duration
	GossipNodes    int
	// ProbeInterval is the time between two probes, each of which pings one member. If the member
	// does not respond within ProbeTimeout, IndirectChecks other members are asked to ping it.
	ProbeInterval  time.Duration
	ProbeTimeout   time.Duration
	IndirectChecks int
	// SuspicionMult scales the time that a suspected member has to refute the suspicion. That time
	// is SuspicionMult * ProbeInterval * max(1, log10(members)).
	SuspicionMult int
	// RetransmitMult scales how often a gossip message is retransmitted. It is multiplied by the
	// logarithm of the number of members.
	RetransmitMult int
	// PushPullInterval is the time between two periodic exchanges of the full state with a random
	// member.
	PushPullInterval time.Duration
	// StreamTimeout is the timeout of one state exchange.
	StreamTimeout time.Duration
	// LeaveTimeout limits the wait for memberlist's broadcast of a leave. LeaveSettle limits the
	// whole of [Pool.Leave], during which the pool keeps running and waits for other members to
	// acknowledge the leave.
	LeaveTimeout time.Duration
	LeaveSettle  time.Duration
	// ReapInterval is how often the pool removes members that failed or left too long ago.
	ReapInterval time.Duration
	// ReconnectInterval is the time within which members should find each other again after a
	// partition. The pool searches for absent members several times in each interval.
	ReconnectInterval time.Duration
	// LeftTimeout is how long a member stays listed after it has left.
	LeftTimeout time.Duration
	// ReclaimTime is how long a failed member's name stays reserved for that member.
	ReclaimTime time.Duration
	// RefusalGrace is how long a member may take to listen again after its connection broke, before
	// a server reports it as crashed. The server dials the member at the start of that period,
	// RefusalGap before its end, and at its end. The default grows with the time of a suspicion.
	RefusalGrace time.Duration
	RefusalGap   time.Duration
	// WatchInterval has no effect: servers send no pings besides memberlist's probes.
	WatchInterval time.Duration
	// FailureTimeout overrides the expected time to detect a failure, which determines how long
	// the old address of a renamed node is ignored. Zero derives it from the pool's size.
	FailureTimeout time.Duration
}

// DefaultTiming returns the timing for a local network.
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

// withDefaults returns t with its unset fields taken from [DefaultTiming].
func (t Timing) withDefaults() Timing {
	d := DefaultTiming()
	for _, pair := range [][2]*time.Duration{
		{&t.GossipInterval, &d.GossipInterval}, {&t.ProbeInterval, &d.ProbeInterval}, {&t.ProbeTimeout, &d.ProbeTimeout},
		{&t.PushPullInterval, &d.PushPullInterval}, {&t.StreamTimeout, &d.StreamTimeout}, {&t.LeaveTimeout, &d.LeaveTimeout},
		{&t.LeaveSettle, &d.LeaveSettle}, {&t.ReapInterval, &d.ReapInterval}, {&t.ReconnectInterval, &d.ReconnectInterval},
		{&t.LeftTimeout, &d.LeftTimeout}, {&t.ReclaimTime, &d.ReclaimTime}, {&t.RefusalGap, &d.RefusalGap},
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
	// An operator who gives silent members more time wants the same for a crashed agent, which its
	// supervisor may start again.
	if t.RefusalGrace <= 0 {
		t.RefusalGrace = d.RefusalGrace + max(0, t.leastSuspicion()-d.leastSuspicion())
	}
	return t
}

// leastSuspicion is how long a member is suspected in a pool of up to ten members.
func (t Timing) leastSuspicion() time.Duration {
	return time.Duration(t.SuspicionMult) * t.ProbeInterval
}

// failureTimeout is the time from an unanswered probe until memberlist declares the member dead, in
// a pool of the given size. memberlist's own count of members also includes those that died in the
// last 30 seconds.
func (t Timing) failureTimeout(living int) time.Duration {
	if t.FailureTimeout > 0 {
		return t.FailureTimeout
	}
	nodes := math.Max(1, math.Log10(math.Max(1, float64(living))))
	return t.ProbeInterval + time.Duration(float64(t.SuspicionMult)*nodes*float64(t.ProbeInterval))
}
