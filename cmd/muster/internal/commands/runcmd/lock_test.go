package runcmd

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// These tests run in virtual time. Their sleeps simulate latency and the duration of jobs.

const (
	testLatency     = 100 * time.Millisecond
	testHTTPTimeout = 2 * time.Second // stands for MUSTER_HTTP_TIMEOUT
)

// contender is one run of "muster lock" on the prefix "job", without the child process.
type contender struct {
	runner    lockRunner
	session   *lockSession
	interrupt context.CancelFunc
	base      http.RoundTripper

	mu sync.Mutex
	// intercept, unless it is nil, is called to deliver each request instead of the default
	// transport.
	intercept func(*http.Request) (*http.Response, error)
}

func newContender(t *testing.T, agent *agenttest.Agent, holders int, timeout time.Duration) *contender {
	t.Helper()
	c := &contender{runner: lockRunner{holders: holders, timeout: timeout}, base: agent.Client().Transport}
	clients, err := newSessionClients(&api.Config{Address: agent.HTTP, HttpClient: &http.Client{Transport: c, Timeout: testHTTPTimeout}})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	c.interrupt = cancel
	if c.session, err = openLockSession(ctx, clients, "test", false); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		c.setIntercept(nil)
		c.session.close()
	})
	return c
}

func (c *contender) setIntercept(intercept func(*http.Request) (*http.Response, error)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.intercept = intercept
}

func (c *contender) RoundTrip(request *http.Request) (*http.Response, error) {
	c.mu.Lock()
	intercept := c.intercept
	c.mu.Unlock()
	if intercept != nil {
		return intercept(request)
	}
	return c.deliverAfter(testLatency, request)
}

func (c *contender) deliverAfter(delay time.Duration, request *http.Request) (*http.Response, error) {
	select {
	case <-time.After(delay):
		return c.base.RoundTrip(request)
	case <-request.Context().Done():
		return nil, request.Context().Err()
	}
}

func (c *contender) mustAcquire(t *testing.T) *heldLock {
	t.Helper()
	held, err := c.runner.acquire(c.session, "job")
	if err != nil {
		t.Fatal(err)
	}
	return held
}

// mustFail checks that the contender gives up within the given time, with want in its error.
func (c *contender) mustFail(t *testing.T, within time.Duration, want string) {
	t.Helper()
	began := time.Now()
	_, err := c.runner.acquire(c.session, "job")
	if took := time.Since(began); err == nil || !strings.Contains(err.Error(), want) || took > within {
		t.Fatalf("got the error %v after %v, want %q within %v", err, took, want, within)
	}
}

// withAgent runs a test in virtual time, against a cluster with a single server.
func withAgent(t *testing.T, test func(*testing.T, *agenttest.Agent)) {
	agenttest.Virtual(t, func(t *testing.T) {
		agent := agenttest.StartCluster(t, 1, 0).Leader()
		t.Cleanup(func() { time.Sleep(time.Second) }) // lets the library's goroutines finish their requests
		test(t, agent)
	})
}

// forLockAndSemaphore runs a test twice: for a lock with one holder, and for a semaphore with two.
func forLockAndSemaphore(t *testing.T, test func(t *testing.T, agent *agenttest.Agent, holders int)) {
	for name, holders := range map[string]int{"lock": 1, "semaphore": 2} {
		t.Run(name, func(t *testing.T) {
			withAgent(t, func(t *testing.T, agent *agenttest.Agent) { test(t, agent, holders) })
		})
	}
}

// fill acquires the lock or every slot of the semaphore, each with the shortest possible -timeout,
// and returns the last holder.
func fill(t *testing.T, agent *agenttest.Agent, holders int) (last *contender) {
	t.Helper()
	for range holders {
		last = newContender(t, agent, holders, time.Nanosecond)
		last.mustAcquire(t)
	}
	return last
}

func TestLockTimeoutEndsOnlyTheWaitForHolders(t *testing.T) {
	forLockAndSemaphore(t, func(t *testing.T, agent *agenttest.Agent, holders int) {
		holder := fill(t, agent, holders)
		newContender(t, agent, holders, time.Millisecond).mustFail(t, 5*testLatency, "timed out after 1ms")
		newContender(t, agent, holders, time.Minute).mustFail(t, time.Minute, "timed out after 1m0s")
		newContender(t, agent, holders+1, time.Millisecond).mustFail(t, time.Second, "in use with a different -n")

		const job = 10 * time.Minute // longer than any request timeout
		began := time.Now()
		time.AfterFunc(job, holder.session.close)
		newContender(t, agent, holders, time.Hour).mustAcquire(t)
		if took := time.Since(began); took < job || took > job+time.Second {
			t.Errorf("acquired the lock after %v, but it was released after %v", took, job)
		}
	})
}

