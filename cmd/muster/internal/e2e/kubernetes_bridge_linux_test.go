package e2e

import (
	"bufio"
	"bytes"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// Two Kubernetes clusters publish a Service of the same name. The subtests build on each other.
func TestKubernetesBridge(t *testing.T) {
	requireKubernetesFlag(t)
	t.Parallel()
	// Without the watch cache, a watch expires as soon as the storage is compacted.
	east, west := launchKube(t, "--watch-cache=false", "--etcd-compaction-interval=1s"), launchKube(t)
	f := threeServers(t)
	for i, k := range []*kubeCluster{east, west} {
		k.await(t)
		k.installBridge(t)
		k.createWeb(t, fmt.Sprintf("10.%d.0.", i+1))
	}
	proxy := startKubeProxy(t, east)
	proxyCA := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: proxy.Certificate().Raw})
	eastJWT, _ := east.credentials(t)
	westJWT, westCA := west.credentials(t)
	at := f.Followers(f.Leader(t))[0]
	setBridge := func(name, host, ca, jwt string) {
		got := muster(t, at, "bridge", "set", "-format=kubernetes", "-kubernetes-host="+host, "-kubernetes-ca-cert="+ca,
			"-kubernetes-service-account-jwt="+jwt, name)
		if got.Code != 0 {
			t.Fatalf("cannot set bridge %s: %+v", name, got)
		}
	}
	setBridge("east", proxy.URL, string(proxyCA), eastJWT)
	setBridge("west", west.url, westCA, westJWT)
	expectExact := func(t *testing.T) []*api.ServiceEntry {
		t.Helper()
		return expectKubeInstances(t, at, slices.Concat(east.addresses(), west.addresses()))
	}
	westIndexes := func(entries []*api.ServiceEntry) map[string][2]uint64 {
		indexes := map[string][2]uint64{}
		for _, e := range entries {
			if e.Node.Node == "bridge-west" {
				indexes[e.Service.ID] = [2]uint64{e.Service.ModifyIndex, e.Checks[0].ModifyIndex}
			}
		}
		return indexes
	}
	step := func(name string, run func(t *testing.T)) {
		if !t.Run(name, run) {
			t.FailNow()
		}
	}

	step("two clusters", func(t *testing.T) {
		for _, e := range expectExact(t) {
			if s := e.Service; s.Port != 8080 || !slices.Equal(s.Tags, []string{"k8s", "east-west"}) || s.Weights.Passing != 5 ||
				s.Locality == nil || s.Locality.Zone != "zone-a" {
				t.Errorf("got the instance %+v", s)
			}
		}
	})

	step("rolling update", func(t *testing.T) {
		before, leader := westIndexes(expectExact(t)), f.Leader(t)
		survivors := f.Followers(leader)
		at = survivors[0]
		// Require instances of both clusters in every DNS answer. Otherwise the instances of west
		// would hide a moment in which those of east are missing.
		defer observeKubeDNS(t, survivors, east.subnet, west.subnet)()
		east.replaceOldest(t)
		leader.Kill(t)
		east.replaceOldest(t)
		east.replaceOldest(t)
		expectExact(t)

		// Interrupt the bridge's watch while all pods are replaced and the history is compacted.
		// The bridge must then list the pods again.
		release, expired := proxy.interrupt(), proxy.expired.Load()
		for range 3 {
			east.replaceOldest(t)
		}
		east.awaitCompaction(t)
		release()
		after := westIndexes(expectExact(t))
		if proxy.expired.Load() == expired {
			t.Error("the API server did not end the watch of EndpointSlices with 410 Gone")
		}
		if !maps.Equal(before, after) {
			t.Errorf("west's instances were rewritten: their indexes were %v, and are %v", before, after)
		}
		east.replaceOldest(t)
		expectExact(t)
		for _, v := range f.Servers {
			if strings.Contains(v.Output(), "a bridge is frozen") {
				t.Errorf("a bridge was frozen on %s", v.Name)
			}
		}
	})

	step("readiness latency", func(t *testing.T) {
		var took []time.Duration
		for i := range 20 {
			pod, ready, began := west.pods[0], i%2 == 1, time.Now()
			west.setReady(t, pod, ready)
			for { // without the pauses of eventually, which would dominate the result
				got, err := kubeLookup(t.Context(), at.DNSAddress(), kubeWebName)
				if err == nil && slices.Contains(got, west.address(pod)) == ready {
					break
				} else if time.Since(began) > settleLimit {
					t.Fatalf("DNS did not follow the pod's readiness: %v, %v", got, err)
				}
			}
			took = append(took, time.Since(began))
		}
		slices.Sort(took)
		t.Logf("from the request that changes a pod's readiness to DNS: median %v, maximum %v", took[len(took)/2], slices.Max(took))
	})

	step("why", func(t *testing.T) {
		west.setReady(t, west.pods[0], false)
		expectKubeWhy(t, at, fmt.Sprintf("pod web-%d of Service default/web is not ready", west.pods[0]))
		west.must(t, "DELETE", fmt.Sprint(kubePods, "/web-", west.pods[0]), "", nil)
		expectKubeWhy(t, at, fmt.Sprintf("pod web-%d of Service default/web is terminating", west.pods[0]))
		west.removeOldest(t)
		expectExact(t)
	})

	step("mistyped annotation", func(t *testing.T) {
		annotate := func(sync string) {
			west.must(t, "PATCH", "/api/v1/namespaces/default/services/web",
				fmt.Sprintf(`{"metadata": {"annotations": {"consul.hashicorp.com/service-sync": %q}}}`, sync), nil)
		}
		defer observeKubeDNS(t, []*proctest.Agent{at}, east.subnet, west.subnet)()
		annotate("ture")
		eventually(t, settleLimit, "the bridge reports the annotation", func(context.Context) error {
			if got := muster(t, at, "bridge", "read", "west"); !strings.Contains(got.Out, `"ture"`) {
				return errors.New(got.Out + got.Err)
			}
			return nil
		})
		west.replaceOldest(t)
		expectExact(t)
		annotate("true")
	})

	step("denied access", func(t *testing.T) {
		east.must(t, "DELETE", "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/muster-bridge:muster-bridge", "", nil)
		east.awaitAccess(t, eastJWT, http.StatusForbidden)
		proxy.interrupt()() // an open watch is not authorized again
		expectKubeWhy(t, at, "bridge east is frozen", "403 Forbidden")
		west.replaceOldest(t)
		expectExact(t)
		east.replaceOldest(t)
		east.installBridge(t)
		expectExact(t)
	})

	step("deleted Service", func(t *testing.T) {
		east.must(t, "DELETE", "/api/v1/namespaces/default/services/web", "", nil)
		expectKubeInstances(t, at, west.addresses())
	})

	checkLogs(t, f)
	shown := muster(t, at, "bridge", "list").Out
	for _, v := range f.Servers {
		shown += v.Output()
	}
	if strings.Contains(shown, eastJWT) || strings.Contains(shown, westJWT) {
		t.Error("a log or the list of bridges shows a JWT")
	}
}

