package cli

import (
	"bytes"
	"cmp"
	"slices"
	"sync"
)

// ForEach calls f for each item. It makes up to limit calls at a time, so that a command with one
// request for each item does not wait for each round trip in turn. limit should not exceed
// [Concurrency].
//
// What f prints to its streams appears in the order of the items. After a call has failed, ForEach
// lets the running calls finish and starts no others. It returns the error of the first item that
// failed. With a limit of 1, f receives streams itself, and can therefore interact with a terminal.
func ForEach[T any](streams Streams, items []T, limit int, f func(Streams, *T) error) error {
	for group := range slices.Chunk(items, limit) {
		outputs := make([]struct{ out, err bytes.Buffer }, len(group))
		errs := make([]error, len(group))
		var calls sync.WaitGroup
		for i := range group {
			own := streams
			if i > 0 { // the first call's output has nothing to wait for
				own.Out, own.Err = &outputs[i].out, &outputs[i].err
			}
			calls.Go(func() { errs[i] = f(own, &group[i]) })
		}
		calls.Wait()
		for i := range outputs {
			_, _ = outputs[i].out.WriteTo(streams.Out) // [Run] reports a failed write
			_, _ = outputs[i].err.WriteTo(streams.Err)
		}
		if err := cmp.Or(errs...); err != nil {
			return err
		}
	}
	return nil
}
