package bridges

import (
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/health"
)

const testJWT = "unlisted.jwt"

// fakeAPI serves lists, and the events that a test sends.
type fakeAPI struct {
	mu     sync.Mutex
	lists  map[string]string // an empty one is denied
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
	s.must(&bridge.Set{Definition: bridge.Definition{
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

// await waits for the instances and for parts of the status.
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
	s.await("front:2", "would remove them all")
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

// After a failed removal, the catalog can hold a name for its former namespace and for the new one.
func TestStaleRegistrationDoesNotReclaimItsName(t *testing.T) {
	s := newServer(t, bridge.GRPC)
	scan := &scan{Definition: s.View().Bridges.Get("b", nil).Definition}
	s.pass(new(worker))
	for _, namespace := range []string{"new", "former"} {
		p := publication{&scan.Definition, catalog.Service{Node: scan.NodeName(), Name: "web", Meta: map[string]string{sourceMeta: namespace}}}
		in := p.instance("10.0.0.1", 1, "", "", "")
		s.must(&health.Transaction{Ops: in.operations()})
		scan.add(in)
	}
	scan.view = s.View()
	if scan.assignNames(); scan.sources["web"] != "new" {
		t.Errorf("the name is assigned to %q", scan.sources["web"])
	}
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
