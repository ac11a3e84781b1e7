package e2e

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/cmd/muster/internal/clitest"
)

var kubernetesTests = flag.Bool("kubernetes", false, "run the Kubernetes tests, which need root and the programs in .ci/install")

const (
	kubeAdminToken = "admin-token"
	kubePods       = "/api/v1/namespaces/default/pods"
	kubeSlices     = "/apis/discovery.k8s.io/v1/endpointslices"
	kubeWebName    = "web.service.consul."
	// kubePodsVariable passes the StatefulSet's pods to the test process that runs them.
	kubePodsVariable = "E2E_KUBERNETES_PODS"
)

func requireKubernetesFlag(t *testing.T) {
	t.Helper()
	if !*kubernetesTests {
		t.Skip("requires -kubernetes")
	}
}

// Two Kubernetes clusters publish a Service of the same name. The subtests build on each other.
func TestKubernetesBridge(t *testing.T) {
	requireKubernetesFlag(t)
	// Without the watch cache, a watch expires as soon as the storage is compacted.
	east, west := launchKube(t, "--watch-cache=false", "--etcd-compaction-interval=1s"), launchKube(t)
	f := newFleet(t, 3, 0, "")
	f.patience = 3
	f.start(t)
	for i, k := range []*kubeCluster{east, west} {
		k.await(t)
		k.apply(t, "kubernetes-bridge.yaml")
		k.createWeb(t, fmt.Sprintf("10.%d.0.", i+1))
	}
	proxy := startKubeProxy(t, east)
	proxyCA := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: proxy.Certificate().Raw})
	eastJWT, _ := east.credentials(t)
	westJWT, westCA := west.credentials(t)
	at := f.followers(f.leader(t))[0]
	setBridge := func(name, host, ca, jwt string) {
		got := at.muster(t, "bridge", "set", "-format=kubernetes", "-kubernetes-host="+host, "-kubernetes-ca-cert="+ca,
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
		before, leader := westIndexes(expectExact(t)), f.leader(t)
		survivors := f.followers(leader)
		at = survivors[0]
		// West's instances would hide a gap in east's, so each cluster must be in every answer.
		defer observeKubeDNS(t, survivors, east.subnet, west.subnet)()
		east.replaceOldest(t)
		leader.kill(t)
		east.replaceOldest(t)
		east.replaceOldest(t)
		expectExact(t)

		// The bridge misses the replacement of all pods, and must list them again.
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
		for _, v := range f.servers {
			if strings.Contains(v.out.String()+v.err.String(), "a bridge is frozen") {
				t.Errorf("a bridge was frozen on %s", v.name)
			}
		}
	})

	step("readiness latency", func(t *testing.T) {
		var took []time.Duration
		for i := range 20 {
			pod, ready, began := west.pods[0], i%2 == 1, time.Now()
			west.setReady(t, pod, ready)
			for { // without the pauses of eventually, which would dominate the result
				got, err := kubeLookup(t.Context(), at.dnsAddress(), kubeWebName)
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

	step("denied access", func(t *testing.T) {
		east.must(t, "DELETE", "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/muster-bridge", "", nil)
		east.awaitAccess(t, eastJWT, http.StatusForbidden)
		proxy.interrupt()() // an open watch is not authorized again
		expectKubeWhy(t, at, "bridge east is frozen", "403 Forbidden")
		west.replaceOldest(t)
		expectExact(t)
		east.replaceOldest(t)
		east.apply(t, "kubernetes-bridge.yaml")
		expectExact(t)
	})

	step("deleted Service", func(t *testing.T) {
		east.must(t, "DELETE", "/api/v1/namespaces/default/services/web", "", nil)
		expectKubeInstances(t, at, west.addresses())
	})

	f.checkLogs(t)
	shown := at.muster(t, "bridge", "list").Out
	for _, v := range f.servers {
		shown += v.out.String() + v.err.String()
	}
	if strings.Contains(shown, eastJWT) || strings.Contains(shown, westJWT) {
		t.Error("a log or the list of bridges shows a JWT")
	}
}

func (v *vessel) dnsAddress() string { return fmt.Sprintf("127.0.0.1:%d", v.settings.ports.dns) }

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
func expectKubeInstances(t *testing.T, v *vessel, want []string) (entries []*api.ServiceEntry) {
	t.Helper()
	slices.Sort(want)
	eventually(t, settleLimit, fmt.Sprint("web has the addresses ", want), func(ctx context.Context) error {
		got, err := kubeLookup(ctx, v.dnsAddress(), kubeWebName)
		if err == nil {
			entries, _, err = v.client.Health().Service("web", "", false, (&api.QueryOptions{}).WithContext(ctx))
		}
		if err == nil && (!slices.Equal(got, want) || len(entries) != len(want)) {
			err = fmt.Errorf("DNS has %v, and the catalog has %d instances", got, len(entries))
		}
		return err
	})
	return entries
}

func expectKubeWhy(t *testing.T, v *vessel, phrases ...string) {
	t.Helper()
	eventually(t, settleLimit, fmt.Sprintf("why prints %q", phrases), func(context.Context) error {
		got := v.muster(t, "why", "web")
		text := strings.Join(strings.Fields(got.Out), " ")
		if slices.ContainsFunc(phrases, func(phrase string) bool { return !strings.Contains(text, phrase) }) {
			return errors.New(got.Out + got.Err)
		}
		return nil
	})
}

// observeKubeDNS requires an address of each subnet in every answer, until stop is called.
func observeKubeDNS(t *testing.T, servers []*vessel, subnets ...string) (stop func()) {
	var observers sync.WaitGroup
	var stopped atomic.Bool
	var answers atomic.Int64
	for _, v := range servers {
		observers.Go(func() {
			ticker := time.NewTicker(2 * time.Millisecond)
			defer ticker.Stop()
			for ; !stopped.Load(); <-ticker.C {
				got, err := kubeLookup(t.Context(), v.dnsAddress(), kubeWebName)
				for _, subnet := range subnets {
					if !slices.ContainsFunc(got, func(address string) bool { return strings.HasPrefix(address, subnet) }) {
						t.Errorf("%s returned no address in %s0/24: %v, %v", v.name, subnet, got, err)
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

// kubeCluster is a Kubernetes control plane without nodes. The test writes the status of its pods.
type kubeCluster struct {
	url    string
	pair   *certstest.Pair
	client *http.Client

	subnet string
	pods   []int // the numbers of the pods of Service web, oldest first
}

// launchKube starts an API server, whose storage is a Muster server of its own.
func launchKube(t *testing.T, flags ...string) *kubeCluster {
	t.Helper()
	port := agenttest.Ports(t, 1)[0]
	startServer(t, newSettings(t, ""), fmt.Sprint("-etcd-port=", port))
	return launchKubeOn(t, []string{fmt.Sprint("127.0.0.1:", port)}, flags...)
}

// launchKubeOn starts an API server, whose storage is at these etcd addresses.
func launchKubeOn(t *testing.T, storage []string, flags ...string) *kubeCluster {
	t.Helper()
	port, pair, roots := agenttest.Ports(t, 1)[0], certstest.SelfSigned(t, "kube-apiserver"), x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(readPage(t, pair.Cert)))
	runProgram(t, findProgram(t, "kube-apiserver"), kubeAdminToken+",admin,1,system:masters\n", append(flags,
		"--etcd-servers=http://"+strings.Join(storage, ",http://"), fmt.Sprint("--secure-port=", port),
		"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none",
		"--tls-cert-file", pair.Cert, "--tls-private-key-file", pair.Key, "--service-cluster-ip-range=10.96.0.0/24",
		"--service-account-issuer=test", "--service-account-key-file", pair.Cert, "--service-account-signing-key-file", pair.Key,
		"--authorization-mode=RBAC", "--token-auth-file=")...)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	t.Cleanup(transport.CloseIdleConnections)
	return &kubeCluster{url: fmt.Sprint("https://127.0.0.1:", port), pair: pair, client: &http.Client{Transport: transport}}
}

// await waits for the API server, and then starts the controllers.
func (k *kubeCluster) await(t *testing.T) {
	t.Helper()
	exists := func(path string) {
		eventually(t, readyLimit, path+" responds", func(ctx context.Context) error { return k.request(ctx, "GET", path, "", nil) })
	}
	exists("/readyz")
	config := fmt.Sprintf(`{"apiVersion": "v1", "kind": "Config", "current-context": "test",
		"clusters": [{"name": "test", "cluster": {"server": %q, "certificate-authority": %q}}],
		"users": [{"name": "test", "user": {"token": %q}}],
		"contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}`, k.url, k.pair.Cert, kubeAdminToken)
	runProgram(t, findProgram(t, "kube-controller-manager"), config, "--secure-port=0", "--leader-elect=false", "--kube-api-qps=500",
		"--controllers=endpointslice,serviceaccount,serviceaccount-token,statefulset", "--root-ca-file", k.pair.Cert,
		"--service-account-private-key-file", k.pair.Key, "--kubeconfig=")
	exists("/api/v1/namespaces/default/serviceaccounts/default")
}

func (k *kubeCluster) send(ctx context.Context, token, method, path, body string) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, method, k.url+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Authorization", "Bearer "+token)
	if method == "PATCH" && strings.HasPrefix(body, "{") {
		r.Header.Set("Content-Type", "application/merge-patch+json")
	} else if method == "PATCH" {
		r.Header.Set("Content-Type", "application/apply-patch+yaml")
	}
	return k.client.Do(r)
}

// request sends a request as an administrator. A warning about a write is an error.
func (k *kubeCluster) request(ctx context.Context, method, path, body string, result any) error {
	response, err := k.send(ctx, kubeAdminToken, method, path, body)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if warnings := response.Header["Warning"]; err == nil && (response.StatusCode/100 != 2 || len(warnings) > 0) {
		err = fmt.Errorf("%s %s: %s: %s %q", method, path, response.Status, text, warnings)
	}
	if err != nil || result == nil {
		return err
	}
	return json.Unmarshal(text, result)
}

func (k *kubeCluster) must(t *testing.T, method, path, body string, result any) {
	t.Helper()
	if err := k.request(t.Context(), method, path, body, result); err != nil {
		t.Fatal(err)
	}
}

// apply applies a manifest in configs with strict validation.
func (k *kubeCluster) apply(t *testing.T, file string) {
	t.Helper()
	header := regexp.MustCompile(`(?m)^apiVersion: (.+)\nkind: (.+)\nmetadata:\n  name: (.+)\n(?:  namespace: (.+)\n)?`)
	for document := range strings.SplitSeq(readPage(t, filepath.Join(sourceTop, "configs", file)), "---\n") {
		m := header.FindStringSubmatch(document)
		if m == nil {
			t.Fatalf("cannot find the kind and name in:\n%s", document)
		}
		path := "/apis/" + m[1]
		if m[1] == "v1" {
			path = "/api/v1"
		}
		if m[4] != "" {
			path += "/namespaces/" + m[4]
		}
		k.must(t, "PATCH", path+"/"+strings.ToLower(m[2])+"s/"+m[3]+"?fieldManager=test&fieldValidation=Strict", document, nil)
	}
}

// credentials returns the contents of the bridge's Secret, once its role is in effect.
func (k *kubeCluster) credentials(t *testing.T) (jwt, ca string) {
	t.Helper()
	var secret struct{ Data map[string][]byte }
	eventually(t, settleLimit, "the Secret has a token", func(ctx context.Context) error {
		err := k.request(ctx, "GET", "/api/v1/namespaces/muster-bridge/secrets/muster-bridge", "", &secret)
		if err == nil && secret.Data["token"] == nil {
			err = errors.New("it has none")
		}
		return err
	})
	k.awaitAccess(t, string(secret.Data["token"]), http.StatusOK)
	return string(secret.Data["token"]), string(secret.Data["ca.crt"])
}

func (k *kubeCluster) awaitAccess(t *testing.T, jwt string, status int) {
	t.Helper()
	k.awaitStatus(t, jwt, kubeSlices, status)
}

func (k *kubeCluster) awaitStatus(t *testing.T, token, path string, status int) {
	t.Helper()
	eventually(t, settleLimit, fmt.Sprint(path, " returns ", status), func(ctx context.Context) error {
		response, err := k.send(ctx, token, "GET", path, "")
		if err != nil {
			return err
		}
		if response.Body.Close(); response.StatusCode != status {
			return errors.New(response.Status)
		}
		return nil
	})
}

// awaitCompaction waits until the current resource version has expired.
func (k *kubeCluster) awaitCompaction(t *testing.T) {
	t.Helper()
	var list struct {
		Metadata struct{ ResourceVersion string }
	}
	k.must(t, "GET", kubeSlices, "", &list)
	k.awaitStatus(t, kubeAdminToken, kubeSlices+"?resourceVersionMatch=Exact&resourceVersion="+list.Metadata.ResourceVersion, http.StatusGone)
}

// createWeb creates an annotated Service with three ready pods.
func (k *kubeCluster) createWeb(t *testing.T, subnet string) {
	t.Helper()
	k.subnet = subnet
	k.must(t, "POST", "/api/v1/nodes", `{"metadata": {"name": "node", "labels": {"topology.kubernetes.io/zone": "zone-a"}}}`, nil)
	k.must(t, "POST", "/api/v1/namespaces/default/services", `{"metadata": {"name": "web", "annotations": {
		"consul.hashicorp.com/service-sync": "true", "consul.hashicorp.com/service-tags": "east-west",
		"consul.hashicorp.com/service-weight": "5"}},
		"spec": {"selector": {"app": "web"}, "ports": [{"name": "http", "port": 80, "targetPort": 8080}]}}`, nil)
	for pod := range 3 {
		k.addPod(t, pod+1)
	}
}

func (k *kubeCluster) address(pod int) string { return fmt.Sprint(k.subnet, pod) }

func (k *kubeCluster) addresses() (all []string) {
	for _, pod := range k.pods {
		all = append(all, k.address(pod))
	}
	return all
}

// addPod creates a pod, and waits until an EndpointSlice has it as ready.
func (k *kubeCluster) addPod(t *testing.T, pod int) {
	t.Helper()
	k.must(t, "POST", kubePods, fmt.Sprintf(`{"metadata": {"name": "web-%d", "labels": {"app": "web"}},
		"spec": {"nodeName": "node", "containers": [{"name": "web", "image": "web"}]}}`, pod), nil)
	k.setReady(t, pod, true)
	k.pods = append(k.pods, pod)
	eventually(t, settleLimit, "an EndpointSlice has the pod", func(ctx context.Context) error {
		var list json.RawMessage
		err := k.request(ctx, "GET", kubeSlices, "", &list)
		if err == nil && !bytes.Contains(list, fmt.Appendf(nil, `[%q],"conditions":{"ready":true`, k.address(pod))) {
			err = fmt.Errorf("got %s", list)
		}
		return err
	})
}

func (k *kubeCluster) setReady(t *testing.T, pod int, ready bool) {
	t.Helper()
	k.must(t, "PATCH", fmt.Sprint(kubePods, "/web-", pod, "/status"), fmt.Sprintf(
		`{"status": {"phase": "Running", "podIP": %q, "podIPs": [{"ip": %[1]q}], "conditions": [{"type": "Ready", "status": %q}]}}`,
		k.address(pod), map[bool]string{true: "True", false: "False"}[ready]), nil)
}

// removeOldest terminates a pod, and then deletes it as its kubelet would.
func (k *kubeCluster) removeOldest(t *testing.T) {
	t.Helper()
	path := fmt.Sprint(kubePods, "/web-", k.pods[0])
	k.must(t, "DELETE", path, "", nil)
	k.must(t, "DELETE", path+"?gracePeriodSeconds=0", "", nil)
	k.pods = k.pods[1:]
}

// replaceOldest is one step of a rolling update.
func (k *kubeCluster) replaceOldest(t *testing.T) {
	t.Helper()
	k.addPod(t, slices.Max(k.pods)+1)
	k.removeOldest(t)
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

// kubePod holds the fields of a Pod that are needed to run it.
type kubePod struct {
	Metadata struct{ Name string }
	Spec     struct {
		Hostname, Subdomain string
		SecurityContext     struct{ RunAsUser, RunAsGroup int }
		Containers          []struct {
			Command, Args []string
			Env           []struct {
				Name      string
				ValueFrom struct{ FieldRef struct{ FieldPath string } }
			}
			Ports []struct {
				Name          string
				ContainerPort int
			}
			VolumeMounts                                []struct{ MountPath string }
			ReadinessProbe, LivenessProbe, StartupProbe kubeProbe
		}
	}

	root, address string
	process       *exec.Cmd
}

type kubeProbe struct {
	HTTPGet        struct{ Path, Port string }
	TimeoutSeconds int
}

// The API server accepts the servers' manifest, and the command lines of its pods form a cluster that
// survives new addresses.
func TestKubernetesStatefulSet(t *testing.T) {
	requireKubernetesFlag(t)
	var list struct{ Items []*kubePod }
	if text := os.Getenv(kubePodsVariable); text != "" {
		if err := json.Unmarshal([]byte(text), &list); err != nil {
			t.Fatal(err)
		}
		runKubePods(t, list.Items)
		return
	}
	if !t.Run("manifest", func(t *testing.T) {
		k := launchKube(t)
		k.await(t)
		k.apply(t, "kubernetes.yaml")
		eventually(t, settleLimit, "all pods are created, although none is ready", func(ctx context.Context) error {
			err := k.request(ctx, "GET", "/api/v1/namespaces/muster/pods", "", &list)
			if err == nil && len(list.Items) != 3 {
				err = fmt.Errorf("there are %d", len(list.Items))
			}
			return err
		})
	}) {
		return
	}
	if os.Getuid() != 0 {
		t.Skip("creating namespaces requires root")
	}
	text, err := json.Marshal(list)
	if err != nil {
		t.Fatal(err)
	}
	// The test runs again with its own network and mounts. Like the image, it needs a static binary.
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=5m", "-kubernetes")
	child.Env = append(os.Environ(), kubePodsVariable+"="+string(text), "CGO_ENABLED=0")
	child.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS}
	output, err := child.CombinedOutput()
	if t.Logf("%s", regexp.MustCompile(`(?m)^`).ReplaceAll(output, []byte("| "))); err != nil || !bytes.Contains(output, []byte("--- PASS")) {
		t.Fatalf("the pods' processes failed: %v", err)
	}
}

func runKubePods(t *testing.T, pods []*kubePod) {
	coreDNS := findProgram(t, "coredns")
	runToSuccess(t, "sh", "-ec", `mount -t tmpfs tmpfs /run; ip link set lo up
		ip link add pods type bridge; ip address add 10.244.0.1/16 dev pods; ip link set pods up`)
	for _, p := range pods {
		p.createRoot(t)
	}
	startAll := func(subnet int) {
		var records string
		for i, p := range pods {
			p.address = fmt.Sprintf("10.244.%d.%d", subnet, i+1)
			record := fmt.Sprintf("%s %s.%s\n", p.address, p.Spec.Hostname, p.Spec.Subdomain)
			p.write(t, "etc/hosts", record) // the cluster's DNS lags, so a server finds only itself at first
			p.start(t)
			records += record
		}
		for _, p := range pods {
			c := p.Spec.Containers[0]
			p.expectProbe(t, c.StartupProbe, http.StatusOK)
			p.expectProbe(t, c.ReadinessProbe, http.StatusServiceUnavailable)
		}
		began := time.Now()
		for _, p := range pods {
			p.write(t, "etc/hosts", records)
		}
		for _, p := range pods {
			p.expectProbe(t, p.Spec.Containers[0].ReadinessProbe, http.StatusOK)
		}
		t.Logf("the servers in 10.244.%d.0/24 were ready %v after their names resolved", subnet, time.Since(began))
		eventually(t, settleLimit, "all servers vote at their addresses", func(ctx context.Context) error {
			raft, err := pods[0].client(t).Operator().RaftGetConfiguration((&api.QueryOptions{}).WithContext(ctx))
			if err != nil {
				return err
			}
			for _, p := range pods {
				if len(raft.Servers) != len(pods) || !slices.ContainsFunc(raft.Servers, func(s *api.RaftServer) bool {
					return s.Voter && s.Node == p.Metadata.Name && s.Address == p.endpoint("server")
				}) {
					return fmt.Errorf("%s is not one of %d voters at %s", p.Metadata.Name, len(pods), p.address)
				}
			}
			return nil
		})
	}

	startAll(1)
	eventually(t, settleLimit, "the data is written", func(context.Context) error {
		_, keyErr := pods[0].client(t).KV().Put(&api.KVPair{Key: "key", Value: []byte("kept")}, nil)
		_, err := pods[0].client(t).Catalog().Register(&api.CatalogRegistration{
			Node: "host", Address: "192.0.2.1", Service: &api.AgentService{Service: "web", Port: 80}}, nil)
		return errors.Join(keyErr, err)
	})
	for _, p := range pods {
		p.stop(syscall.SIGKILL)
	}
	startAll(2)
	for _, p := range pods {
		if pair, _, err := p.client(t).KV().Get("key", nil); err != nil || pair == nil || string(pair.Value) != "kept" {
			t.Errorf("%s returned %v, %v", p.Metadata.Name, pair, err)
		}
		if self, err := p.client(t).Agent().Self(); err != nil || self["Config"]["Datacenter"] != "from-secret" {
			t.Errorf("%s did not read its configuration: %v, %v", p.Metadata.Name, self["Config"], err)
		}
	}

	pods[1].stop(syscall.SIGTERM)
	pods[2].stop(syscall.SIGTERM)
	last := pods[0]
	last.expectProbe(t, last.Spec.Containers[0].ReadinessProbe, http.StatusServiceUnavailable)
	last.expectProbe(t, last.Spec.Containers[0].LivenessProbe, http.StatusOK)
	rule := manualSample(t, "kubernetes.md", "CoreDNS forwarding")
	manifest := readPage(t, filepath.Join(sourceTop, "configs", "kubernetes.yaml"))
	if !strings.Contains(strings.ReplaceAll(manifest, "#     ", ""), rule) {
		t.Errorf("the manifest's comment lacks the manual's rule:\n%s", rule)
	}
	// A Service without endpoints refuses connections, as this closed port does.
	runProgram(t, coreDNS, strings.NewReplacer("10.96.0.53", "127.0.0.1:1", "10.96.0.54", last.endpoint("dns-tcp")).Replace(rule), "-conf=")
	eventually(t, settleLimit, "CoreDNS resolves the service without quorum", func(ctx context.Context) error {
		got, err := kubeLookup(ctx, "127.0.0.1:53", kubeWebName)
		if err == nil && !slices.Equal(got, []string{"192.0.2.1"}) {
			err = fmt.Errorf("got %v", got)
		}
		return err
	})
}

// createRoot creates the container's file system. Only its volumes are writable.
func (p *kubePod) createRoot(t *testing.T) {
	t.Helper()
	p.root = t.TempDir()
	runToSuccess(t, "install", "-d", p.root, p.root+"/etc")
	runToSuccess(t, "install", binary(t), p.root+"/muster")
	for _, mount := range p.Spec.Containers[0].VolumeMounts {
		runToSuccess(t, "install", "-d", "-m2775", fmt.Sprint("-g", p.Spec.SecurityContext.RunAsGroup), p.root+mount.MountPath)
	}
	// The files of a Secret are symbolic links.
	runToSuccess(t, "install", "-d", p.root+"/config/..data")
	runToSuccess(t, "ln", "-s", "..data/server.hcl", p.root+"/config")
	p.write(t, "config/..data/server.hcl", `datacenter = "from-secret"`)
}

func (p *kubePod) write(t *testing.T, name, text string) {
	t.Helper()
	path := filepath.Join(p.root, name)
	if err := errors.Join(os.WriteFile(path, []byte(text), 0o644), os.Chmod(path, 0o644)); err != nil {
		t.Fatal(err)
	}
}

// start runs the container's command line in a new network namespace, which is named after its address.
func (p *kubePod) start(t *testing.T) {
	t.Helper()
	runToSuccess(t, "sh", "-ec", `ip netns add $0; ip link add v$0 type veth peer name eth0 netns $0; ip link set v$0 master pods up
		ip -n $0 address add $0/16 dev eth0; ip -n $0 link set eth0 up; ip -n $0 link set lo up`, p.address)
	c, user := p.Spec.Containers[0], p.Spec.SecurityContext
	line, fields := slices.Concat(c.Command, c.Args), map[string]string{"metadata.name": p.Metadata.Name, "status.podIP": p.address}
	for _, variable := range c.Env {
		for i := range line {
			line[i] = strings.ReplaceAll(line[i], "$("+variable.Name+")", fields[variable.ValueFrom.FieldRef.FieldPath])
		}
	}
	process := exec.Command("ip", append([]string{"netns", "exec", p.address,
		"chroot", fmt.Sprintf("--userspec=%d:%d", user.RunAsUser, user.RunAsGroup), p.root}, line...)...)
	var output clitest.Buffer
	process.Env, process.Stdout, process.Stderr = []string{"PATH=" + os.Getenv("PATH")}, &output, &output
	if err := process.Start(); err != nil {
		t.Fatal(err)
	}
	p.process = process
	t.Cleanup(func() {
		_ = process.Process.Kill() // it may have been stopped
		_ = process.Wait()
		if t.Failed() {
			t.Logf("output of %s:\n%s", process, &output)
		}
	})
}

// stop ends the process, and disconnects its address.
func (p *kubePod) stop(signal syscall.Signal) {
	_ = p.process.Process.Signal(signal)
	_ = p.process.Wait()
	_ = exec.Command("ip", "link", "delete", "v"+p.address).Run()
}

// endpoint returns the address of a named port.
func (p *kubePod) endpoint(name string) string {
	for _, port := range p.Spec.Containers[0].Ports {
		if port.Name == name {
			return fmt.Sprint(p.address, ":", port.ContainerPort)
		}
	}
	return "no port named " + name
}

// kubePodClient ignores the proxy settings of the environment, as a kubelet's probes do.
var kubePodClient = &http.Client{Timeout: settleLimit, Transport: &http.Transport{DisableKeepAlives: true}}

func (p *kubePod) client(t *testing.T) *api.Client {
	t.Helper()
	client, err := api.NewClient(&api.Config{Address: p.endpoint("http"), HttpClient: kubePodClient})
	if err != nil {
		t.Fatal(err)
	}
	return client
}

func (p *kubePod) expectProbe(t *testing.T, probe kubeProbe, status int) {
	t.Helper()
	client, url := *kubePodClient, "http://"+p.endpoint(probe.HTTPGet.Port)+probe.HTTPGet.Path
	client.Timeout = time.Duration(probe.TimeoutSeconds) * time.Second
	eventually(t, readyLimit, fmt.Sprint(url, " returns ", status), func(context.Context) error {
		response, err := client.Get(url)
		if err != nil {
			return err
		}
		if response.Body.Close(); response.StatusCode != status {
			return errors.New(response.Status)
		}
		return nil
	})
}
