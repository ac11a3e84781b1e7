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

	"github.com/muster-sd/muster/agent/backoff"
)

// Get sends a GET request to an agent, for a path below /v1 in which what is special in a
// URL is escaped. Without a token, the agent's or the command's own counts.
type Get func(ctx context.Context, path string, parameters url.Values, token string) (*http.Response, error)

// Change is what there is after a change: the JSON of the HTTP interface, in one line.
type Change struct {
	Index uint64
	Data  json.RawMessage
}

// input returns the data for a handler. Without the final newline, a shell's read command
// would report the end of the input instead of a line.
func (c Change) input() *bytes.Reader { return bytes.NewReader(append(slices.Clip(c.Data), '\n')) }

// Follower finds the changes of one thing.
type Follower struct {
	Query Query
	Get   Get

	// index is that of the last answer, or zero if the next one is to come at once.
	index uint64
	// newest is the index of what was seen last, whatever has failed since.
	newest uint64
	// told is the hash of what was returned last, if anything was.
	told *[sha256.Size]byte
	// seen are the IDs of events that were returned, oldest first.
	seen []string
}

// Next returns what there is, and from the second call on what there is once it differs.
// After an error it may be called again, and misses nothing that is still so.
func (f *Follower) Next(ctx context.Context) (Change, error) {
	for {
		if change, news, err := f.look(ctx); news || err != nil {
			return change, err
		}
	}
}

// look asks once, and reports whether the answer is news.
func (f *Follower) look(ctx context.Context) (change Change, news bool, err error) {
	began := time.Now()
	if change, err = f.ask(ctx); err != nil {
		// The next answer may be of a server with another history, in which the index
		// means nothing.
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
	if f.told == nil || (*f.told != hash && !f.Silent(change)) {
		f.told = &hash
		return change, true, nil
	}
	if time.Since(began) < calm {
		backoff.Sleep(ctx, calm)
	}
	return change, false, nil
}

// Silent reports whether a change is a list without events: there is nothing to act on.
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

// ask returns the next response. A lower index than before comes from a lagging server, or from servers that were
// replaced, so the leader has to confirm it.
//
// A result with held instances is accepted whatever its index, because the leader's would lack them. For the same
// reason, the confirmation does not use ?consistent, which bypasses holds.
func (f *Follower) ask(ctx context.Context) (Change, error) {
	mode := ""
	if f.Query.Stale {
		mode = "stale"
	}
	change, held, err := f.askOnce(ctx, f.index, mode)
	if err != nil || held || change.Index >= f.newest || f.Query.Type == Event {
		return change, err
	}
	change, _, err = f.askOnce(ctx, 0, "leader")
	return change, err
}

// askOnce sends one request, which is a blocking query if index is positive. It reports whether the result has held instances.
func (f *Follower) askOnce(ctx context.Context, index uint64, mode string) (_ Change, held bool, _ error) {
	ctx, cancel := context.WithTimeoutCause(ctx, askLimit, fmt.Errorf("the agent did not respond within %s", askLimit))
	defer cancel()
	path, parameters := f.Query.request()
	if index > 0 {
		parameters.Set("index", strconv.FormatUint(index, 10))
		parameters.Set("wait", askWait.String())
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

// read decodes a response. A missing key and a prefix without keys are both null.
func (f *Follower) read(response *http.Response) (Change, error) {
	limit := int64(maxAnswer)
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
	case len(body) > maxAnswer:
		return Change{}, fmt.Errorf("the response exceeds the limit of %d bytes", maxAnswer)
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
	return Change{index, line.Bytes()}, nil
}

// Follow calls tell for each change, first for what there is, until ctx ends or tell fails.
// It is silent about a list without events. After an error it asks again, with growing
// pauses. It calls failed for the first error of a kind in a row, and with nil once there is
// an answer again.
func (f *Follower) Follow(ctx context.Context, tell func(Change) error, failed func(error)) error {
	failures, last := 0, ""
	for {
		change, news, err := f.look(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			if err.Error() != last {
				last = err.Error()
				failed(err)
			}
			failures++
			backoff.Sleep(ctx, retryAfter(failures, err))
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

// retryAfter returns the delay after a number of consecutive failures. A refused connection costs the agent nothing.
func retryAfter(failures int, err error) time.Duration {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		return firstRetry
	}
	return backoff.After(failures-1, firstRetry, maxRetry)
}
