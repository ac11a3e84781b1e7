package clustercmd

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestDoctorExplainsResponses(t *testing.T) {
	for _, c := range []struct {
		status     int
		body, want string
	}{
		{404, "<html>", "another program"},
		{200, "<html>", "another program"},
		{403, "<html>Permission denied", "another program"},
		{404, "ACL not found", "another program"},
		{200, "{}", "another program"},
		{400, "Client sent an HTTP request to an HTTPS server.", "https://"},
		{403, "Permission denied: anonymous token", "cli.env"},
		{200, `{"Datacenter": "a", "Notes": [{}]}`, "notes below"},
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			http.Error(w, c.body, c.status)
		}))
		if got := fmt.Sprint(runLine("", "doctor", "-http-addr="+s.URL)); !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
		s.Close()
	}
}

func TestDoctorSaysThatAllServersFailed(t *testing.T) {
	var addresses []string
	for range 2 {
		s := httptest.NewServer(nil)
		s.Close()
		addresses = append(addresses, s.URL)
	}
	t.Setenv("MUSTER_HTTP_ADDR", addresses[0])
	for n := range addresses {
		t.Setenv("MUSTER_HTTP_FALLBACK_ADDRS", strings.Join(addresses[:n+1], ","))
		if got := runLine("", "doctor"); got.Code != 2 || strings.Contains(got.Err, "docs/operations/recovery.md") != (n > 0) {
			t.Errorf("with %d fallbacks: %+v", n, got)
		}
	}
}
