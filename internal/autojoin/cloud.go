package autojoin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/muster-sd/muster/internal/incident"
)

// errThrottled is wrapped by the error of a lookup that has exceeded the cloud's rate limit.
var errThrottled = errors.New("the cloud is throttling the requests")

// cloud is a provider whose API the agent queries by itself.
//
// A lookup's errors must not quote the entry's secrets, nor text from a library or a response that
// can repeat a credential.
type cloud struct {
	required, optional []string // the keys of an entry, besides "provider"
	// check validates the values. It must not use the network or files.
	check func(settings) error
	// list returns an address for each running instance with the tag, or "" for an instance that
	// lacks the wanted address. If client is not nil, it sends all requests.
	list func(ctx context.Context, s settings, client *http.Client) ([]string, error)
}

var clouds = map[string]cloud{
	"aws": {
		required: []string{"tag_key", "tag_value"},
		optional: []string{"region", "addr_type", "endpoint", "access_key_id", "secret_access_key", "session_token"},
		check:    checkEC2, list: listEC2,
	},
	"gce": {
		required: []string{"tag_value"},
		optional: []string{"project_name", "zone_pattern", "credentials_file"},
		check:    checkGCE, list: listGCE,
	},
}

// cloudEntry is a discovery entry that names one of the clouds.
type cloudEntry struct {
	cloud
	settings settings
	// fault says why the agent cannot look the entry up by itself. It is nil if the agent can.
	fault error
	// isMistyped is set if the entry lacks a required key, and has a misspelled key instead. The
	// program "discover" would not understand such an entry either.
	isMistyped bool
}

// parseCloudEntry returns nil if the entry names none of the clouds.
func parseCloudEntry(entry string) *cloudEntry {
	if strings.HasPrefix(entry, execPrefix) {
		return nil
	}
	s, err := parseSettings(entry)
	provider := s["provider"]
	if err != nil {
		provider, _ = Provider(entry)
	}
	c, ok := clouds[provider]
	if !ok {
		return nil
	}
	e := &cloudEntry{cloud: c, settings: s, fault: err}
	if err != nil {
		return e
	}
	known := slices.Concat(c.required, c.optional)
	missing := slices.DeleteFunc(slices.Clone(c.required), func(key string) bool { return s[key] != "" })
	unknown := slices.DeleteFunc(slices.Sorted(maps.Keys(s)), func(key string) bool { return key == "provider" || slices.Contains(known, key) })
	var faults []string
	for _, key := range missing {
		faults = append(faults, fmt.Sprintf("the key %q is missing or empty", key))
	}
	e.isMistyped = len(missing) > 0 && len(unknown) > 0
	for _, key := range unknown {
		faults = append(faults, fmt.Sprintf("the key %s is unknown", showKey(key)))
		e.isMistyped = e.isMistyped && slices.ContainsFunc(known, func(meant string) bool { return isTypo(key, meant) })
	}
	if len(faults) > 0 {
		e.fault = fmt.Errorf("%s; the keys for this provider are %s", strings.Join(faults, ", and "), strings.Join(known, ", "))
	} else {
		e.fault = c.check(s)
	}
	return e
}

// lookUp returns the addresses of the running instances that have the entry's tag. It returns an
// error if there are none. e.fault must be nil. If client is not nil, it sends all requests.
func (e *cloudEntry) lookUp(ctx context.Context, client *http.Client) ([]string, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("the cloud's API and metadata service did not respond within %v", timeout))
	defer cancel()
	found, err := e.list(ctx, e.settings, client)
	switch {
	case err != nil && ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case err != nil:
		return nil, err
	case len(found) == 0:
		return nil, incident.NoInstance.Mark(errors.New("no running instance has the tag; check the tag, and the region or zones"))
	}
	instances := len(found)
	if found = slices.DeleteFunc(found, isNoIP); len(found) == 0 {
		return nil, incident.NoInstance.Mark(fmt.Errorf("%d running instances have the tag, but none has an address of the wanted type", instances))
	}
	return found, nil
}

func isNoIP(address string) bool {
	_, err := netip.ParseAddr(address)
	return err != nil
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
	isPlain := code != "" && len(code) <= maxErrorCode && !strings.ContainsFunc(code, func(r rune) bool { return isSeparator(r) && r != '.' && r != '_' })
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