func TestLockSimultaneousContendersFillSemaphore(t *testing.T) {
	withAgent(t, func(t *testing.T, agent *agenttest.Agent) {
		const holders = 5
		var contenders []*contender
		for range holders {
			contenders = append(contenders, newContender(t, agent, holders, time.Millisecond))
		}
		var all sync.WaitGroup
		for _, c := range contenders {
			all.Go(func() {
				if _, err := c.runner.acquire(c.session, "job"); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
	})
}

func TestLockWaitsForLockDelay(t *testing.T) {
	withAgent(t, func(t *testing.T, agent *agenttest.Agent) {
		agent.Put(t, "/v1/session/destroy/"+fill(t, agent, 1).session.id, "")
		newContender(t, agent, 1, time.Millisecond).mustFail(t, time.Second, "timed out")

		c, writes := newContender(t, agent, 1, 25*time.Second), 0
		c.setIntercept(func(request *http.Request) (*http.Response, error) {
			if request.URL.Query().Has("acquire") {
				writes++
			}
			return c.deliverAfter(testLatency, request)
		})
		c.mustAcquire(t)
		if writes > 16 {
			t.Errorf("made %d attempts during a lock delay of 15s, want at most one a second", writes)
		}
	})
}

func TestLockNoticesEndOfLockDelayPromptly(t *testing.T) {
	withAgent(t, func(t *testing.T, agent *agenttest.Agent) {
		agent.Put(t, "/v1/session/destroy/"+fill(t, agent, 1).session.id, "")
		time.Sleep(14 * time.Second) // leaves one second of the lock delay
		newContender(t, agent, 1, 3*time.Second).mustAcquire(t)
	})
}

func TestLockLeavesOtherDataAlone(t *testing.T) {
	withAgent(t, func(t *testing.T, agent *agenttest.Agent) {
		agent.Put(t, "/v1/kv/job/.lock", "data")
		c := newContender(t, agent, 1, time.Millisecond)
		c.mustFail(t, time.Second, "for another purpose")
		c.session.close()
		if value, err := agent.ReadKey(t.Context(), "job/.lock", ""); value != "data" {
			t.Errorf("the key contains %q (%v), want its old value", value, err)
		}
	})
}

func TestLockOutlastsHTTPTimeout(t *testing.T) {
	forLockAndSemaphore(t, func(t *testing.T, agent *agenttest.Agent, holders int) {
		c := newContender(t, agent, holders, 0) // tolerates no error while monitoring
		held := c.mustAcquire(t)
		c.setIntercept(func(request *http.Request) (*http.Response, error) {
			return c.deliverAfter(testHTTPTimeout+testLatency, request)
		})
		select {
		case <-held.lost:
			t.Error("the lock was reported as lost")
		case <-c.session.ctx.Done():
			t.Error(c.session.lost())
		case <-time.After(10 * time.Minute):
		}
		c.setIntercept(nil)
		time.Sleep(2 * testHTTPTimeout) // lets the delayed requests arrive
	})
}

// A reverse proxy in front of the agent ends a request that gets no response within its timeout.
func TestLockWorksThroughProxyWithTimeout(t *testing.T) {
	const proxyTimeout = 20 * time.Second
	forLockAndSemaphore(t, func(t *testing.T, agent *agenttest.Agent, holders int) {
		holder := fill(t, agent, holders)
		time.AfterFunc(5*time.Minute, holder.session.close)
		c := newContender(t, agent, holders, 0)
		c.setIntercept(func(request *http.Request) (*http.Response, error) {
			began := time.Now()
			response, err := c.deliverAfter(testLatency, request)
			if took := time.Since(began); took > proxyTimeout {
				t.Errorf("%s took %v, so the proxy would have ended it", request.URL, took)
			}
			return response, err
		})
		c.mustAcquire(t)
		time.Sleep(5 * time.Minute)
	})
}

func TestLockGivesUpOnHungAgent(t *testing.T) {
	forLockAndSemaphore(t, func(t *testing.T, agent *agenttest.Agent, holders int) {
		c := newContender(t, agent, holders, time.Millisecond)
		c.setIntercept(func(request *http.Request) (*http.Response, error) { return c.deliverAfter(time.Hour, request) })
		c.mustFail(t, lockTTL-expiryMargin, "could not be renewed")
		if err := c.session.lost(); cli.IsTimeout(err) {
			t.Errorf("the error %q would advise changing MUSTER_HTTP_TIMEOUT, which does not apply", err)
		}
	})
}

func TestLockContenderStartsNoLockDelay(t *testing.T) {
	for name, test := range map[string]struct {
		// write delivers the request that acquires the lock.
		write func(*contender, *http.Request) (*http.Response, error)
		want  string
	}{
		"interrupted during the write": {func(c *contender, request *http.Request) (*http.Response, error) {
			c.interrupt()
			// The write reaches the agent even if the contender cancels the request.
			arrived := make(chan *http.Response, 1)
			go func() {
				response, _ := c.deliverAfter(testLatency*3/2, request.WithContext(context.Background()))
				arrived <- response
			}()
			select {
			case response := <-arrived:
				return response, nil
			case <-request.Context().Done():
				return nil, request.Context().Err()
			}
		}, "interrupted"},
		"interrupted before the response": {func(c *contender, request *http.Request) (*http.Response, error) {
			response, err := c.base.RoundTrip(request)
			c.interrupt()
			time.Sleep(testLatency)
			return response, err
		}, "interrupted"},
		"response lost": {func(c *contender, request *http.Request) (*http.Response, error) {
			if response, err := c.base.RoundTrip(request); err == nil {
				response.Body.Close()
			}
			return nil, errors.New("connection reset")
		}, "connection reset"},
		"interrupted during a write that hangs": {func(c *contender, request *http.Request) (*http.Response, error) {
			c.interrupt()
			return c.deliverAfter(time.Hour, request)
		}, "interrupted"},
	} {
		t.Run(name, func(t *testing.T) {
			withAgent(t, func(t *testing.T, agent *agenttest.Agent) {
				c := newContender(t, agent, 1, 0)
				c.setIntercept(func(request *http.Request) (*http.Response, error) {
					if request.URL.Query().Has("acquire") {
						return test.write(c, request)
					}
					return c.deliverAfter(testLatency, request)
				})
				c.mustFail(t, closeTimeout+time.Second, test.want)
				c.session.close()
				// A lock key that was left behind would keep a semaphore from using the prefix.
				next := newContender(t, agent, 2, time.Second)
				next.mustAcquire(t)
				next.session.close()
				newContender(t, agent, 1, time.Second).mustAcquire(t)
			})
		})
	}
}

// afterWrite calls action once the agent has executed the contender's first write of the lock key.
// It delays the contender's next read by readDelay, and the destruction of its session by a second.
func (c *contender) afterWrite(readDelay time.Duration, action func()) {
	var written, delayed atomic.Bool
	c.setIntercept(func(request *http.Request) (*http.Response, error) {
		switch {
		case request.URL.Query().Has("acquire") && !written.Swap(true):
			defer action()
		case request.Method == http.MethodGet && written.Load() && !delayed.Swap(true):
			return c.deliverAfter(readDelay, request)
		case strings.Contains(request.URL.Path, "/session/destroy/"):
			return c.deliverAfter(time.Second, request)
		}
		return c.deliverAfter(testLatency, request)
	})
}

func TestLockIsNotAcquiredAgainAfterInterrupt(t *testing.T) {
	withAgent(t, func(t *testing.T, agent *agenttest.Agent) {
		c := newContender(t, agent, 1, 0)
		c.afterWrite(5*testLatency, func() { time.AfterFunc(testLatency, c.interrupt) })
		_, _ = c.runner.acquire(c.session, "job") // the interrupt may come before or after it returns
		<-c.session.ctx.Done()
		c.session.close()
		newContender(t, agent, 1, time.Second).mustAcquire(t)
	})
}

func TestLockTakenAwayAfterWriteIsLost(t *testing.T) {
	withAgent(t, func(t *testing.T, agent *agenttest.Agent) {
		c, other := newContender(t, agent, 1, time.Second), newContender(t, agent, 1, 0)
		c.afterWrite(testLatency, func() {
			agent.Put(t, "/v1/kv/job/.lock?release="+c.session.id, "")
			agent.Put(t, fmt.Sprintf("/v1/kv/job/.lock?flags=%d&acquire=%s", uint64(api.LockFlagValue), other.session.id), "")
		})
		defer time.AfterFunc(time.Minute, c.interrupt).Stop()
		select {
		case <-c.mustAcquire(t).lost:
		case <-time.After(time.Second):
			t.Error("the lock was not reported as lost")
		}
	})
}

func TestLockMonitorToleratesConsecutiveErrors(t *testing.T) {
	withAgent(t, func(t *testing.T, agent *agenttest.Agent) {
		c := newContender(t, agent, 1, 0)
		c.runner.retries = 2
		var failures atomic.Int32 // how many of the next reads fail
		c.setIntercept(func(request *http.Request) (*http.Response, error) {
			if request.Method == http.MethodGet && failures.Add(-1) >= 0 {
				return &http.Response{StatusCode: http.StatusInternalServerError, Header: http.Header{}, Body: http.NoBody}, nil
			}
			return c.deliverAfter(testLatency, request)
		})
		held := c.mustAcquire(t)
		for _, count := range []int32{2, 2, 3} {
			failures.Store(count)
			lost := false
			select {
			case <-held.lost:
				lost = true
			case <-time.After(2 * sessionQueryWait):
			}
			if want := count > 2; lost != want {
				t.Fatalf("after %d errors in a row, lost is %v, want %v", count, lost, want)
			}
		}
	})
}

func TestLockOutlastsDeadConnection(t *testing.T) {
	withAgent(t, func(t *testing.T, agent *agenttest.Agent) {
		c := newContender(t, agent, 1, 0)
		var dropped atomic.Bool
		c.setIntercept(func(request *http.Request) (*http.Response, error) {
			if !dropped.Swap(true) { // the first renewal
				return c.deliverAfter(time.Hour, request)
			}
			return c.deliverAfter(testLatency, request)
		})
		select {
		case <-c.session.ctx.Done():
			t.Error(c.session.lost())
		case <-time.After(time.Minute):
		}
	})
}

func TestLockRetriesSlotAfterLostRaces(t *testing.T) {
	// Each entry has the changes that other holders make just before one write of the contender.
	for name, races := range map[string][]string{
		"list created and deleted":    {"acquire release delete"},
		"three changes by one holder": {"acquire", "release", "delete", "acquire"},
	} {
		t.Run(name, func(t *testing.T) {
			withAgent(t, func(t *testing.T, agent *agenttest.Agent) {
				c, other := newContender(t, agent, 2, time.Nanosecond), newContender(t, agent, 2, 0)
				semaphore, err := other.session.client.SemaphoreOpts(&api.SemaphoreOptions{Prefix: "job", Limit: 2, Session: other.session.id})
				if err != nil {
					t.Fatal(err)
				}
				changes := map[string]func() error{
					"acquire": func() error { _, err := semaphore.Acquire(nil); return err },
					"release": semaphore.Release,
					"delete":  semaphore.Destroy,
				}
				c.setIntercept(func(request *http.Request) (*http.Response, error) {
					if !request.URL.Query().Has("cas") || len(races) == 0 {
						return c.deliverAfter(testLatency, request)
					}
					race := strings.Fields(races[0])
					races = races[1:]
					// Let the contender's write arrive after the first change, and make the
					// remaining changes before the contender gets the response.
					err := changes[race[0]]()
					response, sendErr := c.base.RoundTrip(request)
					for _, change := range race[1:] {
						err = errors.Join(err, changes[change]())
					}
					return response, errors.Join(err, sendErr)
				})
				c.mustAcquire(t)
			})
		})
	}
}

// lateSignal is a context that is canceled, as if by a signal, just after its Err method is first
// called.
type lateSignal struct {
	context.Context
	interrupt context.CancelFunc
}

func (s lateSignal) Err() error {
	defer s.interrupt()
	return s.Context.Err()
}

func TestLockReturnsLockOrErrorDespiteLateSignal(t *testing.T) {
	withAgent(t, func(t *testing.T, agent *agenttest.Agent) {
		c := newContender(t, agent, 1, 0)
		c.session.user = lateSignal{c.session.user, c.interrupt}
		if held, err := c.runner.acquire(c.session, "job"); held == nil && err == nil {
			t.Error("got neither a lock nor an error")
		}
	})
}

// If a renewal hangs, only the next one can still save the session. The client must therefore have
// moved on to a fallback agent before that renewal is sent.
func TestRenewalsMoveOnInTime(t *testing.T) {
	withAgent(t, func(t *testing.T, agent *agenttest.Agent) {
		c := newContender(t, agent, 1, 0)
		delays := make(chan time.Duration, 1)
		c.setIntercept(func(request *http.Request) (*http.Response, error) {
			c.setIntercept(nil)
			delays <- cli.MoveOnDelay(request.Context())
			return c.deliverAfter(testLatency, request)
		})
		if delay := <-delays; delay <= 0 || delay >= lockRenewal {
			t.Errorf("the client moves on after %v, want a delay below %v", delay, lockRenewal)
		}
	})
}
