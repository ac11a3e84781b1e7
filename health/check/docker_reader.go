package check

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync/atomic"
	"time"
)

// A [DockerReader] keeps up to dockerIdleConns connections for dockerIdleTimeout, which is enough for a burst of requests.
const (
	dockerIdleConns   = 32
	dockerIdleTimeout = 2 * time.Second
)

// ErrDockerNotFound matches, with errors.Is, a response with status 404 from the Docker engine. It
// does not match a 404 page from a proxy in front of the engine.
var ErrDockerNotFound = errors.New("Docker API: not found")

// DockerReader is a client of the Docker API that sends only GET requests. It is safe for concurrent use.
type DockerReader struct {
	engine dockerEngine
	podman atomic.Bool
}

// OpenDocker connects to the Docker engine and negotiates an API version. It finds the engine
// through the same environment variables as Docker checks, and calls env to read them.
func OpenDocker(ctx context.Context, env func(string) string) (*DockerReader, error) {
	transport, base, err := dockerHost(env)
	if err != nil {
		return nil, err
	}
	transport.DisableKeepAlives, transport.MaxIdleConnsPerHost, transport.IdleConnTimeout = false, dockerIdleConns, dockerIdleTimeout
	engine := dockerEngineAt(transport, base, env)
	engine.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	if err := engine.negotiate(ctx); err != nil {
		return nil, err
	}
	return &DockerReader{engine: engine}, nil
}

// Get requests an API path, and returns the body of a successful response. The caller must limit
// how much it reads, and must close the body.
func (r *DockerReader) Get(ctx context.Context, path string) (io.ReadCloser, error) {
	response, err := r.engine.send(ctx, path, nil)
	if err != nil {
		return nil, err
	}
	r.podman.Store(response.Header.Get("Libpod-Api-Version") != "")
	return response.Body, nil
}

// IsPodman reports whether the latest response came from Podman, which marks all its responses with a
// header.
func (r *DockerReader) IsPodman() bool { return r.podman.Load() }

// Close closes the idle connections.
func (r *DockerReader) Close() { r.engine.client.CloseIdleConnections() }
