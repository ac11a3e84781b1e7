package api

import (
	"net/http"
	"strings"
)

// serveUI serves a request for the Web UI, and returns false if the request is for something else.
// The API's own paths take precedence, whichever path the Web UI is configured to use.
func (h *Handler) serveUI(w http.ResponseWriter, r *http.Request, path string) bool {
	at := *h.uiPath.Load()
	if at == "" || !reads(r.Method) || strings.HasPrefix(path, "/v1/") || strings.HasPrefix(path, "/debug/pprof/") {
		return false
	}
	if rest, below := strings.CutPrefix(path, at); below {
		h.ui.Serve(w, r, at, rest, acceptsGzip(r.Header))
		return true
	}
	if path == "" || path == "/" || path+"/" == at {
		// Browsers must not reuse this redirect without asking again, because the Web UI can be
		// disabled later.
		w.Header().Set("Cache-Control", "no-cache")
		http.Redirect(w, r, at, http.StatusMovedPermanently)
		return true
	}
	return false
}
