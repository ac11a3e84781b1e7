package migratecmd

import (
	"context"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/health/migration"
)

// client calls the HTTP API of either the Consul or the Muster cluster.
type client struct {
	isConsul   bool
	connection *cli.Connection
	pool       *cli.Pool
}

func connect(c *cli.Connection, isConsul bool) (*client, error) {
	pool, err := c.Pool(concurrency + len(watched))
	return &client{isConsul, c, pool}, err
}

func (c *client) String() string {
	if c.isConsul {
		return "Consul"
	}
	return "Muster"
}

// permanentError is an error that retrying will not resolve, so the operator has to act.
type permanentError string

func (r permanentError) Error() string { return string(r) }

func refuse(format string, args ...any) error { return permanentError(fmt.Sprintf(format, args...)) }

func (c *client) permissionError(evidence string) error {
	flag := "-token-file"
	if c.isConsul {
		flag = "-from-token-file"
	}
	return refuse("the %s token lacks rights: %s; use a management token without deny rules (%s)", c, evidence, flag)
}

// statusError is an unexpected response.
type statusError struct {
	status int
	text   string
}

func (e *statusError) Error() string { return e.text }

func statusOf(err error) int {
	if e, ok := errors.AsType[*statusError](err); ok {
		return e.status
	}
	return 0
}

// get reads route and decodes the response into out. route is an escaped path below /v1, with an
// optional query string. get always requests a consistent read, because an agent can be configured
// to serve stale reads by default.
func (c *client) get(ctx context.Context, route string, out any) (index uint64, err error) {
	header, err := c.do(ctx, http.MethodGet, withParameter(route, "consistent"), nil, out, 0)
	return indexOf(header), err
}

func (c *client) put(ctx context.Context, route string, in, out any) error {
	body, err := migration.Marshal(in)
	if err == nil {
		_, err = c.do(ctx, http.MethodPut, route, body, out, 0)
	}
	return err
}

func withParameter(route, parameter string) string {
	if strings.Contains(route, "?") {
		return route + "&" + parameter
	}
	return route + "?" + parameter
}

func indexOf(header http.Header) uint64 {
	index, _ := strconv.ParseUint(header.Get("X-Consul-Index"), 10, 64) // zero if the response has no index
	return index
}

// do sends a request and decodes the response into out, unless that is nil.
//
// Every sign of an incomplete response is an error, because the command would delete the missing
// objects from Muster. The signs are a header that reports ACL filtering, truncated JSON, and a 404
// response without an index.
func (c *client) do(ctx context.Context, method, route string, body []byte, out any, wait time.Duration) (http.Header, error) {
	path, query, _ := strings.Cut("/v1/"+route, "?")
	parameters, err := url.ParseQuery(query)
	if err != nil {
		return nil, err
	}
	status, response, err := c.pool.Do(ctx, method, path, parameters, body, wait)
	switch {
	case err != nil && c.isConsul: // not wrapped, because the CLI's advice would be about Muster
		return nil, fmt.Errorf("cannot reach Consul (%s): %v", sourceHint(c.connection.ServerAddress(), err), err)
	case err != nil:
		return nil, fmt.Errorf("cannot reach Muster: %w", err)
	}
	defer response.Close()
	request := method + " " + path
	if response.Header.Get("X-Consul-Results-Filtered-By-ACLs") == "true" {
		return nil, c.permissionError("ACLs filtered the response to " + request)
	}
	if status == http.StatusOK {
		if err := decode(response, out); err != nil {
			return nil, &statusError{status, fmt.Sprintf("cannot read %s's response to %s: %v", c, request, err)}
		}
		return response.Header, nil
	}
	text, _ := io.ReadAll(response) // the transport has already buffered and limited the body
	problem := fmt.Sprintf("%s returned %d: %.500s", request, status, strings.Join(strings.Fields(string(text)), " "))
	switch {
	case status == http.StatusNotFound && strings.HasPrefix(route, "kv/") && indexOf(response.Header) > 0:
		return response.Header, nil // no keys exist; a 404 from a proxy would have no index
	case status == http.StatusForbidden:
		return nil, c.permissionError(problem)
	}
	return nil, &statusError{status, fmt.Sprintf("%s: %s", c, problem)}
}

// sourceHint suggests the cause of a failed request to Consul.
func sourceHint(address string, err error) string {
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	if u, err := url.Parse(address); err == nil && u.Scheme == "http" && u.Port() == "" {
		return "-from has no port, so 80 was used; Consul's default is 8500"
	}
	if cli.IsTimeout(err) {
		return "the request timed out; check the agent that -from names"
	}
	return "check -from and its TLS flags"
}

// decode reads a JSON response to its end and decodes it into out, unless out is nil. Its errors do
// not quote values from the response.
func decode(r io.Reader, out any) error {
	if out == nil {
		_, err := io.Copy(io.Discard, r)
		return err
	}
	err := jsonv2.UnmarshalRead(r, out, decodeOptions)
	if e, ok := errors.AsType[*jsonv2.SemanticError](err); ok {
		return fmt.Errorf("unexpected JSON value at %q", e.JSONPointer)
	}
	return err
}

// decodeOptions accept durations as strings and as nanoseconds; Consul uses both.
var decodeOptions = jsonv2.WithUnmarshalers(jsonv2.UnmarshalFunc(func(text []byte, d *time.Duration) (err error) {
	switch s := string(text); {
	case s == "null" || s == `""`:
	case strings.HasPrefix(s, `"`):
		*d, err = time.ParseDuration(strings.Trim(s, `"`))
	default:
		*d, err = time.ParseDuration(s + "ns")
	}
	return err
}))

// inParallel calls f for each number below n, and stops at the first error.
func inParallel(ctx context.Context, n int, f func(ctx context.Context, i int) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next atomic.Int64
	var workers sync.WaitGroup
	for range min(n, concurrency) {
		workers.Go(func() {
			for i := int(next.Add(1)) - 1; i < n && ctx.Err() == nil; i = int(next.Add(1)) - 1 {
				if err := f(ctx, i); err != nil {
					cancel(err)
				}
			}
		})
	}
	workers.Wait()
	return context.Cause(ctx)
}
