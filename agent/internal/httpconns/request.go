package httpconns

import (
	"net/http"
	"net/url"
	"strings"
)

// kind is what a connection is used for. Each kind has its own share of a client's slots.
type kind string

const (
	silent  kind = "silent"  // no request has arrived
	vital   kind = "vital"   // served even without a slot
	waiting kind = "waiting" // a blocking query or a stream
	short   kind = "short"
)

func kindOf(r *http.Request) kind {
	switch r.URL.Path {
	case "/v1/agent/ready", "/v1/status/leader", "/dns-query", "/v1/catalog/register", "/v1/catalog/deregister":
		return vital
	case "/v1/watch", "/v1/agent/monitor", "/v1/agent/metrics/stream":
		return waiting
	}
	switch r.Method {
	case http.MethodGet:
		if index := parameter(r, "index"); index != "" && index != "0" || parameter(r, "hash") != "" {
			return waiting
		}
	case http.MethodPut:
		for _, prefix := range []string{"/v1/agent/check/", "/v1/agent/service/", "/v1/session/renew/", "/v1/session/destroy/"} {
			if strings.HasPrefix(r.URL.Path, prefix) {
				return vital
			}
		}
	}
	return short
}

// tokenOf returns the token that a request was sent with.
func tokenOf(r *http.Request) string {
	if token := parameter(r, "token"); token != "" {
		return token
	}
	if token := r.Header.Get("X-Consul-Token"); token != "" {
		return token
	}
	if scheme, rest, _ := strings.Cut(r.Header.Get("Authorization"), " "); strings.EqualFold(scheme, "bearer") {
		token, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
		return token
	}
	return ""
}

// parameter returns the first value of a query parameter, without the cost of parsing the others.
func parameter(r *http.Request, name string) string {
	for pair := range strings.SplitSeq(r.URL.RawQuery, "&") {
		if key, value, _ := strings.Cut(pair, "="); key == name {
			value, _ = url.QueryUnescape(value) // the API rejects a malformed one
			return value
		}
	}
	return ""
}
