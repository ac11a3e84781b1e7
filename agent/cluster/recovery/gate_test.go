package recovery

import (
	"cmp"
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
)

// meetingPool is a gossip pool with the live server b, in which a relative appears at the time met.
type meetingPool struct {
	fakePool
	met time.Time
}

func (meetingPool) Servers() []gossip.Member {
	return []gossip.Member{server("b", gossip.ClusterTag, "old")}
}

func (p meetingPool) ForeignServers() []gossip.ForeignServer {
	if p.successor.Cluster == "" || time.Now().Before(p.met) {
		return nil
	}
	return []gossip.ForeignServer{p.successor}
}

// TestGate checks how long a new leader waits. Unless a case says otherwise, the server starts at
// second 0, last had a leader at second -100, and is elected at once. Its peer reports the same outage.
func TestGate(t *testing.T) {
	const ms, forever = time.Millisecond, time.Hour
	recoveredAt := func(n int) gossip.ForeignServer {
		return gossip.ForeignServer{Name: "new", Cluster: "new", Successor: true, Recovered: second(n)}
	}
	for name, c := range map[string]struct {
		led, recovered         time.Time
		empty                  bool
		searched, met, elected time.Duration
		relative               gossip.ForeignServer
		peer                   *Status
		age                    time.Duration
		silent                 bool // the peer responds to no RPC
		unreachable            bool // the recovered cluster responds to no RPC
		want                   time.Duration
	}{
		"a restart":                   {want: restartSearchTime},
		"everyone has been contacted": {searched: 20 * ms, want: 20 * ms},
		"a quick restart":             {led: epoch},
		"time for a recovery":         {led: epoch.Add(leaderRecordSlack - searchTime), want: restartSearchTime},
		"a clock that was set back":   {led: second(3600)},
		"a new server":                {empty: true},
		"the server that recovered":   {recovered: epoch},
		"a later election":            {elected: time.Second},

		"a recovery":                    {relative: recoveredAt(-50), met: 200 * ms, want: forever},
		"a recovery that is met late":   {relative: recoveredAt(-50), met: 20100 * ms, elected: 20200 * ms, want: forever},
		"a recovery in the last second": {relative: recoveredAt(1), age: time.Second, want: forever},
		"an earlier cluster":            {relative: gossip.ForeignServer{Cluster: "new", Recovered: second(-50)}, want: restartSearchTime},
		"a rehearsal before the outage": {relative: recoveredAt(-200), want: restartSearchTime},
		"a rehearsal since the start":   {relative: recoveredAt(10), peer: new(without("a")), met: 20100 * ms, elected: 20200 * ms, led: epoch},
		"the peer had a leader":         {relative: recoveredAt(-50), peer: new(without("", -10, 1000)), want: tick},
		"a slow clock":                  {relative: recoveredAt(-50), age: time.Hour, want: tick},
		"a silent peer":                 {relative: recoveredAt(-50), silent: true, want: restartSearchTime + decisionLimit},
		"no response to the RPC":        {relative: recoveredAt(-50), unreachable: true, want: restartSearchTime + decisionLimit},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				searched := make(chan struct{})
				if c.searched > 0 {
					time.AfterFunc(c.searched, func() { close(searched) })
				}
				m := (&fakeServer{
					pool:      meetingPool{fakePool{successor: c.relative}, epoch.Add(c.met)},
					others:    map[string]Status{"b": *cmp.Or(c.peer, new(without("", -100, 1000)))},
					hasLeader: func() bool { return c.led.Equal(epoch) || time.Since(epoch) >= c.elected },
					voters:    []string{"a", "b", "c"},
					outside: func(context.Context, string) (Status, error) {
						if c.unreachable {
							return Status{}, errSilent
						}
						return Status{Cluster: "new", Now: time.Now(), Account: Account{Age: c.age}}, nil
					},
				}).monitor()
				m.Searched = searched
				if c.silent {
					m.Inspector = statuses{}
				}
				led := cmp.Or(c.led, second(-100))
				if c.empty {
					led = time.Time{}
				}
				m.Load(led, c.recovered)
				ctx, cancel := context.WithTimeout(t.Context(), c.elected+forever)
				defer cancel()
				ended := make(chan error)
				go func() { ended <- m.Run(ctx) }()
				wait := func() time.Duration {
					began := time.Now()
					m.Gate.Await(ctx)
					return time.Since(began)
				}
				time.Sleep(c.elected)
				if got := wait(); got != c.want {
					t.Errorf("the leader waits for %v, want %v", got, c.want)
				}
				if got := wait(); got != 0 {
					t.Errorf("the next election waits for %v", got)
				}
				cancel()
				if err := <-ended; (err != nil) != (c.want == forever) {
					t.Errorf("the server ends with %v", err)
				}
			})
		})
	}
}

func TestGateWaitsForItsMonitor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if NewGate().Await(ctx); ctx.Err() == nil {
			t.Error("the gate has opened")
		}
	})
}

// A single server has no leader from second -100 until second 10.5. It meets a recovered cluster at
// second 20, whose ID has the time 11.
func TestRecoveryWithinTheRoundedSecond(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		began time.Duration // zero if the recovered server has restarted, and knows no exact age
		step  time.Duration // by how much this server's clock jumps at second 15
		stops bool
	}{
		"before the leader":        {began: 10200 * ms, stops: true},
		"the ID was chosen later":  {began: 9900 * ms, stops: true},
		"after the leader":         {began: 10700 * ms},
		"no exact age":             {},
		"no exact age, and a step": {step: -ms * 700},
		"a clock that is set back": {began: 10700 * ms, step: -time.Minute},
		"a clock that is advanced": {began: 10700 * ms, step: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := (&fakeServer{
					pool:      fakePool{successor: gossip.ForeignServer{Cluster: "new", Successor: true, Recovered: second(11)}},
					hasLeader: func() bool { return time.Now().After(second(10)) },
					voters:    []string{"a"},
					now: func() time.Time {
						if time.Now().Before(second(15)) {
							return time.Now()
						}
						return time.Now().Add(c.step)
					},
					outside: func(context.Context, string) (Status, error) {
						s := Status{Cluster: "new", Now: time.Now()}
						if c.began > 0 {
							s.Account.Age = time.Since(epoch) - c.began
						}
						return s, nil
					},
				}).monitor()
				m.Load(second(-100), time.Time{})
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				// The error must have the exact time, because the next start looks for it in the
				// outages of the server's peers.
				got, stopped := errors.AsType[*ReplacedError](m.Run(ctx))
				if stopped != c.stops || stopped && !got.Recovered.Equal(epoch.Add(c.began)) {
					t.Errorf("got %+v", got)
				}
			})
		})
	}
}
