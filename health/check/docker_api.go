package check

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// newestDockerAPI is the newest version of the Docker API that this package was
// written for.
const newestDockerAPI = "1.51"

// dockerEngine is a client of the Docker API.
type dockerEngine struct {
	client *http.Client
	base   string // the URL of the engine
	// version is the API version from the environment. If it is empty, negotiate
	// chooses one.
	version string
	// api is the base URL with the API version, set by negotiate.
	api string
}

// newDockerEngine returns a client that is configured by the environment.
func newDockerEngine(env func(string) string) (dockerEngine, error) {
	transport, base, err := dockerHost(env)
	if err != nil {
		return dockerEngine{}, invalid("Invalid check: %v", err)
	}
	return dockerEngineAt(transport, base, env), nil
}

func dockerEngineAt(transport *http.Transport, base string, env func(string) string) dockerEngine {
	return dockerEngine{
		client:  &http.Client{Transport: transport},
		base:    base,
		version: strings.TrimPrefix(env("DOCKER_API_VERSION"), "v"),
	}
}

// negotiate selects the newest API version that both this package and the engine support, and sets
// e.api. If the engine does not report its version, requests use paths without a version.
func (e *dockerEngine) negotiate(ctx context.Context) error {
	version := e.version
	if version == "" {
		response, err := e.request(ctx, http.MethodGet, e.base+"/_ping", http.NoBody)
		if err != nil {
			return err
		}
		// Read the body, so that the engine can finish sending its response.
		io.Copy(io.Discard, io.LimitReader(response.Body, MaxDockerAnswer))
		response.Body.Close()
		version = olderVersion(response.Header.Get("Api-Version"), newestDockerAPI)
	}
	e.api = e.base
	if version != "" {
		e.api += "/v" + version
	}
	return nil
}

// olderVersion returns the older of two versions, such as 1.9 and 1.41. It returns
// an empty string if a is not a version.
func olderVersion(a, b string) string {
	numbersA, numbersB := versionNumbers(a), versionNumbers(b)
	switch {
	case numbersA == nil:
		return ""
	case slices.Compare(numbersA, numbersB) < 0:
		return a
	}
	return b
}

// versionNumbers parses a version and returns nil if it is not valid.
func versionNumbers(version string) (numbers []int) {
	for part := range strings.SplitSeq(version, ".") {
		n, err := strconv.Atoi(part)
		if err != nil || n < 0 {
			return nil
		}
		numbers = append(numbers, n)
	}
	return numbers
}

// call sends a request and decodes the JSON response.
func (e *dockerEngine) call(ctx context.Context, path string, body, into any) error {
	response, err := e.send(ctx, path, body)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if err := json.NewDecoder(io.LimitReader(response.Body, MaxDockerAnswer)).Decode(into); err != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return fmt.Errorf("Docker API: cannot read the response to %s: %w", path, err)
	}
	return nil
}

// send sends a POST request with content as its JSON body, or a GET request if content is nil. It
// returns a [dockerError] if the status is not 2xx.
func (e *dockerEngine) send(ctx context.Context, path string, content any) (*http.Response, error) {
	method, body := http.MethodGet, io.Reader(http.NoBody)
	if content != nil {
		text, err := json.Marshal(content)
		if err != nil {
			return nil, err
		}
		method, body = http.MethodPost, bytes.NewReader(text)
	}
	response, err := e.request(ctx, method, e.api+path, body)
	if err != nil || (response.StatusCode >= 200 && response.StatusCode <= 299) {
		return response, err
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(response.Body, DefaultOutputMaxSize))
	var fault struct{ Message string }
	err = json.Unmarshal(text, &fault)
	fromEngine := err == nil && fault.Message != ""
	if !fromEngine {
		fault.Message = strings.TrimSpace(string(text))
	}
	path, _, _ = strings.Cut(path, "?")
	return nil, &dockerError{response.StatusCode, fromEngine, fmt.Sprintf("Docker API: %s %s: %d: %s", method, path, response.StatusCode, fault.Message)}
}

func (e *dockerEngine) request(ctx context.Context, method, url string, body io.Reader) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, method, url, body)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := e.client.Do(request)
	if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf(`Docker API: %w; add the agent's user to the group docker ("usermod -aG docker muster", or group_add for a container), which is equivalent to root access, and restart the agent`, err)
	}
	if err != nil {
		return nil, fmt.Errorf("Docker API: %w", err)
	}
	return response, nil
}

// dockerError is an error response of the engine, or of a proxy in front of it.
type dockerError struct {
	status     int
	fromEngine bool // the body is the engine's JSON error, not a proxy's page
	text       string
}

func (e *dockerError) Error() string { return e.text }

func (e *dockerError) Is(target error) bool {
	return target == ErrDockerNotFound && e.fromEngine && e.status == http.StatusNotFound
}

// frameHeader is the size in bytes of a frame's header, which contains the stream
// number, three zeros and the length of the data.
const frameHeader = 8

// demultiplex writes the data of all streams in Docker's frame format to w.
func demultiplex(w io.Writer, r io.Reader) error {
	var header [frameHeader]byte
	for {
		if _, err := io.ReadFull(r, header[:]); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("Docker API: command output is truncated: %w", err)
		}
		if header[0] > 2 || header[1]|header[2]|header[3] != 0 {
			return fmt.Errorf("Docker API: invalid frame header %x in command output", header[:4])
		}
		length := int64(binary.BigEndian.Uint32(header[4:]))
		if n, err := io.CopyN(w, r, length); err != nil {
			return fmt.Errorf("Docker API: incomplete frame in command output (%d of %d bytes): %w", n, length, err)
		}
	}
}
