package bridges

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/internal/backoff"
)

// resource is a kind of Kubernetes object.
type resource struct{ group, name string }

var (
	services       = resource{"/api/v1", "services"}
	endpointSlices = resource{"/apis/discovery.k8s.io/v1", "endpointslices"}
)

// object holds the fields of a Service or an EndpointSlice that the bridge uses. It must not be
// modified after it is decoded.
type object struct {
	Metadata struct {
		Name, Namespace, ResourceVersion, CreationTimestamp string
		Annotations                                         map[string]string
		Labels                                              struct {
			Service string `json:"kubernetes.io/service-name"`
		}
	}
	// Spec and Status are set only for a Service.
	Spec struct {
		Type  string
		Ports []port
	}
	Status struct {
		LoadBalancer struct {
			Ingress []struct{ IP, Hostname string }
		}
	}
	// Ports and Endpoints are set only for an EndpointSlice.
	Ports     []port
	Endpoints []struct {
		Addresses  []string
		Conditions struct {
			Ready       *bool
			Terminating bool
		}
		Zone      string
		TargetRef struct{ Name, UID string }
	}

	bytes int // the size of the object's JSON
}

type port struct {
	Name string
	Port int
	// TargetPort is a number or a name. Only a Service has it.
	TargetPort scalar
}

func (o *object) key() string { return o.Metadata.Namespace + "/" + o.Metadata.Name }

func decodeObject(raw []byte) (*object, error) {
	o := &object{bytes: len(raw)}
	if len(raw) > maxObjectBytes {
		return nil, errObjectSize
	}
	if err := decode(raw, o); err != nil {
		return nil, fmt.Errorf("invalid object: %w", err)
	}
	maps.DeleteFunc(o.Metadata.Annotations, func(key, _ string) bool { return !strings.HasPrefix(key, strings.TrimSuffix(annotationPrefix, "-")) })
	return o, nil
}

var (
	// errExpired is the API server's response "410 Gone". It means that a watch cannot continue,
	// because the server has compacted the resource version at which the watch stopped.
	errExpired    = errors.New("the resource version has expired")
	errObjectSize = fmt.Errorf("an object exceeds the limit of %d bytes", maxObjectBytes)
	errSilent     = fmt.Errorf("no response for %v", responseDelay)
	errStalled    = fmt.Errorf("the watch has stalled: the server did not end it within %v", watchTime+watchGrace)
	errNoList     = errors.New("the response is not a list of Kubernetes objects")
)

// apiServer is a client of the Kubernetes API server, which lists and watches objects.
type apiServer struct {
	bridge.Definition
	client *http.Client
	// delayed is called when a request has waited for responseDelay.
	delayed func(resource, error)
}

func newAPIServer(d bridge.Definition, delayed func(resource, error)) *apiServer {
	secure := new(tls.Config)
	if d.CACert != "" {
		secure.RootCAs = x509.NewCertPool()
		secure.RootCAs.AppendCertsFromPEM([]byte(d.CACert))
	}
	return &apiServer{d, &http.Client{
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			DialContext: (&net.Dialer{Timeout: pingInterval}).DialContext, TLSClientConfig: secure, TLSHandshakeTimeout: pingInterval,
			ResponseHeaderTimeout: listTimeout, IdleConnTimeout: listTimeout,
			ForceAttemptHTTP2: true, HTTP2: &http.HTTP2Config{SendPingTimeout: pingInterval, PingTimeout: pingInterval},
		},
	}, delayed}
}

// response reads the body of a Kubernetes API response as a series of JSON values, each of a
// limited size.
type response struct {
	*json.Decoder
	io.Closer
	body io.LimitedReader
}

// next decodes the next JSON value into v. Its size limit is only approximate, because the decoder
// reads ahead. decodeObject enforces the exact limit.
func (r *response) next(v any) error {
	r.body.N = 2 * maxObjectBytes
	err := r.Decode(v)
	if err != nil && r.body.N == 0 {
		return errObjectSize
	}
	return err
}

// failure is the Status object with which the Kubernetes API server reports a failed request.
type failure struct {
	Code    int
	Message string
	Details struct{ RetryAfterSeconds int }
}

// busyError is a failure after which the same request may be sent again.
type busyError struct {
	error
	retryAfter time.Duration
}

// whenAvailable calls request, and retries for as long as the API server responds that it is busy.
// Before each retry, it waits for the delay that the server asked for.
func (a *apiServer) whenAvailable(ctx context.Context, r resource, request func() error) error {
	for began := time.Now(); ; {
		err := request()
		busy, ok := errors.AsType[busyError](err)
		if !ok {
			return err
		}
		if time.Since(began)+busy.retryAfter > responseDelay {
			a.delayed(r, err)
		}
		if !backoff.Sleep(ctx, busy.retryAfter) {
			return ctx.Err()
		}
	}
}

func (f failure) err() error {
	if f.Code == http.StatusGone {
		return errExpired
	}
	err := errors.New(strings.TrimSuffix(fmt.Sprintf("%d %s: %s", f.Code, http.StatusText(f.Code), f.Message), ": "))
	if seconds := f.Details.RetryAfterSeconds; f.Code == http.StatusTooManyRequests || (f.Code >= 500 && seconds > 0) {
		return busyError{err, time.Duration(min(max(seconds, 1), maxRetryAfter)) * time.Second}
	}
	return err
}

