package kv_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/internal/testenv"
)

// robbery tracks a contended lock whose holders lose it without noticing, and keep writing.
type robbery struct {
	t *testing.T
	// newest is the highest fencing token that any client has received.
	newest atomic.Uint64
	// taken counts the acquisitions. done and refused count the accepted and rejected writes with a
	// fencing token.
	taken, done, refused atomic.Int64
}

// ask sends a PUT request to an agent, and returns the response's body and fencing token. After an
// error, the outcome is unknown.
func (r *robbery) ask(ctx context.Context, a *agenttest.Agent, path string) (body string, fence uint64, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPut, a.URL(path), strings.NewReader(`{"LockDelay": "0s"}`))
	if err != nil {
		return "", 0, err
	}
	response, err := a.Client().Do(request)
	if err != nil {
		return "", 0, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%d %s", response.StatusCode, text)
	}
	fence, _ = strconv.ParseUint(response.Header.Get("X-Muster-Fence"), 10, 64)
	return string(text), fence, err
}

// hold acquires the lock repeatedly. The holder's session is sometimes destroyed, which the holder
// notices only when its writes are refused.
func (r *robbery) hold(ctx context.Context, agents []*agenttest.Agent) {
	for ctx.Err() == nil {
		a := agents[rand.IntN(len(agents))]
		var session string
		if body, _, err := r.ask(ctx, a, "/v1/session/create"); err != nil {
			continue
		} else if _, err := fmt.Sscanf(body, `{"ID":%q}`, &session); err != nil {
			r.t.Errorf("a session is created as %q", body)
			return
		}
		body, fence, err := r.ask(ctx, a, "/v1/kv/lock?acquire="+session)
		if err == nil && body == "true" {
			r.taken.Add(1)
			for known := r.newest.Load(); known < fence && !r.newest.CompareAndSwap(known, fence); known = r.newest.Load() {
			}
			r.work(ctx, agents, session, fence)
		}
		_, _, _ = r.ask(ctx, a, "/v1/session/destroy/"+session)
	}
}

// work writes with a fencing token until several writes have been refused. A write must not succeed
// if it began after any client received a higher token.
func (r *robbery) work(ctx context.Context, agents []*agenttest.Agent, session string, fence uint64) {
	robbed := rand.IntN(10)
	for i, refused := 0, 0; refused < 5 && ctx.Err() == nil; i++ {
		a := agents[rand.IntN(len(agents))]
		if i == robbed {
			if _, _, err := r.ask(ctx, a, "/v1/session/destroy/"+session); err != nil {
				robbed++ // the agent may be down
			}
		}
		newest := r.newest.Load()
		switch body, _, err := r.ask(ctx, a, fmt.Sprintf("/v1/kv/data?lock=lock&fence=%d&flags=%d", fence, i+1)); {
		case err != nil:
			robbed = i + 1 // the outcome is unknown, so continue as if the lock was lost
		case body == "false":
			r.refused.Add(1)
			refused++
		case newest > fence:
			r.t.Errorf("a write under the fence %d was carried out after somebody got the fence %d", fence, newest)
			return
		default:
			r.done.Add(1)
		}
	}
}

// Clients that have lost a lock without noticing keep writing through every agent, while the leader
// is stopped and replaced. None of those writes may succeed after another client has acquired the
// lock.
func TestHoldersWhoLostTheirLockWriteNothing(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, testHoldersWhoLostTheirLockWriteNothing)
}

func testHoldersWhoLostTheirLockWriteNothing(t *testing.T) {
	c := agenttest.StartCluster(t, 3, 1)
	newSession(t, c.Agents()[3], `{"Name": "the nodes are registered"}`)
	ctx, cancel := context.WithCancel(t.Context())
	r := &robbery{t: t}
	var holders sync.WaitGroup
	defer holders.Wait()
	defer cancel()
	for range 6 {
		holders.Go(func() { r.hold(ctx, c.Agents()) })
	}
	passed := func(when string) {
		taken, refused := r.taken.Load(), r.refused.Load()
		c.Eventually("the lock goes from one to the other "+when, func() error {
			if r.taken.Load() < taken+8 || r.refused.Load() < refused+8 {
				return errors.New("it does not")
			}
			return nil
		})
	}
	passed("at first")
	leader := c.Leader()
	if err := leader.Stop(); err != nil {
		t.Fatal(err)
	}
	passed("under the next leader")
	leader.Rerun()
	passed("with all servers")
	t.Logf("%d holders, %d writes carried out, %d refused", r.taken.Load(), r.done.Load(), r.refused.Load())
}
