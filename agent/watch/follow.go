package watch

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
)

// Get sends a GET request to an agent's HTTP API. path begins with /v1 and is already URL-escaped.
// If token is empty, the default token of the agent or of the CLI command is used.
type Get func(ctx context.Context, path string, parameters url.Values, token string) (*http.Response, error)

// Change holds the watched data after a change. Data is the JSON from the HTTP API, compacted to
// one line.
type Change struct {
	Index uint64
	Data  json.RawMessage
	// Filtered is set if ACLs have removed entries from Data.
	Filtered bool
}

// input returns the data for a handler. Without the final newline, a shell's read command
// would report the end of the input instead of a line.
func (c Change) input() *bytes.Reader { return bytes.NewReader(append(slices.Clip(c.Data), '\n')) }

// Follower runs the blocking queries of one watch, and detects changes in their results.
type Follower struct {
	Query Query
	Get   Get

	// index is the index for the next blocking query. If it is zero, the next query returns at
	// once.
	index uint64
	// newest is the index of the last successful response. Unlike index, it is not reset after an
	// error.
	newest uint64
	// lastHash is the hash of the data that was last reported as a change, or nil before the first
	// report.
	lastHash *[sha256.Size]byte
	// seen holds the IDs of the events that were already reported, oldest first.
	seen []string
}

// Next returns the current data on its first call. Each later call blocks until the data differs
// from the previous result. Next may be called again after an error, and then reports any
// difference that still exists.
func (f *Follower) Next(ctx context.Context) (Change, error) {
	for {
		if change, news, err := f.poll(ctx); news || err != nil {
			return change, err
		}
	}
}

// After sends one query that blocks until the data is newer than index, and returns the result even
// if it has not changed. It is for callers that choose each index themselves, instead of calling
// [Follower.Next]. An index of zero does not block.
func (f *Follower) After(ctx context.Context, index uint64) (Change, error) {
	f.index = index
	change, err := f.query(ctx)
	if err == nil {
		f.newest = change.Index
	}
	return change, err
}

// repeat makes the follower report the current data at once, even if the data has not changed.
func (f *Follower) repeat() { f.index, f.lastHash = 0, nil }

// poll sends one query. The result news reports whether the result is the first one, or differs
// from the last reported result.
func (f *Follower) poll(ctx context.Context) (change Change, news bool, err error) {
	began := time.Now()
	if change, err = f.query(ctx); err != nil {
		// Reset the index. The next response may come from a server with different data, for which
		// the old index is meaningless.
		f.index = 0
		return Change{}, false, err
	}
	f.index, f.newest = change.Index, change.Index
	if f.Query.Type == Event {
		change.Data, err = f.newEvents(change.Data)
		if err != nil {
			return Change{}, false, err
		}
	}
	hash := sha256.Sum256(change.Data)
	if f.lastHash == nil || (*f.lastHash != hash && !f.Silent(change)) {
		f.lastHash = &hash
		return change, true, nil
	}
	if time.Since(began) < unchangedDelay {
		backoff.Sleep(ctx, unchangedDelay)
	}
	return change, false, nil
}

// Silent reports whether the change c is an empty list of user events, for which no handler should
// run.
func (f *Follower) Silent(c Change) bool { return f.Query.Type == Event && string(c.Data) == "[]" }

// newEvents returns the events of a list that were not returned before.
func (f *Follower) newEvents(list json.RawMessage) (json.RawMessage, error) {
	var all []json.RawMessage
	if err := json.Unmarshal(list, &all); err != nil {
		return nil, fmt.Errorf("cannot read the list of events: %w", err)
	}
	fresh := []json.RawMessage{}
	for _, text := range all {
		var event struct{ ID string }
		if err := json.Unmarshal(text, &event); err != nil {
			return nil, fmt.Errorf("cannot read an event: %w", err)
		}
		if !slices.Contains(f.seen, event.ID) {
			fresh, f.seen = append(fresh, text), append(f.seen, event.ID)
		}
	}
	f.seen = f.seen[max(0, len(f.seen)-maxSeen):]
	return json.Marshal(fresh)
}

