package cli

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/internal/mvcc"
)

// foreignResponse is the error for a response that came from a proxy or another program instead of
// the agent. Such a response does not show what the agent did. It is deliberately not an
// [api.StatusError], because commands treat that type as the agent's result.
type foreignResponse struct {
	status int
	body   string
}

func (e *foreignResponse) Error() string {
	return fmt.Sprintf("the result is unknown, because a proxy or another program responded instead of the agent: status %d (%s)", e.status, e.body)
}

// rejectForeign returns a [foreignResponse] error if the response did not come from an agent, and a
// command could mistake it for the agent's result. In that case it also closes the response body.
func rejectForeign(request *http.Request, response *http.Response) error {
	fromAgent := response.Header.Get("X-Consul-Default-ACL-Policy") != "" || response.Header.Get("X-Consul-Index") != ""
	if fromAgent || !resemblesResult(request, response) {
		return nil
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(response.Body, maxForeignBody)) // a read error only shortens the quoted text
	return &foreignResponse{response.StatusCode, strings.Join(strings.Fields(string(body)), " ")}
}

// resemblesResult reports whether a command could mistake a proxy's response for a missing key, a
// successful write or a failed write. It returns false if a write gets a 4xx status other than 408.
// The proxy has then not forwarded the request, so the write has indeed failed.
func resemblesResult(request *http.Request, response *http.Response) bool {
	switch status := response.StatusCode; {
	case request.Method == http.MethodGet:
		return status == http.StatusNotFound && strings.Contains(request.URL.Path, "/v1/kv/")
	case status == http.StatusOK: // a proxy may respond with HTML, such as a login page
		return strings.HasPrefix(response.Header.Get("Content-Type"), "text/html")
	default:
		return status >= http.StatusInternalServerError || status == http.StatusRequestTimeout
	}
}

// IsDefiniteFailure reports whether err shows that a write has certainly not taken effect. After
// any other error, the write may have taken effect.
func IsDefiniteFailure(err error) bool {
	status, rejected := errors.AsType[api.StatusError](err)
	return IsUnreachable(err) || (rejected && !strings.Contains(status.Body, mvcc.TextUncertain))
}
