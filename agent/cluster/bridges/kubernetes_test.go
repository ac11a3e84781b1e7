package bridges

import (
	"cmp"
	"context"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/bridge"
)

const testJWT = "unlisted.jwt"

// fakeAPI serves lists, and the events that a test sends.
type fakeAPI struct {
	mu     sync.Mutex
	lists  map[string]string // a request for an empty list is denied
	events map[string]chan string
}

func (f *fakeAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	list, events := f.lists[path.Base(r.URL.Path)], f.events[path.Base(r.URL.Path)]
	f.mu.Unlock()
	switch {
	case list == "":
		http.Error(w, `{"message": "no access for `+r.Header.Get("Authorization")+`"}`, http.StatusForbidden)
	case !r.URL.Query().Has("watch"):
		fmt.Fprintf(w, `{"kind": "List", "metadata": {"resourceVersion": "1"}, "items": %s}`, list)
	default:
		for http.NewResponseController(w).Flush() == nil {
			select {
			case event := <-events:
				if io.WriteString(w, event); strings.Contains(event, "ERROR") {
					return
				}
			case <-r.Context().Done():
				return
			}
		}
	}
}

// relist replaces the list of Services and expires their watch.
func (f *fakeAPI) relist(list string) {
	f.mu.Lock()
	f.lists["services"] = list
	f.mu.Unlock()
	f.events["services"] <- `{"type": "ERROR", "object": {"code": 410}}`
}

func (f *fakeAPI) send(resource, kind, object string) {
	f.events[resource] <- fmt.Sprintf(`{"type": %q, "object": %s}`, kind, object)
}

func kubeService(namespace, name, annotations string) string {
	return fmt.Sprintf(`{"metadata": {"namespace": %q, "name": %q, "annotations": {%s}}, "spec": {"ports": [{"name": "http", "port": 80}]}}`,
		namespace, name, strings.ReplaceAll(annotations, "~", annotationPrefix))
}

func kubeSlice(namespace, service string, port int) string {
	return fmt.Sprintf(`{"metadata": {"namespace": %q, "name": "%s-1", "labels": {"kubernetes.io/service-name": %[2]q}},
		"ports": [{"name": "http", "port": %d}], "endpoints": [{"addresses": ["10.0.0.1"], "zone": "a"}]}`, namespace, service, port)
}

func newFakeAPI(services, endpointSlices []string) *fakeAPI {
	return &fakeAPI{
		lists:  map[string]string{"services": "[" + strings.Join(services, ",") + "]", "endpointslices": "[" + strings.Join(endpointSlices, ",") + "]"},
		events: map[string]chan string{"services": make(chan string), "endpointslices": make(chan string)},
	}
}

// newKubernetesServer starts an API server, and returns a server whose bridge reads from it.
func newKubernetesServer(t *testing.T, api *httptest.Server) *server {
	api.StartTLS()
	t.Cleanup(api.Close)
	s := newServer(t, bridge.GRPC)
	s.must(&state.RecordProtocol{Version: state.ProtocolVersion}, &bridge.Set{Definition: bridge.Definition{
		Name: "b", Format: bridge.Kubernetes, Host: api.URL, ServiceAccountJWT: testJWT,
		CACert: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: api.Certificate().Raw})),
	}})
	return s
}

func (s *server) eventually(try func() error) {
	s.t.Helper()
	timeout := time.After(30 * time.Second)
	for tick := time.Tick(5 * time.Millisecond); try() != nil; {
		select {
		case <-tick:
		case <-timeout:
			s.t.Fatal(try())
		}
	}
}

// await waits until the bridge has the given instances, and its status contains the given strings.
func (s *server) await(instances string, status ...string) {
	s.t.Helper()
	s.eventually(func() error { return s.compare(instances, status...) })
}

