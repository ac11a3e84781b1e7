package api

import (
	"bytes"
	"compress/gzip"
	"io"
	"net/http"
	"strconv"

	"github.com/muster-sd/muster/internal/mvcc"
)

// Header values that responses share. They must not be modified.
var (
	valueVary  = []string{"Accept-Encoding"}
	valueAllow = []string{"allow"}
	valueDeny  = []string{"deny"}
	valueJSON  = []string{"application/json"}
	valueQuery = []string{"blocking-query"}
	valueTrue  = []string{"true"}
	valueFalse = []string{"false"}
	valueHit   = []string{"HIT"}
	valueMiss  = []string{"MISS"}
	valueZero  = []string{"0"}

	valueLeader     = []string{mvcc.Default.String()}
	valueStale      = []string{mvcc.Stale.String()}
	valueConsistent = []string{mvcc.Consistent.String()}

	valueText    = []string{"text/plain"}
	valueOctets  = []string{"application/octet-stream"}
	valueArchive = []string{"application/x-gzip"}
	valueUTF8    = []string{"text/plain; charset=utf-8"}
	valueGzip    = []string{"gzip"}
	valueNoSniff = []string{"nosniff"}
	valueSandbox = []string{"sandbox"}

	valueExposition = []string{"text/plain; version=0.0.4; charset=utf-8"}
)

// A handler normally returns a value that is sent as JSON with status 200. It returns one of the
// following types for any other kind of response.
type (
	// empty is a successful response without a body.
	empty struct{}
	// octets is a successful response without a body, but with the content type of binary data.
	octets struct{}
	// absent is a 404 without a body.
	absent struct{}
	// jsonWithStatus is a value that is sent as JSON with the given status.
	jsonWithStatus struct {
		status int
		value  any
	}
	// plain is a body that is sent unchanged, as plain text with the given status.
	plain struct {
		status int
		body   []byte
	}
	// exposition is metrics in the text format of Prometheus.
	exposition []byte
)

// setMeta sets the response headers that describe a query result, such as X-Consul-Index. If
// effective is true, it also sets the header with the consistency mode that was used.
func (c *call) setMeta(m mvcc.Meta, effective bool) {
	header := c.w.Header()
	c.index[0] = strconv.FormatUint(max(m.Index, 1), 10)
	header["X-Consul-Index"] = c.index[:]
	c.setContact(m)
	header["X-Consul-Query-Backend"] = valueQuery
	c.reportFiltered(m.Filtered)
	if effective {
		header["X-Consul-Effective-Consistency"] = valueOf(m.Mode)
	}
}

// valueOf returns the header value for a consistency mode.
func valueOf(m mvcc.Mode) []string {
	switch m {
	case mvcc.Stale:
		return valueStale
	case mvcc.Consistent:
		return valueConsistent
	default:
		return valueLeader
	}
}

// setContact sets the response headers that say how up to date a result is, such as
// X-Consul-Lastcontact. It also keeps m.Pin until the request ends.
func (c *call) setContact(m mvcc.Meta) {
	c.pin = m.Pin
	header := c.w.Header()
	header["X-Consul-Knownleader"] = valueFalse
	if m.KnownLeader {
		header["X-Consul-Knownleader"] = valueTrue
	}
	header["X-Consul-Lastcontact"] = valueZero
	if behind := m.LastContact.Milliseconds(); behind != 0 {
		header["X-Consul-Lastcontact"] = []string{strconv.FormatInt(behind, 10)}
	}
	c.cached = m.Cached
	if m.Cached {
		header["Age"] = []string{strconv.Itoa(int(m.LastContact.Seconds()))}
	}
	if m.HeldInstances > 0 {
		header["X-Muster-Held"] = []string{strconv.Itoa(m.HeldInstances)}
	}
}

// write responds with a handler's result or error.
func (h *Handler) write(c *call, value any, err error) {
	if err != nil {
		status, text := statusOf(err)
		c.countFailure(status)
		h.reject(c.w, c.r, c.route, status, text)
		return
	}
	switch v := value.(type) {
	case streamed:
	case empty:
		c.w.Header()["Content-Type"] = valueJSON
		c.w.Header()["Content-Length"] = valueZero
		c.w.WriteHeader(http.StatusOK)
	case octets:
		c.w.Header()["Content-Type"] = valueOctets
		c.w.Header()["Content-Length"] = valueZero
		c.w.WriteHeader(http.StatusOK)
	case absent:
		c.w.Header()["Content-Length"] = valueZero
		c.w.WriteHeader(http.StatusNotFound)
	case plain:
		c.w.Header()["Content-Type"] = valueText
		h.writeBody(c, v.status, v.body)
	case exposition:
		c.w.Header()["Content-Type"] = valueExposition
		h.writeBody(c, http.StatusOK, v)
	case jsonWithStatus:
		h.writeJSON(c, v.status, v.value)
	case cacheable:
		h.writeCacheable(c, orderedCacheable{cacheable: v})
	case orderedCacheable:
		h.writeCacheable(c, v)
	default:
		h.writeJSON(c, http.StatusOK, value)
	}
}

// writeBody responds with body, and compresses it if it is large enough and the client accepts
// gzip.
func (h *Handler) writeBody(c *call, status int, body []byte) {
	if shouldCompress(c, body) {
		c.w.Header()["Content-Encoding"] = valueGzip
		body = h.zip(body)
	}
	c.send(status, body)
}

// shouldCompress reports whether to compress a body for this client.
func shouldCompress(c *call, body []byte) bool {
	return len(body) >= minGzip && acceptsGzip(c.r.Header)
}

// send writes the status and the body.
func (c *call) send(status int, body []byte) {
	c.length[0] = strconv.Itoa(len(body))
	c.w.Header()["Content-Length"] = c.length[:]
	c.w.WriteHeader(status)
	var out io.Writer = c.w
	if len(body) > maxBuffered {
		out = deadlineWriter{c.w}
	}
	_, _ = out.Write(body) // an error means that the client is gone
}

// writeText responds with a plain-text message.
func writeText(w http.ResponseWriter, status int, text string) {
	w.Header()["Content-Type"] = valueUTF8
	w.Header().Set("Content-Length", strconv.Itoa(len(text)))
	w.WriteHeader(status)
	_, _ = io.WriteString(w, text)
}

// newZip creates a compressor for the pool.
func newZip() any { return gzip.NewWriter(nil) }

// zip compresses body (RFC 1952).
func (h *Handler) zip(body []byte) []byte {
	z := h.gzipWriters.Get().(*gzip.Writer)
	defer h.gzipWriters.Put(z)
	var out bytes.Buffer
	z.Reset(&out)
	// Writing to memory cannot fail.
	_, _ = z.Write(body)
	_ = z.Close()
	return out.Bytes()
}