// kubeLookup returns the sorted addresses of a name. It uses TCP, so that the answer is complete.
func kubeLookup(ctx context.Context, server, name string) (addresses []string, err error) {
	client := &dns.Client{Net: "tcp", Timeout: settleLimit}
	reply, _, err := client.ExchangeContext(ctx, new(dns.Msg).SetQuestion(name, dns.TypeA), server)
	if err != nil {
		return nil, err
	}
	for _, record := range reply.Answer {
		if a, ok := record.(*dns.A); ok {
			addresses = append(addresses, a.A.String())
		}
	}
	slices.Sort(addresses)
	return addresses, nil
}

// expectKubeInstances waits until DNS and the catalog have exactly these addresses for web.
func expectKubeInstances(t *testing.T, v *proctest.Agent, want []string) (entries []*api.ServiceEntry) {
	t.Helper()
	slices.Sort(want)
	eventually(t, settleLimit, fmt.Sprint("web has the addresses ", want), func(ctx context.Context) error {
		got, err := kubeLookup(ctx, v.DNSAddress(), kubeWebName)
		if err == nil {
			entries, _, err = v.Client.Health().Service("web", "", false, (&api.QueryOptions{}).WithContext(ctx))
		}
		if err == nil && (!slices.Equal(got, want) || len(entries) != len(want)) {
			err = fmt.Errorf("DNS has %v, and the catalog has %d instances", got, len(entries))
		}
		return err
	})
	return entries
}

func expectKubeWhy(t *testing.T, v *proctest.Agent, phrases ...string) {
	t.Helper()
	eventually(t, settleLimit, fmt.Sprintf("why prints %q", phrases), func(context.Context) error {
		got := muster(t, v, "why", "web")
		text := strings.Join(strings.Fields(got.Out), " ")
		if slices.ContainsFunc(phrases, func(phrase string) bool { return !strings.Contains(text, phrase) }) {
			return errors.New(got.Out + got.Err)
		}
		return nil
	})
}

// observeKubeDNS requires an address of each subnet in every answer, until stop is called.
func observeKubeDNS(t *testing.T, servers []*proctest.Agent, subnets ...string) (stop func()) {
	var observers sync.WaitGroup
	var stopped atomic.Bool
	var answers atomic.Int64
	for _, v := range servers {
		observers.Go(func() {
			ticker := time.NewTicker(2 * time.Millisecond)
			defer ticker.Stop()
			for ; !stopped.Load(); <-ticker.C {
				got, err := kubeLookup(t.Context(), v.DNSAddress(), kubeWebName)
				for _, subnet := range subnets {
					if !slices.ContainsFunc(got, func(address string) bool { return strings.HasPrefix(address, subnet) }) {
						t.Errorf("%s returned no address in %s0/24: %v, %v", v.Name, subnet, got, err)
						return
					}
				}
				answers.Add(1)
			}
		})
	}
	return func() {
		stopped.Store(true)
		observers.Wait()
		t.Logf("%d DNS answers had addresses of every cluster", answers.Load())
	}
}