// awaitHealth waits for instances in the form ADDRESS:PORT=STATUS.
func (s *server) awaitHealth(want ...string) {
	s.t.Helper()
	s.eventually(func() error {
		var got []string
		view := s.View()
		all, _ := view.Catalog.Instances(&catalog.Instances{}, nil)
		for _, in := range all {
			check := view.Health.Check(in.Service.Node, "bridge:"+in.Service.ID)
			got = append(got, fmt.Sprintf("%s:%d=%s", in.Service.Address, in.Service.Port, check.Status))
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
}

func TestKubernetesRemovesNothingByMistake(t *testing.T) {
	t.Parallel()
	web := kubeService("shop", "web", `"~sync": "true", "~name": "front"`)
	api := newFakeAPI([]string{web}, []string{kubeSlice("shop", "web", 1), kubeSlice("other", "front", 9)})
	s := newKubernetesServer(t, httptest.NewUnstartedServer(api))
	s.lead()
	s.await("front:1")
	for annotations, reason := range map[string]string{
		`"~sync": "ture"`: `"ture"`, `"~synk": "true"`: "service-synk", `"~sync": "true", "~weight": "x"`: `weight "x"`,
		`"~sync": "true", "~port": "https"`: `"https"`,
	} {
		api.send("services", "MODIFIED", kubeService("shop", "web", annotations))
		s.await("front:1", reason)
	}
	api.send("services", "MODIFIED", strings.Replace(web, `"http", "port": 80`, `"a", "port": 80}, {"name": "b", "port": 81`, 1))
	s.await("front:1", `no endpoint has the port "a"`)
	api.send("services", "MODIFIED", strings.Replace(web, "service-sync", "service_sync", 1))
	s.await("front:1", "service_sync")
	api.send("endpointslices", "MODIFIED", kubeSlice("shop", "web", 2))
	s.await("front:2", "previous settings")
	api.send("services", "MODIFIED", web)
	api.send("services", "ADDED", kubeService("other", "front", `"~sync": "true"`))
	s.await("front:2", `the namespace "shop" already publishes`)
	api.relist("null")
	s.await("front:2", "would deregister all of the bridge's instances")
	api.send("services", "ADDED", web)
	s.await("front:2", "Frozen: ")
	api.send("services", "DELETED", web)
	s.await("", "Frozen: ")
	api.send("services", "ADDED", web)
	s.await("front:2")
	api.relist("")
	s.await("front:2", "403 Forbidden: no access for Bearer <hidden>")
}

func TestKubernetesKeepsAServiceWhoseNewNameIsTaken(t *testing.T) {
	const sync = `"~sync": "true"`
	cart := kubeService("other", "cart", sync)
	api := newFakeAPI([]string{kubeService("shop", "web", sync), cart}, []string{kubeSlice("shop", "web", 1), kubeSlice("other", "cart", 9)})
	s := newKubernetesServer(t, httptest.NewUnstartedServer(api))
	s.lead()
	s.await("cart:9 web:1")
	api.send("services", "MODIFIED", kubeService("shop", "web", sync+`, "~name": "cart"`))
	s.await("cart:9 web:1", `the namespace "other" already publishes the service "cart"; its previous settings still apply`, "SkippedCount:1")
	api.send("endpointslices", "MODIFIED", kubeSlice("shop", "web", 2))
	s.await("cart:9 web:2")
	// The old name is not free either.
	api.send("endpointslices", "ADDED", kubeSlice("third", "pay", 7))
	api.send("services", "ADDED", kubeService("third", "pay", sync))
	s.await("cart:9 pay:7 web:2")
	api.send("services", "MODIFIED", kubeService("third", "pay", sync+`, "~name": "web"`))
	s.await("cart:9 pay:7 web:2", "SkippedCount:2")
	api.send("services", "DELETED", cart)
	s.await("cart:2 web:7", "SkippedCount:0")
}

func TestKubernetesLoadBalancer(t *testing.T) {
	t.Parallel()
	const (
		annotations = `"~sync": "true", "~port": "https"`
		ports       = `{"name": "http", "port": 80}, {"name": "https", "port": 443}`
		ingress     = `{"ip": "192.0.2.1", "hostname": "unused.example.com"}, {"hostname": "lb.example.com"}`
	)
	balancer := func(annotations, ports, ingress string) string {
		metadata, _, _ := strings.Cut(kubeService("shop", "web", annotations), `"spec"`)
		return fmt.Sprintf(`%s"spec": {"type": "LoadBalancer", "ports": [%s]}, "status": {"loadBalancer": {"ingress": [%s]}}}`, metadata, ports, ingress)
	}
	slice := kubeSlice("shop", "web", 8080)
	api := newFakeAPI([]string{balancer(annotations, ports, ingress)}, []string{slice})
	s := newKubernetesServer(t, httptest.NewUnstartedServer(api))
	s.lead()
	awaitBoth := func(status string) {
		t.Helper()
		s.awaitHealth("192.0.2.1:443="+status, "lb.example.com:443="+status)
	}
	awaitBoth("passing")
	for _, condition := range []string{`"ready": false`, `"terminating": true`} {
		api.send("endpointslices", "MODIFIED", strings.Replace(slice, `"zone": "a"`, `"conditions": {`+condition+`}`, 1))
		awaitBoth("critical")
		api.send("endpointslices", "MODIFIED", slice)
		awaitBoth("passing")
	}
	api.send("services", "MODIFIED", balancer(`"~sync": "ture"`, ports, ingress))
	s.await("web:443 web:443", `"ture"`)
	api.send("services", "MODIFIED", balancer(annotations, strings.Replace(ports, "https", "renamed", 1), ingress))
	s.await("web:443 web:443", `no port with that name`)
	api.send("endpointslices", "DELETED", slice)
	awaitBoth("critical")
	api.send("endpointslices", "ADDED", slice)
	api.send("services", "MODIFIED", balancer(`"~sync": "true"`, ports, `{"ip": "192.0.2.2"}`))
	s.awaitHealth("192.0.2.2:80=passing")
	api.send("services", "MODIFIED", balancer(annotations, ports, ""))
	s.await("", "SkippedCount:0", "Frozen: ")
	api.send("services", "MODIFIED", kubeService("shop", "web", `"~sync": "true"`))
	s.awaitHealth("10.0.0.1:8080=passing")
}

func TestKubernetesKeepsPodsOfARenamedPort(t *testing.T) {
	addPort := strings.NewReplacer(`"ports": [`, `"ports": [{"name": "metrics", "port": 9}, `).Replace
	rename := strings.NewReplacer(`"name": "http"`, `"name": "renamed"`).Replace
	web, slice := addPort(kubeService("shop", "web", `"~sync": "true", "~port": "http"`)), addPort(kubeSlice("shop", "web", 8080))
	api := newFakeAPI([]string{web}, []string{slice})
	s := newKubernetesServer(t, httptest.NewUnstartedServer(api))
	s.lead()
	s.await("web:8080")
	api.send("services", "MODIFIED", rename(web))
	s.await("web:8080", "no port with that name")
	api.send("endpointslices", "MODIFIED", strings.Replace(rename(slice), "10.0.0.1", "10.0.0.2", 1))
	s.awaitHealth("10.0.0.2:8080=passing")
}

func TestKubernetesNameBelongsToItsService(t *testing.T) {
	t.Parallel()
	const sync = `"~sync": "true"`
	shop, pod := kubeService("shop", "web", sync+`, "~weight": "7"`), kubeSlice("shop", "web", 1)
	api := newFakeAPI([]string{shop}, []string{pod})
	s := newKubernetesServer(t, httptest.NewUnstartedServer(api))
	stop := s.lead()
	s.await("web:1")
	api.send("endpointslices", "DELETED", pod)
	s.await("")

	// A new leader takes over while the published Service has no pod and a mistyped annotation.
	// Another namespace, which sorts first, wants the same name, and must not get it.
	stop()
	api.mu.Lock()
	restarted := newFakeAPI([]string{kubeService("a", "web", sync), kubeService("shop", "web", `"~sync": "ture"`)}, []string{kubeSlice("a", "web", 9)})
	api.lists, api.events = restarted.lists, restarted.events
	api.mu.Unlock()
	s.lead()
	s.await("", `the namespace "shop" already publishes`, "previous settings", "SkippedCount:2")
	api.send("endpointslices", "ADDED", pod)
	s.await("web:1")
	if all, _ := s.View().Catalog.Instances(&catalog.Instances{}, nil); all[0].Service.Weights.Passing != 7 {
		t.Errorf("the settings were lost: %+v", all[0].Service)
	}

	api.send("services", "MODIFIED", strings.Replace(shop, `"spec": {`, `"spec": {"type": "NodePort", `, 1))
	s.await("", "NodePort", "SkippedCount:2")
	api.send("services", "DELETED", shop)
	s.await("web:9", "SkippedCount:0")
	s.must(&bridge.Delete{Name: "b"})
	for claim := range s.View().Bridges.Claims("b") {
		t.Errorf("%+v outlives its bridge", claim)
	}
}

// An empty EndpointSlice of a published Service means that its last pod is gone. A new leader must
// accept that even in its first list.
func TestKubernetesLastPodGoesDuringAnElection(t *testing.T) {
	t.Parallel()
	pod := kubeSlice("shop", "web", 1)
	api := newFakeAPI([]string{kubeService("shop", "web", `"~sync": "true"`)}, []string{pod})
	s := newKubernetesServer(t, httptest.NewUnstartedServer(api))
	stop := s.lead()
	s.await("web:1")
	stop()
	api.mu.Lock()
	api.lists["endpointslices"] = "[" + strings.Replace(pod, `"endpoints"`, `"removed"`, 1) + "]"
	api.mu.Unlock()
	s.lead()
	s.await("", "Frozen: ")
}

func TestGrantNames(t *testing.T) {
	// Each word in a key describes a Service as NAMESPACE:PREVIOUS>WANTED, with its previous and
	// its wanted catalog name. A "?" is an invalid annotation.
	for applicants, want := range map[string]string{
		"a:x>y b:y>x":       "y x",
		"a:>x b:>x":         "x -",
		"a:>x a:>x":         "x x",
		"a:>x b:x>x":        "- x",
		"a:>x b:x>?":        "- x",
		"a:w>x b:x>y c:y>y": "w x y",
		"a:w>x b:x>y c:y>z": "x y z",
		"a:>x b:x>y b:>x":   "- y x",
		"a:x>? b:x>x":       "- x",
		"a:x>z b:y>z c:>y":  "z y -",
		"a:x>y a:x>x b:y>x": "x x y",
	} {
		var all []*applicant
		named := func(name string) *publication {
			if name == "" || name == "?" {
				return nil
			}
			return &publication{claim: bridge.Claim{Name: name}}
		}
		for text := range strings.FieldsSeq(applicants) {
			previous, wanted, _ := strings.Cut(text[2:], ">")
			a := &applicant{service: new(object), previous: named(previous), wanted: named(wanted)}
			if a.service.Metadata.Namespace = text[:1]; a.wanted == nil {
				a.problem = errNoList
			}
			all = append(all, a)
		}
		grantNames(all)
		var got []string
		for _, a := range all {
			got = append(got, cmp.Or(a.granted, named("-")).claim.Name)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %q, want %q", applicants, got, want)
		}
	}
}

func TestKubernetesPublication(t *testing.T) {
	const spec = `"spec": {"ports": [{"name": "http", "port": 80, "targetPort": 8080}, {"name": "admin", "port": 8080, "targetPort": 9090}]}}`
	owned := map[string]*object{}
	for family, endpoints := range map[string]string{
		"ipv4": `{"addresses": ["10.0.0.1"], "targetRef": {"uid": "1"}}`,
		"ipv6": `{"addresses": ["2001:db8::1"], "targetRef": {"uid": "1"}, "conditions": {"ready": false}}`,
	} {
		owned[family], _ = decodeObject([]byte(`{"ports": [{"name": "http", "port": 8080}, {"name": "admin", "port": 9090}], "endpoints": [` + endpoints + `]}`))
	}
	for annotations, want := range map[string]string{
		`"~port": "80"`:              "web 8080 [k8s]",
		`"~port": "8080"`:            "web 8080 [k8s]",
		`"~port": "admin"`:           "web 9090 [k8s]",
		`"~port": "7000"`:            "web 7000 [k8s]",
		`"~name": "Billing_API"`:     "billing_api 8080 [k8s]",
		`"~name": "a b"`:             "only letters",
		`"~tags": "a\\,b, c\\d,e\\"`: `web 8080 [k8s a,b c\d e\]`,
	} {
		metadata, _, _ := strings.Cut(kubeService("shop", "web", `"~sync": "true", `+annotations), `"spec"`)
		service, _ := decodeObject([]byte(metadata + spec))
		p, err := parsePublication(&bridge.Definition{Name: "b"}, service)
		got := fmt.Sprint(err)
		if err == nil {
			all := p.instances(service, owned)
			s := all[0].service
			if got = fmt.Sprint(s.Name, " ", s.Port, " ", s.Tags); len(all) != 1 || s.Address != "10.0.0.1" ||
				s.TaggedAddresses["lan_ipv6"].Address != "2001:db8::1" || all[0].check.Status != "critical" {
				t.Errorf("the pod has %d instances, such as %+v", len(all), all[0])
			}
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", annotations, got, want)
		}
	}
}

// roundTripper serves requests without a network, so that a test can use virtual time.
type roundTripper func(*http.Request) *http.Response

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r), nil }

func TestKubernetesClientWaitsAndNoticesAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests []string
		var delays atomic.Int64
		began := time.Now()
		api := newAPIServer(bridge.Definition{Host: "https://api"}, func(resource, error) { delays.Add(1) })
		api.client.Transport = roundTripper(func(r *http.Request) *http.Response {
			w, page := httptest.NewRecorder(), r.URL.Query().Get("continue")
			switch requests = append(requests, fmt.Sprint(time.Since(began), " ", page)); {
			case r.URL.Query().Has("watch"):
				body, stalled := io.Pipe()
				context.AfterFunc(r.Context(), func() { stalled.CloseWithError(io.ErrUnexpectedEOF) })
				return &http.Response{StatusCode: http.StatusOK, Body: body}
			case page == "":
				fmt.Fprint(w, `{"metadata": {"resourceVersion": "1", "continue": "2"}}`)
			case len(requests) < 4:
				w.Header().Set("Retry-After", "7")
				w.WriteHeader(http.StatusTooManyRequests)
			default:
				fmt.Fprint(w, `{"metadata": {"resourceVersion": "1"}}`)
			}
			return w.Result()
		})
		version, err := api.list(t.Context(), services, nil)
		if want := []string{"0s ", "0s 2", "7s 2", "14s 2"}; err != nil || !slices.Equal(requests, want) || delays.Load() != 1 {
			t.Errorf("got the requests %q, %d reports and %v; want %q", requests, delays.Load(), err, want)
		}
		began = time.Now()
		if err := api.watch(t.Context(), services, &version, func() {}, nil); err != errStalled || time.Since(began) > time.Minute {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
	})
}
