package check

import (
	"errors"
	"net/http"
	"slices"
	"strings"
)

// SharedHeader marks each HTTP request of a shared node's check, which is a check that runs with
// a [Guard]. The check's author chooses the request and reads the response, but must not
// gain the servers' access to the network. Muster's APIs therefore refuse a marked request, at
// whichever address and through whichever proxy it arrives.
const SharedHeader = "X-Muster-Shared-Check"

// SharedRefusal is the message with which an API refuses a request that has [SharedHeader].
const SharedRefusal = "A check of a shared node may not use this Muster endpoint: check the agent's /v1/agent/ready instead"

// FromSharedNode reports whether a request with the given header comes from a shared node's check.
func FromSharedNode(h http.Header) bool { return len(h[SharedHeader]) > 0 }

// markShared returns a copy of r with [SharedHeader]. It returns an error if a proxy could deliver
// the request without that header.
func markShared(r *http.Request) (*http.Request, error) {
	// A proxy would forward the body of a CONNECT request as a request of its own.
	if strings.EqualFold(r.Method, http.MethodConnect) {
		return nil, errors.New("shared checks may not use the method CONNECT")
	}
	// A proxy removes the headers that these two headers name.
	hopByHop := strings.Join(slices.Concat(r.Header["Connection"], r.Header["Proxy-Connection"]), ",")
	if strings.Contains(strings.ToLower(hopByHop), strings.ToLower(SharedHeader)) {
		return nil, errors.New("shared checks may not name " + SharedHeader + " in a Connection header")
	}
	r = r.Clone(r.Context())
	r.Header.Set(SharedHeader, "1")
	return r, nil
}
