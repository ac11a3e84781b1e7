package cli

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"
)

func TestFailover(t *testing.T) {
	serve := func(handler http.HandlerFunc) string {
		server := httptest.NewServer(handler)
		t.Cleanup(server.Close)
		return server.URL
	}
	echo := serve(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.Method == http.MethodGet {
			body = []byte(`"value"`)
		}
		_, _ = w.Write(body)
	})
	crashing := serve(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	const down = "http://127.0.0.1:0"
	for _, c := range []struct {
		first, method, path string
		want                bool
	}{
		{down, "GET", "/v1/operator/autopilot/state", true},
		{down, "GET", "/v1/agent/members", true},
		{down, "PUT", "/v1/kv/a", true},
		{down, "PUT", "/v1/agent/leave", false},
		{down, "GET", "/v1/status/leader", false},
		{crashing, "GET", "/v1/kv/a", true},
		{crashing, "PUT", "/v1/kv/a", false},
	} {
		env := map[string]string{"MUSTER_HTTP_ADDR": c.first, "MUSTER_HTTP_FALLBACK_ADDRS": c.first + "," + echo}
		connection := Connection{lookup: func(name string) string { return env[name] }}
		config, err := connection.Config()
		if err != nil {
			t.Fatal(err)
		}
		var body, got any
		if c.method == http.MethodPut {
			body = "value"
		}
		if err := connection.CallJSON(config, c.method, c.path, url.Values{}, body, &got); (got == "value") != c.want || (err == nil) != c.want {
			t.Errorf("%+v: got %v, %v", c, got, err)
		}
	}
}
