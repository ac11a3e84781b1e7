package integration

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
)

// Response is an HTTP response. Its body has no leading or trailing white space.
type Response struct {
	Code   int
	Header http.Header
	Body   string
}

// Do sends an HTTP request, and fails the test if there is no response.
func Do(t *testing.T, method, url, body string) Response {
	t.Helper()
	a, err := Try(t.Context(), agenttest.Client(t), method, url, body)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// Try is like Do, but returns the error.
func Try(ctx context.Context, client *http.Client, method, url, body string) (Response, error) {
	request, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return Response{}, err
	}
	response, err := client.Do(request)
	if err != nil {
		return Response{}, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return Response{response.StatusCode, response.Header, strings.TrimSpace(string(text))}, err
}

// AwaitResponse repeats a request ("METHOD PATH BODY") until the response has the status and
// contains want. It returns the body.
func AwaitResponse(t *testing.T, a *agenttest.Agent, request string, status int, want string) (body string) {
	t.Helper()
	parts := strings.SplitN(request+" ", " ", 3)
	agenttest.Eventually(t, request, func() error {
		got, text, err := a.Do(t.Context(), parts[0], parts[1], strings.NewReader(strings.TrimSpace(parts[2])))
		body = text
		return errors.Join(err, Check(got == status && strings.Contains(body, want), "got %d %s, want %d %s", got, body, status, want))
	})
	return body
}

// ExpectBody waits until the response to a GET request contains want.
func ExpectBody(t *testing.T, a *agenttest.Agent, path, want string) {
	t.Helper()
	agenttest.Eventually(t, path, func() error {
		_, body, err := a.Do(t.Context(), http.MethodGet, path, nil)
		if err == nil && !strings.Contains(body, want) {
			err = fmt.Errorf("got %s, want %s in it", body, want)
		}
		return err
	})
}
