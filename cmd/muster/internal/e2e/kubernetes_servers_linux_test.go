package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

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
	process       *proctest.Process
}

type kubeProbe struct {
	HTTPGet        struct{ Path, Port string }
	TimeoutSeconds int
}

// TestKubernetesStatefulSet tests the servers' manifest without real pods. kube-apiserver must
// accept it with strict validation, and its Pods must pass the restricted Pod Security Standard.
//
// The test then runs the containers' exact command lines as three processes, each as the image's
// user, with its own network namespace and root directory. They must form a cluster, and keep their
// data when they are killed and restarted with new addresses. With two servers stopped, the third
// must pass its liveness probe, fail its readiness probe, and still answer the DNS queries that
// CoreDNS forwards with the manual's rule.
func TestKubernetesStatefulSet(t *testing.T) {
	requireKubernetesFlag(t)
	t.Parallel()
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
		checkKubeUpdate(t, k)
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
	child.Env = append(os.Environ(), kubePodsVariable+"="+string(text), "CGO_ENABLED=0", "MUSTER_TEST_BINARY=")
	if os.Getenv("CGO_ENABLED") == "0" {
		child.Env = append(child.Env, "MUSTER_TEST_BINARY="+binary(t))
	}
	child.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS}
	output, err := child.CombinedOutput()
	if t.Logf("%s", regexp.MustCompile(`(?m)^`).ReplaceAll(output, []byte("| "))); err != nil || !bytes.Contains(output, []byte("--- PASS")) {
		t.Fatalf("the pods' processes failed: %v", err)
	}
}

// checkKubeUpdate changes the pod template while one server is down, and follows the manual's
// procedure. The update itself must delete no Pod. When the Pods are evicted afterwards, they must
// be replaced one at a time.
func checkKubeUpdate(t *testing.T, k *kubeCluster) {
	const (
		set  = "/apis/apps/v1/namespaces/muster/statefulsets/muster"
		pods = "/api/v1/namespaces/muster/pods/muster-"
	)
	type pod struct {
		Metadata struct {
			UID         string
			Annotations map[string]string
		}
	}
	get := func(n int) (p pod) {
		eventually(t, settleLimit, "the pod exists", func(ctx context.Context) error { return k.request(ctx, "GET", fmt.Sprint(pods, n), "", &p) })
		return p
	}
	setReady := func(n int, ready string) {
		k.must(t, "PATCH", fmt.Sprint(pods, n, "/status"), `{"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "`+ready+`"}]}}`, nil)
	}
	evict := func(ctx context.Context, n int) error {
		return k.request(ctx, "POST", fmt.Sprint(pods, n, "/eviction"), fmt.Sprintf(`{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "muster-%d"}}`, n), nil)
	}
	await := func(path, want string) {
		eventually(t, settleLimit, path+" has "+want, func(ctx context.Context) error {
			var object struct{ Status json.RawMessage }
			if err := k.request(ctx, "GET", path, "", &object); err != nil || !bytes.Contains(object.Status, []byte(want)) {
				return fmt.Errorf("got %s, %v", object.Status, err)
			}
			return nil
		})
	}
	before := []pod{get(0), get(1), get(2)}
	for n, ready := range []string{"False", "True", "True"} {
		setReady(n, ready)
	}
	k.must(t, "PATCH", set, `{"spec": {"template": {"metadata": {"annotations": {"version": "2"}}}}}`, nil)
	await(set, `"observedGeneration":2`)
	for _, n := range []int{0, 1, 2} {
		await("/apis/policy/v1/namespaces/muster/poddisruptionbudgets/muster", `"currentHealthy":`+fmt.Sprint(2+min(n, 1)))
		if get(n).Metadata.UID != before[n].Metadata.UID {
			t.Fatalf("the controller has deleted pod %d", n)
		}
		eventually(t, settleLimit, "the pod is evicted", func(ctx context.Context) error { return evict(ctx, n) })
		eventually(t, settleLimit, "the pod is replaced", func(context.Context) error {
			if get(n).Metadata.Annotations["version"] != "2" {
				return errors.New("it has the old template")
			}
			return nil
		})
		if err := evict(t.Context(), (n+1)%3); err == nil || !strings.Contains(err.Error(), "429") {
			t.Fatalf("the eviction of a second server returned %v", err)
		}
		setReady(n, "True")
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
		p.stop(t, syscall.SIGKILL)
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

	pods[1].stop(t, syscall.SIGTERM)
	pods[2].stop(t, syscall.SIGTERM)
	last := pods[0]
	last.expectProbe(t, last.Spec.Containers[0].ReadinessProbe, http.StatusServiceUnavailable)
	last.expectProbe(t, last.Spec.Containers[0].LivenessProbe, http.StatusOK)
	rule := manualSample(t, "containers.md", "CoreDNS forwarding")
	manifest := readPage(t, filepath.Join(sourceTop, "configs", "kubernetes.yaml"))
	if !strings.Contains(strings.ReplaceAll(manifest, "#     ", ""), rule) {
		t.Errorf("the manifest's comment lacks the manual's rule:\n%s", rule)
	}
	// Replace the first address in the rule with a closed port. That imitates a Kubernetes Service
	// without endpoints, which refuses connections.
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
	process.Env = []string{"PATH=" + os.Getenv("PATH")}
	p.process = proctest.Start(t, process)
}

// stop ends the process, and disconnects its address.
func (p *kubePod) stop(t *testing.T, signal syscall.Signal) {
	p.process.Stop(t, signal)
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
