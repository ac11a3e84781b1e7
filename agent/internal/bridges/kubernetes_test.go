package bridges

import (
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/catalog/bridge"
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

func TestKubernetesRemovesNothingByMistake(t *testing.T) {
	web := kubeService("shop", "web", `"~sync": "true", "~name": "front"`)
	api := &fakeAPI{
		lists:  map[string]string{"services": "[" + web + "]", "endpointslices": "[" + kubeSlice("shop", "web", 1) + "," + kubeSlice("other", "front", 9) + "]"},
		events: map[string]chan string{"services": make(chan string), "endpointslices": make(chan string)},
	}
	listener := httptest.NewTLSServer(api)
	t.Cleanup(listener.Close)
	s := newServer(t, bridge.GRPC)
	s.must(&bridge.Set{Definition: bridge.Definition{
		Name: "b", Format: bridge.Kubernetes, Host: listener.URL, ServiceAccountJWT: testJWT,
		CACert: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: listener.Certificate().Raw})),
	}})
	s.lead()
	await := func(instances string, status ...string) {
		t.Helper()
		timeout := time.After(20 * time.Second)
		for tick := time.Tick(5 * time.Millisecond); s.compare(instances, status...) != nil; {
			select {
			case <-tick:
			case <-timeout:
				t.Fatal(s.compare(instances, status...))
			}
		}
	}
	await("front:1")
	for annotations, reason := range map[string]string{
		`"~sync": "ture"`: `"ture"`, `"~synk": "true"`: "service-synk", `"~sync": "true", "~weight": "x"`: `weight "x"`,
		`"~sync": "true", "~port": "https"`: `"https"`,
	} {
		api.send("services", "MODIFIED", kubeService("shop", "web", annotations))
		await("front:1", reason)
	}
	api.send("services", "MODIFIED", strings.Replace(web, `"http", "port": 80`, `"a", "port": 80}, {"name": "b", "port": 81`, 1))
	await("front:1", `no endpoint has the port "a"`)
	api.send("services", "MODIFIED", strings.Replace(web, "service-sync", "service_sync", 1))
	await("front:1", "service_sync")
	api.send("endpointslices", "MODIFIED", kubeSlice("shop", "web", 2))
	await("front:2", "previous settings")
	api.send("services", "MODIFIED", web)
	api.send("services", "ADDED", kubeService("other", "front", `"~sync": "true"`))
	await("front:2", `the namespace "shop" already publishes`)
	api.relist("null")
	await("front:2", "would remove them all")
	api.send("services", "ADDED", web)
	await("front:2", "Frozen: ")
	api.send("services", "DELETED", web)
	await("", "Frozen: ")
	api.send("services", "ADDED", web)
	await("front:2")
	api.relist("")
	await("front:2", "403 Forbidden: no access for Bearer <hidden>")
}
