package recovery

import (
	"context"
	"sync"
	"time"
)

// Poll calls status for each of ids in parallel. It returns the results of the calls that succeed
// within timeout, by ID.
func Poll[S any](ctx context.Context, timeout time.Duration, ids []string, status func(context.Context, string) (S, error)) map[string]S {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var (
		mu    sync.Mutex
		calls sync.WaitGroup
	)
	out := map[string]S{}
	for _, id := range ids {
		calls.Go(func() {
			if s, err := status(ctx, id); err == nil {
				mu.Lock()
				defer mu.Unlock()
				out[id] = s
			}
		})
	}
	calls.Wait()
	return out
}