// kubeProxy forwards a bridge's requests to an API server, and can interrupt its watches.
type kubeProxy struct {
	*httptest.Server
	expired atomic.Int64 // counts the watches of EndpointSlices that the API server ended with 410 Gone

	mu       sync.Mutex
	watches  context.Context
	end      context.CancelFunc
	released chan struct{}
}

func startKubeProxy(t *testing.T, k *kubeCluster) *kubeProxy {
	p := &kubeProxy{end: func() {}}
	p.interrupt()()
	p.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		p.mu.Lock()
		watches, released := p.watches, p.released
		p.mu.Unlock()
		select {
		case <-released:
		case <-ctx.Done():
		}
		response, err := k.send(ctx, strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "), r.Method, r.RequestURI, "")
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
		defer response.Body.Close()
		if r.URL.Query().Has("watch") && response.StatusCode == http.StatusOK {
			defer context.AfterFunc(watches, cancel)()
		}
		w.WriteHeader(response.StatusCode)
		for lines := bufio.NewReader(response.Body); ; {
			w.(http.Flusher).Flush()
			line, err := lines.ReadBytes('\n')
			if err != nil {
				return
			}
			if r.URL.Path == kubeSlices && bytes.Contains(line, []byte(`"code":410`)) {
				p.expired.Add(1)
			}
			_, _ = w.Write(line) // a failure cancels ctx
		}
	}))
	p.EnableHTTP2 = true
	p.StartTLS()
	t.Cleanup(func() {
		p.Listener.Close()
		p.CloseClientConnections()
		p.Close()
	})
	return p
}

// interrupt ends the open watches as their timeout would, and delays new requests until release is called.
func (p *kubeProxy) interrupt() (release func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.end()
	released := make(chan struct{})
	p.watches, p.end = context.WithCancel(context.Background())
	p.released = released
	return func() { close(released) }
}

// Two namespaces have a Service of the same name, and replace their only pods while the leader is killed.
func TestKubernetesNamespacesShareAName(t *testing.T) {
	requireKubernetesFlag(t)
	t.Parallel()
	k, f := launchKube(t), threeServers(t)
	k.await(t)
	k.installBridge(t)
	jwt, ca := k.credentials(t)
	leader := f.Leader(t)
	at := f.Followers(leader)[0]
	if got := muster(t, at, "bridge", "set", "-format=kubernetes", "-kubernetes-host="+k.url, "-kubernetes-ca-cert="+ca,
		"-kubernetes-service-account-jwt="+jwt, "east"); got.Code != 0 {
		t.Fatalf("%+v", got)
	}
	k.must(t, "POST", "/api/v1/nodes", `{"metadata": {"name": "node"}}`, nil)
	startPod := func(namespace, address string) {
		pods := "/api/v1/namespaces/" + namespace + "/pods"
		eventually(t, settleLimit, "the pod is created", func(ctx context.Context) error { // it needs the default service account
			return k.request(ctx, "POST", pods, `{"metadata": {"name": "web", "labels": {"app": "web"}},
				"spec": {"nodeName": "node", "containers": [{"name": "web", "image": "web"}]}}`, nil)
		})
		k.must(t, "PATCH", pods+"/web/status", fmt.Sprintf(
			`{"status": {"phase": "Running", "podIP": %q, "podIPs": [{"ip": %[1]q}], "conditions": [{"type": "Ready", "status": "True"}]}}`, address), nil)
	}
	for i, namespace := range []string{"shop", "dev"} {
		k.must(t, "POST", "/api/v1/namespaces", `{"metadata": {"name": "`+namespace+`"}}`, nil)
		k.must(t, "POST", "/api/v1/namespaces/"+namespace+"/services", `{"metadata": {"name": "web", "annotations": {"consul.hashicorp.com/service-sync": "true"}},
			"spec": {"selector": {"app": "web"}, "ports": [{"port": 80}]}}`, nil)
		startPod(namespace, fmt.Sprintf("10.%d.0.1", 1+i))
		expectKubeInstances(t, at, []string{"10.1.0.1"})
	}
	var stopped atomic.Bool
	var observer sync.WaitGroup
	observer.Go(func() {
		for tick := time.Tick(2 * time.Millisecond); !stopped.Load(); <-tick {
			if got, _ := kubeLookup(t.Context(), at.DNSAddress(), kubeWebName); slices.ContainsFunc(got, func(a string) bool { return strings.HasPrefix(a, "10.2.") }) {
				t.Errorf("DNS returned %v, from the wrong namespace", got)
				return
			}
		}
	})
	defer observer.Wait()
	defer stopped.Store(true)
	for round := 2; round < 52; round++ {
		k.must(t, "DELETE", "/api/v1/namespaces/dev/pods/web?gracePeriodSeconds=0", "", nil)
		startPod("dev", fmt.Sprint("10.2.0.", round))
		k.must(t, "DELETE", "/api/v1/namespaces/shop/pods/web?gracePeriodSeconds=0", "", nil)
		expectKubeInstances(t, at, nil)
		if round == 25 {
			leader.Kill(t)
		}
		startPod("shop", fmt.Sprint("10.1.0.", round))
		expectKubeInstances(t, at, []string{fmt.Sprint("10.1.0.", round)})
	}
}
