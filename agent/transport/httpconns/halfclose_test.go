package httpconns

import (
	"context"
	"io"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyAPromptCloseProlongsAWrite(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		method                 string
		uploaded, closed, want time.Duration
	}{
		{"PUT", 0, ms, halfCloseGrace},
		{"PUT", 0, 150 * ms, 150 * ms},
		{"DELETE", 0, 60 * ms, 60 * ms},
		{"PUT", 200 * ms, 200 * ms, halfCloseGrace},
		{"PUT", 200 * ms, 300 * ms, 300 * ms},
		{"GET", 0, 150 * ms, halfCloseGrace},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			input, cancel := context.WithTimeout(t.Context(), c.closed)
			defer cancel()
			var body io.Reader
			if c.method == "PUT" {
				reader, writer := io.Pipe()
				time.AfterFunc(c.uploaded, func() { writer.Close() })
				body = reader
			}
			r, done := allowHalfClose(httptest.NewRequestWithContext(input, c.method, "/", body))
			defer done()
			_, _ = io.ReadAll(r.Body)
			if <-r.Context().Done(); time.Since(began) != c.want {
				t.Errorf("%+v: canceled after %v", c, time.Since(began))
			}
		})
	}
}

func TestAPromptCloseAbandonsNoWrite(t *testing.T) {
	if (input{waited: halfCloseGrace, closedAfter: halfCloseWindow}).isAbandoned() {
		t.Error("a half-closed write does not survive a quick restart")
	}
	if (input{gone: true}).isAbandoned() {
		t.Error("a running agent drops the write of a client that reads no response")
	}
}
