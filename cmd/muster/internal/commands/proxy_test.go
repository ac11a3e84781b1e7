package commands

import (
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
)

func TestNoOutcomeIsClaimedFromAProxysResponse(t *testing.T) {
	const unknown, page = "the result is unknown, because a proxy", "<html>\n<title>Log in</title>"
	for _, c := range []struct {
		line       string
		fromAgent  bool
		status     int
		body, want string
	}{
		{"snapshot restore -", false, 504, "timeout", "cannot determine whether"},
		{"snapshot restore -", false, 500, "", "cannot determine whether"},
		{"snapshot restore -", false, 408, "", "cannot determine whether"},
		{"snapshot restore -", false, 200, page, "status 200 (<html> <title>Log in</title>)"},
		{"snapshot restore -", false, 413, "too large", "nothing was changed"},
		{"snapshot restore -", true, 503, "too many requests", "nothing was changed"},
		{"keyring -install=a2V5", false, 502, "", "cannot determine whether"},
		{"keyring -install=a2V5", true, 500, "1/3 nodes reported failure", "did not succeed"},
		{"services deregister -id=web", false, 200, page, unknown},
		{"kv put a b", false, 504, "", unknown},
		{"kv get a", false, 404, "", unknown},
		{"kv export a", false, 404, "", unknown},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			if c.fromAgent {
				w.Header().Set("X-Consul-Default-ACL-Policy", "allow")
			}
			w.WriteHeader(c.status)
			_, _ = io.WriteString(w, c.body)
		}))
		got := runLine("archive", slices.Insert(strings.Fields(c.line), 2, "-http-addr="+server.URL)...)
		server.Close()
		if got.Code != 1 || !strings.Contains(got.Err, c.want) {
			t.Errorf("%s with status %d: got %+v, want the error %q", c.line, c.status, got, c.want)
		}
	}
}