// query returns the result of the next blocking query. If the index has gone backwards, the
// response came from a lagging server, or the servers were replaced. To find out which, the method
// repeats the request at the leader.
//
// A result with held instances is accepted whatever its index. Those are instances that the agent
// keeps in its responses because the servers have lost data, so the leader's result would lack
// them. For the same reason, the repeated query does not use ?consistent, which omits held
// instances.
func (f *Follower) query(ctx context.Context) (Change, error) {
	mode := ""
	if f.Query.Stale {
		mode = "stale"
	}
	change, held, err := f.queryOnce(ctx, f.index, mode)
	if err != nil || held || change.Index >= f.newest || f.Query.Type == Event {
		return change, err
	}
	change, _, err = f.queryOnce(ctx, 0, "leader")
	return change, err
}

// queryOnce sends one request, which is a blocking query if index is positive. held reports whether
// the result includes instances that the agent keeps because the servers have lost data.
func (f *Follower) queryOnce(ctx context.Context, index uint64, mode string) (_ Change, held bool, _ error) {
	ctx, cancel := context.WithTimeoutCause(ctx, queryTimeout, fmt.Errorf("the agent did not respond within %s", queryTimeout))
	defer cancel()
	path, parameters := f.Query.request()
	if index > 0 {
		parameters.Set("index", strconv.FormatUint(index, 10))
		parameters.Set("wait", queryWait.String())
	}
	if mode != "" {
		parameters.Set(mode, "")
	}
	response, err := f.Get(ctx, path, parameters, f.Query.Token)
	if err == nil {
		defer response.Body.Close()
		var change Change
		if change, err = f.read(response); err == nil {
			return change, response.Header.Get("X-Muster-Held") != "", nil
		}
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return Change{}, false, err
}

// read decodes a response. For a missing key, or a prefix without keys, the data is JSON null.
func (f *Follower) read(response *http.Response) (Change, error) {
	limit := int64(maxResponseBytes)
	if response.StatusCode != http.StatusOK {
		limit = maxErrorBody
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, limit+1))
	if err != nil {
		return Change{}, err
	}
	absent := response.StatusCode == http.StatusNotFound && len(body) == 0
	switch {
	case absent && (f.Query.Type == Key || f.Query.Type == KeyPrefix):
		body = []byte("null")
	case response.StatusCode != http.StatusOK:
		text := strings.TrimSpace(string(body[:min(len(body), maxErrorBody)]))
		return Change{}, fmt.Errorf("the agent returned status %d: %s", response.StatusCode, text)
	case len(body) > maxResponseBytes:
		return Change{}, fmt.Errorf("the response exceeds the limit of %d bytes", maxResponseBytes)
	case f.Query.Type == Key:
		var entries []json.RawMessage
		if err := json.Unmarshal(body, &entries); err != nil || len(entries) != 1 {
			return Change{}, errors.New("the response is not a single KV entry")
		}
		body = entries[0]
	}
	index, err := strconv.ParseUint(response.Header.Get("X-Consul-Index"), 10, 64)
	if err != nil {
		return Change{}, errors.New("the response has no valid X-Consul-Index header")
	}
	var line bytes.Buffer
	if err := json.Compact(&line, body); err != nil {
		return Change{}, fmt.Errorf("the response is not JSON: %w", err)
	}
	return Change{index, line.Bytes(), response.Header.Get("X-Consul-Results-Filtered-By-ACLs") == "true"}, nil
}

// Watch calls tell with the current data, and then after each change, until ctx is canceled or
// tell returns an error. It does not call tell for an empty list of events.
//
// A failed query is retried with backoff. Watch passes the error to failed, unless it repeats the
// previous error. It calls failed with nil when a query succeeds again.
func (f *Follower) Watch(ctx context.Context, tell func(Change) error, failed func(error)) error {
	failures, last := 0, ""
	for {
		change, news, err := f.poll(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			if err.Error() != last {
				last = err.Error()
				failed(err)
			}
			failures++
			backoff.Sleep(ctx, RetryAfter(failures, err))
			continue
		}
		if failures > 0 {
			failures, last = 0, ""
			failed(nil)
		}
		if news && !f.Silent(change) {
			if err := tell(change); err != nil {
				return err
			}
		}
	}
}

// RetryAfter returns the delay before the next query, after the given number of consecutive
// failures. A failure to connect is retried without backoff, because it puts no load on the agent.
func RetryAfter(failures int, err error) time.Duration {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		return firstRetry
	}
	return backoff.After(failures-1, firstRetry, maxRetry)
}
