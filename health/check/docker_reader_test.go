package check

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestOnlyTheEngineReportsAMissingContainer(t *testing.T) {
	for _, c := range []struct {
		status  int
		body    string
		missing bool
	}{
		{http.StatusNotFound, `{"message": "No such container: web"}`, true},
		{http.StatusNotFound, "<html><title>404 Not Found</title></html>", false},
		{http.StatusNotFound, `{"error": "no route"}`, false},
		{http.StatusNotFound, "", false},
		{http.StatusInternalServerError, `{"message": "busy"}`, false},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/_ping" {
				w.WriteHeader(c.status)
				io.WriteString(w, c.body)
			}
		}))
		t.Cleanup(server.Close)
		env := map[string]string{"DOCKER_HOST": "tcp://" + server.Listener.Addr().String()}
		reader, err := OpenDocker(t.Context(), func(key string) string { return env[key] })
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(reader.Close)
		_, err = reader.Get(t.Context(), "/containers/web/json")
		if err == nil || errors.Is(err, ErrDockerNotFound) != c.missing {
			t.Errorf("status %d with %q: got the error %v, want one with missing = %v", c.status, c.body, err, c.missing)
		}
	}
}

// Podman can take seconds to respond to /version, so the reader must not need that endpoint.
func TestPodmanIsRecognizedByItsHeader(t *testing.T) {
	for _, podman := range []bool{false, true} {
		engine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if podman {
				w.Header().Set("Libpod-API-Version", "5.4.2")
			}
		}))
		defer engine.Close()
		env := map[string]string{"DOCKER_HOST": "tcp://" + engine.Listener.Addr().String()}
		r, err := OpenDocker(t.Context(), func(name string) string { return env[name] })
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		body, err := r.Get(t.Context(), "/events")
		if err != nil {
			t.Fatal(err)
		}
		body.Close()
		if r.IsPodman() != podman {
			t.Errorf("IsPodman returns %t, want %t", r.IsPodman(), podman)
		}
	}
}
