package cli

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/consul/api"
)

// Each item is a digit. Its call takes the longer the smaller the digit is, so that the calls of a
// group end in reverse order. The agent rejects the call as often as the digit occurs in failures,
// and does not respond if the digit is in lost.
func TestForEach(t *testing.T) {
	for _, c := range []struct {
		name, items, failures, lost string
		limit                       int
		out, err                    string
		took                        time.Duration
	}{
		{name: "no items", limit: 3},
		{name: "one by one", items: "789", limit: 1, out: "789", took: 6 * time.Second},
		{name: "groups", items: "56789", limit: 3, out: "56789", took: 7 * time.Second},
		{name: "a failure is repeated once", items: "56789", failures: "555", limit: 3, out: "67", err: "5", took: 11 * time.Second},
		{name: "the first item's error counts", items: "56789", failures: "6677", limit: 3, out: "5", err: "6", took: 10 * time.Second},
		{name: "one by one after a failure", items: "56789", failures: "6", limit: 3, out: "57689", took: 13 * time.Second},
		{name: "an unknown outcome is not repeated", items: "56789", failures: "5", lost: "67", limit: 3, err: "6", took: 5 * time.Second},
		{name: "a call that ran alone is not repeated", items: "789", failures: "9", limit: 2, out: "78", err: "9", took: 4 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var out, warnings strings.Builder
				var calls [10]int
				began := time.Now()
				err := ForEach(Streams{Out: &out, Err: &warnings}, []rune(c.items), c.limit, func(s Streams, digit *rune) error {
					time.Sleep(time.Duration('9'+1-*digit) * time.Second)
					if calls[*digit-'0']++; calls[*digit-'0'] <= strings.Count(c.failures, string(*digit)) {
						return api.StatusError{Code: http.StatusTooManyRequests, Body: string(*digit)}
					}
					if strings.ContainsRune(c.lost, *digit) {
						return fmt.Errorf("no response (%c)", *digit)
					}
					fmt.Fprintf(s.Out, "%c", *digit)
					fmt.Fprintf(s.Err, "%c", *digit)
					return nil
				})
				if (err == nil) != (c.err == "") || (err != nil && !strings.HasSuffix(err.Error(), "("+c.err+")")) {
					t.Errorf("got the error %v, want %q", err, c.err)
				}
				if took := time.Since(began); out.String() != c.out || warnings.String() != c.out || took != c.took {
					t.Errorf("printed %q and %q in %v, want %q in %v", &out, &warnings, took, c.out, c.took)
				}
			})
		})
	}
}
