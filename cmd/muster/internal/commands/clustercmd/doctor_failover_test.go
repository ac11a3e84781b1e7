package clustercmd

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

func TestDoctorTriesOtherServers(t *testing.T) {
	serve := func(body string) string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, body) }))
		t.Cleanup(s.Close)
		return s.URL
	}
	broken, healthy := serve(""), serve(`{"Examiner": "healthy"}`)
	cut := serve(`{"Examiner": "cut", "Findings": [{"Severity": "error", "Check": "quorum"}]}`)
	skippedLeader := serve(`{"Examiner": "cut", "Skipped": {"no-leader": 1}}`)
	skippedServer := serve(`{"Examiner": "cut", "Skipped": {"no-server": 1}}`)
	for name, c := range map[string]struct{ first, list, examiner, check string }{
		"broken":          {broken, broken + "," + cut + "," + healthy, "healthy", "api"},
		"cut off":         {cut, cut + "," + healthy, "healthy", "api"},
		"skips no-leader": {skippedLeader, skippedLeader + "," + healthy, "healthy", "api"},
		"skips no-server": {skippedServer, skippedServer + "," + healthy, "healthy", "api"},
		"no better one":   {cut, cut + "," + broken, "cut", "quorum"},
		"another cluster": {cut, healthy, "cut", "quorum"},
	} {
		t.Setenv("MUSTER_HTTP_ADDR", c.first)
		t.Setenv("MUSTER_HTTP_FALLBACK_ADDRS", c.list)
		if d, err := new(doctorRunner).examine(); err != nil || d.Examiner != c.examiner || len(d.Findings) != 1 || d.Findings[0].Check != c.check {
			t.Errorf("%s: got %+v, %v", name, d, err)
		}
	}

	t.Setenv("MUSTER_HTTP_ADDR", healthy)
	withoutTLS := strings.TrimPrefix(broken, "http://")
	t.Setenv("MUSTER_HTTP_FALLBACK_ADDRS", healthy+","+cut+",https://"+withoutTLS)
	if d, err := new(doctorRunner).examine(); err != nil || len(d.Findings) != 0 || len(d.Notes) != 1 || !strings.Contains(d.Notes[0].Text, withoutTLS) {
		t.Errorf("an unusable fallback: got %+v, %v", d, err)
	}
}

func TestFallbackProbesOmitCredentials(t *testing.T) {
	var probes atomic.Int32
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		want := "secretBasic YTpi"
		if r.URL.Path == "/v1/status/leader" {
			probes.Add(1)
			want = ""
		}
		if got := r.Header.Get("X-Consul-Token") + r.Header.Get("Authorization"); got != want {
			t.Errorf("%s received the credentials %q, want %q", r.URL.Path, got, want)
		}
		_, _ = io.WriteString(w, `{"Examiner": "healthy"}`)
	})
	first, fallback := httptest.NewServer(handler), httptest.NewServer(handler)
	defer first.Close()
	defer fallback.Close()
	t.Setenv("MUSTER_HTTP_ADDR", first.URL)
	t.Setenv("MUSTER_HTTP_FALLBACK_ADDRS", first.URL+","+fallback.URL)
	t.Setenv("MUSTER_HTTP_TOKEN", "secret")
	t.Setenv("MUSTER_HTTP_AUTH", "a:b")
	if _, err := new(doctorRunner).examine(); err != nil || probes.Load() != 1 {
		t.Errorf("got %d probes, %v; want 1", probes.Load(), err)
	}
}
