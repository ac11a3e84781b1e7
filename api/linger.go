package api

import (
	"io"
	"net/http"
	"time"
)

// linger flushes a complete response, and then reads and discards the rest of the request body.
// Closing a socket that has unread data resets the connection, which can make the client lose the
// response. net/http prevents that itself, but only for requests without "Connection: close".
func linger(w http.ResponseWriter, r *http.Request) {
	if !r.Close || r.ContentLength == 0 || w.Header().Get("Content-Length") == "" {
		return
	}
	control := http.NewResponseController(w)
	if control.SetReadDeadline(time.Now().Add(lingerTime)) == nil && control.Flush() == nil {
		_, _ = io.Copy(io.Discard, r.Body)
	}
}
