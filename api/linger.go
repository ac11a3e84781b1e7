package api

import (
	"io"
	"net/http"
	"time"
)

// linger flushes a complete response and discards the rest of the request body. Closing a socket with unread
// data resets the connection, and the client then loses the response. net/http guards against that
// only for requests without "Connection: close".
func linger(w http.ResponseWriter, r *http.Request) {
	if !r.Close || r.ContentLength == 0 || w.Header().Get("Content-Length") == "" {
		return
	}
	control := http.NewResponseController(w)
	if control.SetReadDeadline(time.Now().Add(lingerTime)) == nil && control.Flush() == nil {
		_, _ = io.Copy(io.Discard, r.Body)
	}
}
