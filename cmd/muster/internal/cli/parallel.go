package cli

import (
	"bytes"
	"sync"
	"time"
)

// ForEach calls f for each item, and stops at the first error. It makes up to limit calls at a time,
// so that a command with one request for each item does not wait for each round trip in turn. limit
// should not exceed [Concurrency]. With a limit of 1, f receives streams itself, and can therefore
// interact with a terminal.
//
// The agent may reject a call merely because it ran beside others, at a rate limit or a limit of
// connections. ForEach therefore repeats such a call after a pause, and makes all further calls one
// by one. It repeats a call only if [IsDefiniteFailure] is true for the error.
//
// What f prints appears in the order of the items, except that repeated calls print later.
func ForEach[T any](streams Streams, items []T, limit int, f func(Streams, *T) error) error {
	var pending []*T
	for len(pending) == 0 && min(limit, len(items)) > 1 {
		n := min(limit, len(items))
		rejected, err := callTogether(streams, items[:n], f)
		if err != nil {
			return err
		}
		pending, items = rejected, items[n:]
	}
	if len(pending) > 0 {
		time.Sleep(overloadPause)
	}
	for i := range items {
		pending = append(pending, &items[i])
	}
	for _, item := range pending {
		if err := f(streams, item); err != nil {
			return err
		}
	}
	return nil
}

// callTogether calls f for all items at the same time. It returns the items whose calls have
// certainly had no effect, and the first error of any other call.
func callTogether[T any](streams Streams, items []T, f func(Streams, *T) error) (rejected []*T, err error) {
	results := make([]struct {
		out, warnings bytes.Buffer
		err           error
	}, len(items))
	var calls sync.WaitGroup
	for i := range items {
		own := streams
		own.Out, own.Err = &results[i].out, &results[i].warnings
		calls.Go(func() { results[i].err = f(own, &items[i]) })
	}
	calls.Wait()
	for i := range results {
		_, _ = results[i].out.WriteTo(streams.Out) // [Command.Run] reports a failed write
		_, _ = results[i].warnings.WriteTo(streams.Err)
		if IsDefiniteFailure(results[i].err) {
			rejected = append(rejected, &items[i])
		} else if err == nil {
			err = results[i].err
		}
	}
	return rejected, err
}
