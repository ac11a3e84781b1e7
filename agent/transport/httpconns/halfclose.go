package httpconns

import (
	"context"
	"io"
	"net/http"
	"time"

	"github.com/muster-sd/muster/internal/attempt"
)

// allowHalfClose returns r with a context that stays active for a short time if the client closes
// only its sending side. Otherwise, net/http cancels an HTTP/1 request as soon as it reads EOF from
// the connection. The caller must call done.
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

// upload wraps a request body, so that the time spent receiving the body does not count toward
// halfCloseWindow.
type upload struct {
	io.ReadCloser
	ctx    context.Context
	waited time.Duration
}

func (u *upload) Read(p []byte) (int, error) {
	began := time.Now()
	attempt.LimitGrace(u.ctx, halfCloseGrace) // the client may half-close during this read
	n, err := u.ReadCloser.Read(p)
	u.waited += time.Since(began)
	attempt.LimitGrace(u.ctx, u.waited+halfCloseWindow)
	return n, err
}
