// Package issuers is the HTTP client for auth methods. It fetches and caches the signing keys
// of JWT issuers and sends token reviews to Kubernetes.
package issuers

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/muster-sd/muster/catalog/acl/login"
	"github.com/muster-sd/muster/internal/limit/cache"
)

// Client sends requests to identity providers. It is safe for concurrent use.
type Client struct {
	now  func() time.Time
	kept *cache.Cache[login.Question, answer]
}

type answer struct {
	body []byte
	at   time.Time
}

// New returns a client with an empty cache.
func New() *Client {
	return &Client{now: time.Now, kept: cache.New[login.Question, answer](maxKept, maxKeptBytes)}
}

// Ask implements [login.Ask]. For a request without a Body, it may return a cached response that is
// less than age old. It does not follow redirects, because only the configured server is trusted to
// respond.
func (c *Client) Ask(ctx context.Context, q login.Question, age time.Duration) ([]byte, error) {
	if known, ok := cache.Get(c.kept, q); ok && c.now().Sub(known.at) < age {
		return known.body, nil
	}
	asked := c.now()
	body, err := ask(ctx, q)
	if err == nil && q.Body == "" {
		cache.Put(c.kept, q, answer{body, asked}, len(body)+len(q.URL)+len(q.Authority))
	}
	return body, err
}

func ask(ctx context.Context, q login.Question) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	method := http.MethodGet
	if q.Body != "" {
		method = http.MethodPost
	}
	request, err := http.NewRequestWithContext(ctx, method, q.URL, bytes.NewReader([]byte(q.Body)))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Accept", "application/json, application/jwk-set+json")
	if q.Body != "" {
		request.Header.Set("Content-Type", "application/json")
	}
	if q.Token != "" {
		request.Header.Set("Authorization", "Bearer "+q.Token)
	}
	trusted := &tls.Config{MinVersion: tls.VersionTLS12}
	if q.Authority != "" {
		trusted.RootCAs = x509.NewCertPool()
		trusted.RootCAs.AppendCertsFromPEM([]byte(q.Authority))
	}
	client := http.Client{
		Transport:     &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: trusted, ForceAttemptHTTP2: true, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	response, err := client.Do(request)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return nil, fmt.Errorf("%s did not respond: %w", request.URL.Host, failed.Err)
	}
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK && response.StatusCode != http.StatusCreated {
		return nil, fmt.Errorf("%s returned %s", request.URL.Host, response.Status)
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, maxAnswer+1))
	if err == nil && len(body) > maxAnswer {
		err = fmt.Errorf("the response from %s exceeds the limit of %d bytes", request.URL.Host, maxAnswer)
	}
	return body, err
}
