package cli

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// Each item is a digit. Its call takes the longer the smaller the digit is, so that the calls of a
// group end in reverse order.
func TestForEach(t *testing.T) {
	for _, c := range []struct {
		name, items, failing string
		limit                int
		out, err             string
		took                 time.Duration
	}{
		{name: "no items", limit: 3},
		{name: "one by one", items: "789", limit: 1, out: "789", took: 6 * time.Second},
		{name: "groups", items: "56789", limit: 3, out: "56789", took: 7 * time.Second},
		{name: "a failure ends after its group", items: "56789", failing: "5", limit: 3, out: "67", err: "5", took: 5 * time.Second},
		{name: "the first item's error counts", items: "56789", failing: "67", limit: 3, out: "5", err: "6", took: 5 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var out, warnings strings.Builder
				began := time.Now()
				err := ForEach(Streams{Out: &out, Err: &warnings}, []rune(c.items), c.limit, func(s Streams, digit *rune) error {
					time.Sleep(time.Duration('9'+1-*digit) * time.Second)
					if strings.ContainsRune(c.failing, *digit) {
						return fmt.Errorf("%c", *digit)
					}
					fmt.Fprintf(s.Out, "%c", *digit)
					fmt.Fprintf(s.Err, "%c", *digit)
					return nil
				})
				if (err == nil) != (c.err == "") || (err != nil && err.Error() != c.err) {
					t.Errorf("got the error %v, want %q", err, c.err)
				}
				if took := time.Since(began); out.String() != c.out || warnings.String() != c.out || took != c.took {
					t.Errorf("printed %q and %q in %v, want %q in %v", &out, &warnings, took, c.out, c.took)
				}
			})
		})
	}
}