func (a *apiServer) get(ctx context.Context, r resource, query url.Values) (*response, error) {
	path := r.group
	if a.Path != "" {
		path += "/namespaces/" + a.Path
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(a.Host, "/")+path+"/"+r.name+"?"+query.Encode(), nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Authorization", "Bearer "+string(a.ServiceAccountJWT))
	reported := make(chan struct{})
	delay := time.AfterFunc(responseDelay, func() {
		defer close(reported)
		a.delayed(r, errSilent)
	})
	got, err := a.client.Do(request)
	if !delay.Stop() {
		// Wait until the timer's callback has finished. That callback reports the request as
		// delayed, which stops the bridge from changing the catalog. If it ran after the watch had
		// started, it would stop a working bridge.
		<-reported
	}
	if err != nil {
		return nil, err
	}
	out := &response{Closer: got.Body, body: io.LimitedReader{R: got.Body, N: maxObjectBytes}}
	out.Decoder = json.NewDecoder(&out.body)
	if got.StatusCode == http.StatusOK {
		return out, nil
	}
	defer out.Close()
	var f failure
	_ = out.next(&f) // a proxy's response may not be a Status object
	f.Code = got.StatusCode
	if seconds, err := strconv.Atoi(got.Header.Get("Retry-After")); err == nil {
		f.Details.RetryAfterSeconds = seconds
	}
	return nil, f.err()
}

// list passes all objects to add, and returns the version from which to watch.
func (a *apiServer) list(ctx context.Context, r resource, add func(*object) error) (version string, err error) {
	query := url.Values{"limit": {strconv.Itoa(pageSize)}}
	for range maxObjects {
		var meta listMeta
		err := a.whenAvailable(ctx, r, func() (err error) {
			meta, err = a.page(ctx, r, query, add)
			return err
		})
		if err != nil || meta.Continue == "" {
			return meta.ResourceVersion, err
		}
		query.Set("continue", meta.Continue)
	}
	return "", errNoList
}

type listMeta struct{ ResourceVersion, Continue string }

func (a *apiServer) page(ctx context.Context, r resource, query url.Values, add func(*object) error) (meta listMeta, err error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	in, err := a.get(ctx, r, query)
	if err != nil {
		return meta, err
	}
	defer in.Close()
	if start, _ := in.Token(); start != json.Delim('{') {
		return meta, errNoList
	}
	for err == nil && in.More() {
		var field json.Token
		switch field, err = in.Token(); {
		case err != nil:
		case field == "metadata":
			err = in.next(&meta)
		case field == "items":
			err = in.items(add)
		default:
			err = in.next(new(json.RawMessage))
		}
	}
	if err == nil {
		_, err = in.Token() // fails if the response is truncated
	}
	if err == nil && meta.ResourceVersion == "" {
		err = errNoList
	}
	return meta, err
}

func (r *response) items(add func(*object) error) error {
	if start, err := r.Token(); err != nil || start == nil {
		return err
	} else if start != json.Delim('[') {
		return errNoList
	}
	for r.More() {
		var raw json.RawMessage
		if err := r.next(&raw); err != nil {
			return err
		}
		o, err := decodeObject(raw)
		if err == nil {
			err = add(o)
		}
		if err != nil {
			return err
		}
	}
	_, err := r.Token()
	return err
}

// watch calls change for each event after *version, and advances *version as it goes. It calls
// started once the watch is open, and returns nil when the server ends the request.
func (a *apiServer) watch(ctx context.Context, r resource, version *string, started func(), change func(o *object, deleted bool) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	in, err := a.get(ctx, r, url.Values{
		"watch": {"true"}, "allowWatchBookmarks": {"true"}, "resourceVersion": {*version}, "timeoutSeconds": {strconv.Itoa(int(watchTime.Seconds()))},
	})
	if err != nil {
		return err
	}
	defer in.Close()
	defer time.AfterFunc(watchTime+watchGrace, func() { cancel(errStalled) }).Stop()
	for started(); ; {
		var event struct {
			Type   string
			Object json.RawMessage
		}
		if err := in.next(&event); err == io.EOF {
			return nil
		} else if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		if event.Type == "ERROR" {
			var f failure
			_ = json.Unmarshal(event.Object, &f) // the watch ends even if the error is unreadable
			return f.err()
		}
		o, err := decodeObject(event.Object)
		if err == nil && event.Type != "BOOKMARK" {
			err = change(o, event.Type == "DELETED")
		}
		if err != nil {
			return err
		}
		*version = o.Metadata.ResourceVersion
	}
}

// describe returns an error for the bridge's status. It omits the JWT, and the details that differ between
// attempts.
func (a *apiServer) describe(r resource, err error) error {
	if failed, ok := errors.AsType[*url.Error](err); ok {
		err = failed.Err
	}
	if failed, ok := errors.AsType[*net.OpError](err); ok {
		err = failed.Err
	}
	if failed, ok := errors.AsType[*net.DNSError](err); ok {
		err = fmt.Errorf("cannot resolve %s", failed.Name)
	}
	if failed, ok := errors.AsType[x509.CertificateInvalidError](err); ok {
		// Omit the detail, because it may contain the current time. The bridge's status would then
		// change, and be written again, on every attempt.
		failed.Detail = ""
		err = failed
	}
	text := strings.ReplaceAll(err.Error(), string(a.ServiceAccountJWT), "<hidden>")
	return fmt.Errorf("cannot read the %s of %s: %.*s", r.name, a.Host, maxShownPath, strings.ToValidUTF8(text, "?"))
}
