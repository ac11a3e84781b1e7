package httpconns

import (
	"context"
	"io"
	"net/http"
	"time"

	"github.com/muster-sd/muster/agent/internal/attempt"
)

// allowHalfClose returns r with a context that survives a half-close. net/http cancels an HTTP/1 request at
// the end of its connection's input. The caller must call done.
func allowHalfClose(r *http.Request) (_ *http.Request, done func()) {
	ctx, done := attempt.WithGrace(r.Context(), halfCloseGrace)
	r = r.WithContext(ctx)
	if isWrite(r) {
		attempt.LimitGrace(ctx, halfCloseWindow)
		if r.ContentLength != 0 {
			r.Body = &upload{ReadCloser: r.Body, ctx: ctx}
		}
	}
	return r, done
}

// upload is a request body. The time that it takes to arrive does not count toward halfCloseWindow.
type upload struct {
	io.ReadCloser
	ctx    context.Context
	waited time.Duration
}

func (u *upload) Read(p []byte) (int, error) {
	began := time.Now()
	attempt.LimitGrace(u.ctx, halfCloseGrace) // the input can end before the last read returns
	n, err := u.ReadCloser.Read(p)
	u.waited += time.Since(began)
	attempt.LimitGrace(u.ctx, u.waited+halfCloseWindow)
	return n, err
}
