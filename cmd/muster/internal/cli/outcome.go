package cli

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/kv/mvcc"
)

// foreignResponse is a response from a proxy or another program, which says nothing about what the agent did.
// It is no [api.StatusError], from which commands draw conclusions.
type foreignResponse struct {
	status int
	body   string
}

func (e *foreignResponse) Error() string {
	return fmt.Sprintf("the result is unknown, because a proxy or another program responded instead of the agent: status %d (%s)", e.status, e.body)
}

// rejectForeign returns an error, and closes the body, if a command would mistake another program's response for the result.
func rejectForeign(request *http.Request, response *http.Response) error {
	fromAgent := response.Header.Get("X-Consul-Default-ACL-Policy") != "" || response.Header.Get("X-Consul-Index") != ""
	if fromAgent || !resemblesResult(request, response) {
		return nil
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(response.Body, maxForeignBody)) // an error only truncates the quotation
	return &foreignResponse{response.StatusCode, strings.Join(strings.Fields(string(body)), " ")}
}

// resemblesResult reports whether a proxy's response can pass for a missing key, a successful write or a failed one.
// A proxy that sends another client error has not forwarded the request, so that is a rejection.
func resemblesResult(request *http.Request, response *http.Response) bool {
	switch status := response.StatusCode; {
	case request.Method == http.MethodGet:
		return status == http.StatusNotFound && strings.Contains(request.URL.Path, "/v1/kv/")
	case status == http.StatusOK: // such as a login page
		return strings.HasPrefix(response.Header.Get("Content-Type"), "text/html")
	default:
		return status >= http.StatusInternalServerError || status == http.StatusRequestTimeout
	}
}

// IsDefiniteFailure reports whether a write is known to have failed. After any other error, it may have taken effect.
func IsDefiniteFailure(err error) bool {
	status, rejected := errors.AsType[api.StatusError](err)
	return IsUnreachable(err) || (rejected && !strings.Contains(status.Body, mvcc.TextUncertain))
}
