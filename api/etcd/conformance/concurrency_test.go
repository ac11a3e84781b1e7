package conformance

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// The recipes of clientv3 coordinate clients of a leader, a follower and a client agent.
func TestConcurrency(t *testing.T) {
	t.Parallel()
	var sessions []*concurrency.Session
	for _, endpoint := range startRoles(t) {
		session, err := concurrency.NewSession(connect(t, endpoint))
		check(t, err)
		sessions = append(sessions, session)
	}
	t.Run("mutex", func(t *testing.T) { testAppends(t, sessions, appendWithMutex) })
	t.Run("STM", func(t *testing.T) { testAppends(t, sessions, appendWithSTM) })
	t.Run("election", func(t *testing.T) {
		ctx := testContext(t)
		leaders := concurrency.NewElection(sessions[0], "office").Observe(ctx)
		expect := func(want string) {
			if got, ok := <-leaders; !ok || string(got.Kvs[0].Value) != want {
				t.Fatalf("observed %v, want %s", got, want)
			}
		}
		crashing, err := concurrency.NewSession(sessions[1].Client(), concurrency.WithTTL(8))
		check(t, err)
		check(t, concurrency.NewElection(crashing, "office").Campaign(ctx, "first"))
		expect("first")
		crashing.Orphan()
		successor := concurrency.NewElection(sessions[2], "office")
		check(t, successor.Campaign(ctx, "second"))
		expect("second")
		check(t, successor.Proclaim(ctx, "renamed"))
		expect("renamed")
	})
}

// testAppends checks that concurrent appends to a key lose no update.
func testAppends(t *testing.T, sessions []*concurrency.Session, appendByte func(context.Context, *concurrency.Session, string) error) {
	const each = 20
	ctx := testContext(t)
	_, err := sessions[0].Client().Put(ctx, t.Name(), "")
	check(t, err)
	var group sync.WaitGroup
	for _, s := range sessions {
		group.Go(func() {
			for range each {
				if err := appendByte(ctx, s, t.Name()); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	group.Wait()
	got, err := sessions[0].Client().Get(ctx, t.Name())
	check(t, err)
	if n := len(got.Kvs[0].Value); n != each*len(sessions) {
		t.Errorf("the value has %d bytes, want %d", n, each*len(sessions))
	}
}

func appendWithMutex(ctx context.Context, s *concurrency.Session, key string) error {
	mutex := concurrency.NewMutex(s, "mutex")
	if err := mutex.Lock(ctx); err != nil {
		return err
	}
	got, err := s.Client().Get(ctx, key)
	if err == nil {
		_, err = s.Client().Put(ctx, key, string(got.Kvs[0].Value)+"x")
	}
	return errors.Join(err, mutex.Unlock(ctx))
}

func appendWithSTM(ctx context.Context, s *concurrency.Session, key string) error {
	_, err := concurrency.NewSTM(s.Client(), func(m concurrency.STM) error {
		m.Put(key, m.Get(key)+"x")
		return nil
	}, concurrency.WithAbortContext(ctx))
	return err
}

func awaitCount(t testing.TB, client *clientv3.Client, prefix string, want int64) {
	t.Helper()
	eventually(t, func(ctx context.Context) error {
		got, err := client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
		if err == nil && got.Count != want {
			return fmt.Errorf("%s has %d keys, want %d", prefix, got.Count, want)
		}
		return err
	})
}
