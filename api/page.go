package api

import (
	"net/http"
	"strings"
)

// serveUI answers a request for the web page, and reports whether it was one. The paths of
// the interface count before it, wherever it is.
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
		// No browser may remember it: the page can be switched off.
		w.Header().Set("Cache-Control", "no-cache")
		http.Redirect(w, r, at, http.StatusMovedPermanently)
		return true
	}
	return false
}
