package api

import (
	"io"
	"net/http"
	"slices"
	"strings"
)

// serveCommandLine responds like pprof.Cmdline, but hides each argument that looks like a
// retry_join entry for address discovery, because such an entry may contain cloud credentials.
func serveCommandLine(w http.ResponseWriter, args []string) {
	args = slices.Clone(args)
	for i, arg := range args {
		if lower := strings.ToLower(arg); strings.Contains(lower, "provider=") || strings.Contains(lower, "exec=") {
			args[i] = "<hidden>"
		}
	}
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = io.WriteString(w, strings.Join(args, "\x00"))
}
