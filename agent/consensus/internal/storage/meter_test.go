package storage

import (
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
)

// While the free space cannot be measured, commands are admitted and only the first ones wait. The
// reserve is enforced again when the file system responds.
func TestMeasurementHangs(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		responds := make(chan struct{})
		s, err := Open(complete(Options{Dir: dir, Reserve: testReserve, Logger: hclog.NewNullLogger(), DiskSpace: func(string) (Space, error) {
			calls.Add(1)
			<-responds
			return Space{testReserve - 1, math.MaxInt64}, nil
		}}))
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		began := time.Now()
		for range 2 { // the second round must not wait again
			var callers sync.WaitGroup
			for range 5 {
				callers.Go(func() {
					if err := s.Admit(1, 1); err != nil {
						t.Errorf("Admit during the hang: %v", err)
					}
				})
			}
			if space, ok := s.Space(); ok {
				t.Errorf("Space during the hang: %+v", space)
			}
			callers.Wait()
			if took := time.Since(began); took != spaceTimeout || calls.Load() != 1 {
				t.Errorf("waited %v for %d measurements, want %v for one", took, calls.Load(), spaceTimeout)
			}
		}
		close(responds)
		synctest.Wait()
		if err := s.Admit(1, 1); !errors.Is(err, ErrFull) || calls.Load() != 2 {
			t.Errorf("Admit after the hang: %v, with %d measurements; want ErrFull from a second one", err, calls.Load())
		}
	})
}

// Commands that wait for the same measurement all count against the space that it finds.
func TestSharedMeasurementCountsEveryCommand(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		meter := &spaceMeter{diskSpace: func(string) (Space, error) {
			time.Sleep(spaceTimeout / 2) // in virtual time
			return Space{testReserve + 10*mebi, math.MaxInt64}, nil
		}}
		guard := &spaceGuard{reserve: testReserve, measure: meter.measure}
		var callers sync.WaitGroup
		for range 4 {
			callers.Go(func() {
				if err := guard.admit(mebi, mebi); err != nil {
					t.Error(err)
				}
			})
		}
		callers.Wait()
		if guard.left != 6*mebi {
			t.Errorf("%s are left, want 6 MiB", byteSize(guard.left))
		}
	})
}
