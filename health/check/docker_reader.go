package check

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"
)

// A [DockerReader] keeps up to dockerIdleConns connections for dockerIdleTimeout, which is enough for a burst of requests.
const (
	dockerIdleConns   = 32
	dockerIdleTimeout = 2 * time.Second
)

// ErrDockerNotFound matches the engine's responses with status 404, but not a proxy's error page.
var ErrDockerNotFound = errors.New("Docker API: not found")

// DockerReader is a client of the Docker API that sends only GET requests. It is safe for concurrent use.
type DockerReader struct{ engine dockerEngine }

// OpenDocker negotiates an API version with the engine that the environment names, as Docker checks do.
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
	return &DockerReader{engine}, nil
}

// Get returns the body of a successful response. The caller must limit and close it.
func (r *DockerReader) Get(ctx context.Context, path string) (io.ReadCloser, error) {
	response, err := r.engine.send(ctx, path, nil)
	if err != nil {
		return nil, err
	}
	return response.Body, nil
}

// Close closes the idle connections.
func (r *DockerReader) Close() { r.engine.client.CloseIdleConnections() }
