package simulator

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv"
)

// prefixBytes is how many leading bytes of a value are compared. They include the part that makes
// the value unique.
const prefixBytes = 32

var errNotFound = errors.New("status 404")

type statusError struct {
	code int
	text string
}

func (e *statusError) Error() string { return fmt.Sprintf("status %d: %s", e.code, e.text) }

type response struct {
	body   string
	header http.Header
}

func (r response) number(header string) uint64 {
	n, _ := strconv.ParseUint(r.header.Get(header), 10, 64)
	return n
}

// request sends an HTTP request such as "GET /path", and decodes the response unless into is nil.
func (h *history) request(ctx context.Context, s *server, line, body string, into any) (response, error) {
	return h.requestAt(ctx, s.address(httpPort), line, body, into)
}

func (h *history) requestAt(ctx context.Context, address, line, body string, into any) (response, error) {
	method, path, _ := strings.Cut(line, " ")
	request, err := http.NewRequestWithContext(ctx, method, "http://"+address+path, strings.NewReader(body))
	if err != nil {
		return response{}, err
	}
	got, err := h.http.Do(request)
	if err != nil {
		return response{}, err
	}
	defer got.Body.Close()
	data, err := io.ReadAll(got.Body)
	switch {
	case err != nil:
		return response{}, err
	case got.StatusCode == http.StatusNotFound:
		return response{header: got.Header}, errNotFound
	case got.StatusCode != http.StatusOK:
		return response{}, &statusError{got.StatusCode, string(data)}
	case into != nil:
		err = json.Unmarshal(data, into)
	}
	return response{string(data), got.Header}, err
}

// consulStore uses the KV store of one server.
type consulStore struct {
	h      *history
	server *server
}

func keyPath(key string) string { return "/v1/kv/" + strings.TrimPrefix(key, "/") }

func (c consulStore) put(ctx context.Context, key, value string) error {
	_, err := c.h.request(ctx, c.server, "PUT "+keyPath(key), value, nil)
	return err
}

func (c consulStore) get(ctx context.Context, key string) (string, error) {
	mode := "?raw"
	if time.Now().UnixMicro()%3 == 0 {
		mode += "&consistent"
	}
	r, err := c.h.request(ctx, c.server, "GET "+keyPath(key)+mode, "", nil)
	if errors.Is(err, errNotFound) {
		err = nil
	}
	return r.body, err
}

func entry(v *state.View, key string) *kv.Entry {
	e, _ := v.KV.Get(&kv.Get{Key: strings.TrimPrefix(key, "/")}, nil)
	return e
}

// keys returns the current keys with a prefix.
func (h *history) keys(prefix string) []string {
	keys, _ := h.reference.current().KV.Keys(&kv.Keys{Prefix: prefix}, nil)
	return keys
}

func (consulStore) lookUp(v *state.View, key string) string {
	if e := entry(v, key); e != nil {
		return string(e.Value[:min(len(e.Value), prefixBytes)])
	}
	return ""
}

// watchConsul watches a key with blocking queries. Their wait time is longer than the history, so a
// timeout cannot hide a missed wakeup.
func (h *history) watchConsul(key string, w *watcher) {
	random := h.random()
	for index := uint64(0); h.ctx.Err() == nil; {
		r, err := h.request(h.ctx, pick(random, h.agents()...), fmt.Sprintf("GET %s?raw&wait=10m&index=%d", keyPath(key), index), "", nil)
		if err != nil && !errors.Is(err, errNotFound) {
			sleep(h.ctx, 100*time.Millisecond)
			continue
		}
		next := r.number("X-Consul-Index")
		if next < index {
			h.fail("the index of a blocking query fell from %d to %d", index, next)
		}
		h.trace.add("Consul watch woke at index %d", next)
		index = next
		w.deliver(r.body)
	}
}

// registerNode renames a node and registers a check for its instance. The servers reject some of
// these commands only after having changed rows. The names come in two pairs for which Unicode case
// folding and lowercasing give different results.
func (c *clients) registerNode(r *rand.Rand) {
	ctx, cancel := context.WithTimeout(c.load, requestTime)
	defer cancel()
	names := []string{"İzmir", "izmir", "ΚΟΜΒΟΣ"}
	if c.reference.current().Protocol() > oldProtocol { // under the old protocol, these names trigger a bug of 0.4 that makes servers diverge
		names = append(names, "κομβος")
	}
	_, _ = c.request(ctx, pick(r, c.servers...), "PUT /v1/catalog/register", fmt.Sprintf(
		`{"ID": "aaaaaaaa-1111-2222-3333-444444444444", "Address": "192.0.2.1", "Node": %q, %s}`,
		pick(r, names...), pick(r, `"Service": {"Service": "db"}`, `"Check": {"Name": "up", "ServiceID": "db"}`)), nil)
}
