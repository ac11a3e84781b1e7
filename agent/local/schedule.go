package local

import (
	"errors"
	"math"
	"math/rand/v2"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/mvcc"
)

// schedule decides when the syncer runs a full sync, and when it repeats writes.
type schedule struct {
	pool                     Pool
	full                     *alarm
	failedRetry, deniedRetry <-chan time.Time // fire when failed or denied writes should be retried

	hasFullSync bool          // a full sync with this catalog has succeeded
	retrying    bool          // the full alarm is set for a retry after a failure
	startPause  time.Duration // delay of the next retry, until hasFullSync is set
	lastFull    time.Time     // when the last full sync began
}

func newSchedule(pool Pool) *schedule {
	return &schedule{pool: pool, full: newAlarm(), startPause: StartRetryInterval}
}

// restart resets the schedule after the agent has moved to another cluster, and schedules the first
// full sync with that cluster.
func (s *schedule) restart() {
	s.hasFullSync, s.retrying, s.startPause = false, false, StartRetryInterval
	s.full.in(s.spreadMove())
}

// fullSyncSoon schedules a full sync as soon as possible, but at least gap after the start of the
// last one. A full sync that is already scheduled earlier is not postponed.
func (s *schedule) fullSyncSoon(gap time.Duration) {
	s.full.within(max(s.spreadMove(), gap-time.Since(s.lastFull)))
}

// serversUp schedules a full sync after the servers have become reachable again. If urgent is set,
// it also schedules a prompt retry of the pending writes; see [schedule.retry].
func (s *schedule) serversUp(urgent bool) {
	s.full.within(s.spread(ServerUpStagger))
	if urgent && s.hasFullSync {
		s.failedRetry = time.After(s.spreadUrgent())
	}
}

func (s *schedule) beginFull() { s.retrying, s.lastFull = false, time.Now() }

func (s *schedule) completeFull() {
	s.hasFullSync, s.deniedRetry = true, nil
	s.full.in(FullSyncInterval + s.spread(FullSyncInterval))
}

// retryDenied schedules a retry of the n writes that ACLs have denied, unless such a retry is
// already scheduled.
func (s *schedule) retryDenied(n int) {
	if n > 0 && s.deniedRetry == nil {
		s.deniedRetry = time.After(max(RetryInterval, time.Duration(n)*time.Duration(s.pool.Size())*deniedStagger) + s.spreadMove())
	}
}

// retry schedules the retries after a sync has failed with err. A write that failed for lack of a
// leader, or because of a rate limit, is retried within two seconds, or within ten seconds in a
// cluster of more than scaleFrom agents.
//
// urgent is set while the agent tells the cluster that its catalog entries are outdated; see
// [announcer]. If the leader has marked the agent's node as failed, the node then stays out of
// discovery until a sync succeeds. To shorten that time, an urgent retry comes sooner.
func (s *schedule) retry(err error, urgent bool) {
	// Retry the pending writes on their own. In a large cluster the next full sync can be minutes
	// away, which is too long for a status change.
	switch {
	case urgent && (s.hasFullSync || isThrottled(err)):
		s.failedRetry = time.After(urgentRetry + rand.N(urgentRetry) + s.spreadUrgent())
	case !s.hasFullSync && !isThrottled(err):
	case s.pool.Size() > scaleFrom:
		s.failedRetry = time.After(pushRetryLarge + rand.N(pushRetryLarge))
	case isOutage(err), isThrottled(err):
		s.failedRetry = time.After(pushRetry + rand.N(pushRetry))
	}
	if !s.retrying {
		s.retrying = true
		pause := RetryInterval
		if !s.hasFullSync {
			pause, s.startPause = s.startPause, nextStartPause(s.startPause, err)
		}
		s.full.in(pause + s.spread(pause))
	}
	// The sync had to wait for the cluster ID, so retry it on a timer. If the ID turns out to be
	// the same as before, Moved is not called, and nothing else would trigger a sync.
	if errors.Is(err, errClusterUnknown) {
		s.full.within(pushRetry + s.spread(pushRetry))
	}
}

// spread returns a random duration below base, or below a multiple of base in a large cluster, so
// that the agents do not all contact the servers at once.
func (s *schedule) spread(base time.Duration) time.Duration {
	return rand.N(time.Duration(scale(s.pool.Size())) * base)
}

// spreadMove returns a random delay that grows with the cluster size. It is negligible for a few
// agents, but prevents thousands of agents from contacting a new cluster's servers at once.
func (s *schedule) spreadMove() time.Duration {
	members := max(s.pool.Size(), 1)
	return rand.N(min(time.Duration(members)*MoveStagger, time.Duration(scale(members))*ServerUpStagger))
}

// spreadUrgent returns the random delay for an urgent retry. It is like spreadMove, but is capped,
// so that it never exceeds the longest delay of a normal retry.
func (s *schedule) spreadUrgent() time.Duration { return s.spreadMove() % (2 * pushRetryLarge) }

// scale returns the factor by which jitter is multiplied in a cluster of the given size.
func scale(members int) int {
	if members <= scaleFrom {
		return 1
	}
	return int(math.Ceil(math.Log2(float64(members)/scaleFrom))) + 1
}

// alarm is a timer that records its deadline.
type alarm struct {
	*time.Timer
	at time.Time
}

// newAlarm returns an alarm that fires immediately.
func newAlarm() *alarm { return &alarm{time.NewTimer(0), time.Now()} }

func (a *alarm) stop() { a.Timer.Stop() }

// in resets the alarm to fire after wait.
func (a *alarm) in(wait time.Duration) {
	a.at = time.Now().Add(wait)
	a.Reset(wait)
}

// within resets the alarm to fire after wait, unless it is due earlier.
func (a *alarm) within(wait time.Duration) {
	if time.Now().Add(wait).Before(a.at) {
		a.in(wait)
	}
}

// nextStartPause returns the next retry delay for an agent that has not reached the catalog yet. The delay
// doubles, except while there is no leader, because an election completes soon.
func nextStartPause(pause time.Duration, err error) time.Duration {
	if mvcc.CodeOf(err) == mvcc.NoLeader {
		return StartRetryInterval
	}
	return backoff.Next(pause, RetryInterval)
}
