// Package clouds lists the instances of EC2 and Compute Engine for package autojoin. It links the
// large libraries of both providers, so only package agent imports it.
package clouds

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"unicode"

	"github.com/muster-sd/muster/internal/autojoin"
)

// API implements [autojoin.Clouds]. Its zero value is ready for use.
type API struct {
	client *http.Client // if it is not nil, it sends all requests
}

// List implements [autojoin.Clouds].
func (a API) List(ctx context.Context, s autojoin.Settings) ([]string, error) {
	if s["provider"] == "aws" {
		return listEC2(ctx, s, a.client)
	}
	return listGCE(ctx, s, a.client)
}

// doer is the part of an HTTP client that sends a request.
type doer interface {
	Do(*http.Request) (*http.Response, error)
}

// fetch sends a request to a cloud's API, and returns the status and body of the response.
func fetch(client doer, request *http.Request) (status int, body []byte, err error) {
	response, err := client.Do(request)
	if err != nil {
		return 0, nil, fmt.Errorf("cannot reach %s: %w", request.URL.Host, withoutURL(err))
	}
	defer response.Body.Close()
	body, err = io.ReadAll(io.LimitReader(response.Body, maxResponse+1))
	switch {
	case err != nil:
		return 0, nil, fmt.Errorf("cannot read the response of %s: %w", request.URL.Host, err)
	case len(body) > maxResponse:
		return 0, nil, fmt.Errorf("the response of %s exceeds the limit of %d bytes", request.URL.Host, maxResponse)
	}
	return response.StatusCode, body, nil
}

// withoutURL removes the URL from an HTTP client's error, because a URL can contain credentials.
func withoutURL(err error) error {
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return failed.Err
	}
	return err
}

// isUnavailable reports whether an HTTP status means that a service is overloaded or has failed.
func isUnavailable(status int) bool {
	return status == http.StatusTooManyRequests || status >= http.StatusInternalServerError
}

// errorCode returns a cloud's error code for a message, or the HTTP status if code is not a plain
// identifier. The clouds' own messages are never shown, because they can repeat a request's
// credentials.
func errorCode(status int, code string) string {
	isPlain := code != "" && len(code) <= maxErrorCode && !strings.ContainsFunc(code, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '.' && r != '_' })
	if !isPlain {
		return fmt.Sprint("status ", status)
	}
	return code
}

// nextPage returns an error if a paged list would never end. current is the token of the page that
// has just been read, and next is the token in that page.
func nextPage(current, next string) error {
	if next == current {
		return errors.New("the cloud's API has returned the same page twice")
	}
	return nil
}
