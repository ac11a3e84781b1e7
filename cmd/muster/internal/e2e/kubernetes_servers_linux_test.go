package e2e

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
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
		NodeName                   string
		SecurityContext            struct{ RunAsUser, RunAsGroup int }
		InitContainers, Containers []kubeContainer
		Volumes                    []struct {
			Name   string
			Secret struct{ SecretName string }
		}
	}

	root, address string
	process       *proctest.Process
}

type kubeContainer struct {
	Command, Args []string
	Env           []struct {
		Name      string
		ValueFrom struct{ FieldRef struct{ FieldPath string } }
	}
	Ports []struct {
		Name          string
		ContainerPort int
	}
	VolumeMounts                                []struct{ Name, MountPath string }
	ReadinessProbe, LivenessProbe, StartupProbe kubeProbe
}

// kubeRelease has the objects of an installed chart that are needed to run its pods.
type kubeRelease struct {
	Servers []*kubePod // the first three servers
	Added   []*kubePod // the two servers that an upgrade has added
	Client  *kubePod
	Secrets map[string]map[string][]byte // the files of each Secret
}

type kubeProbe struct {
	HTTPGet        struct{ Path, Port string }
	TimeoutSeconds int
}

// TestKubernetesStatefulSet tests the chart's pods without a kubelet. Helm installs the chart, and
// the servers' Pods must pass the restricted Pod Security Standard.
//
// The test then runs the containers' exact command lines as processes, with the Secrets that Helm
// has generated. Each process has its pod's user, and its own network namespace and root directory.
// The servers must form a secure cluster, and keep their data when they are killed and restarted
// with new addresses. A client agent and two more servers must join. Without a quorum, the last
// server must pass its liveness probe, fail its readiness probe, and still answer the DNS queries
// that CoreDNS forwards with the manual's rule.
func TestKubernetesStatefulSet(t *testing.T) {
	requireKubernetesFlag(t)
	t.Parallel()
	var release kubeRelease
	if text := os.Getenv(kubePodsVariable); text != "" {
		if err := json.Unmarshal([]byte(text), &release); err != nil {
			t.Fatal(err)
		}
		runKubePods(t, release)
		return
	}
	findProgram(t, "helm")
	if !t.Run("chart", func(t *testing.T) { release = installKubeRelease(t) }) {
		return
	}
	if os.Getuid() != 0 {
		t.Skip("creating namespaces requires root")
	}
	text, err := json.Marshal(release)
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

// installKubeRelease installs three servers in a restricted namespace, and upgrades them to five.
func installKubeRelease(t *testing.T) (release kubeRelease) {
	const values = `etcd=true,zookeeper=true,server.configSecret=extra,server.config=node_meta { value = "yes" }`
	k := launchKube(t)
	k.await(t)
	k.must(t, "POST", "/api/v1/namespaces",
		`{"metadata": {"name": "muster", "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}}`, nil)
	k.must(t, "POST", "/api/v1/namespaces/muster/secrets",
		`{"metadata": {"name": "extra"}, "stringData": {"server.hcl": "node_meta { secret = \"yes\" }"}}`, nil)
	awaitPods := func(count int) []*kubePod {
		var list struct{ Items []*kubePod }
		eventually(t, settleLimit, "all pods are created, although none is ready", func(ctx context.Context) error {
			err := k.request(ctx, "GET", "/api/v1/namespaces/muster/pods", "", &list)
			if err == nil && len(list.Items) != count {
				err = fmt.Errorf("there are %d", len(list.Items))
			}
			return err
		})
		return list.Items
	}
	notes := k.install(t, "muster", "muster", values)
	if loop := strings.TrimPrefix(manualSample(t, "containers.md", "Updating"), "$ "); !strings.Contains(notes, loop) {
		t.Errorf("the notes lack the manual's commands:\n%s", loop)
	}
	release.Servers = awaitPods(3)
	checkKubeUpdate(t, k, values)
	k.install(t, "muster", "muster", values, "servers=5")
	release.Added = awaitPods(5)[3:]

	// The restricted namespace would refuse a client agent, so another release has it.
	k.install(t, "default", "muster", "servers=0,clients=true,clientSecret=muster-client")
	var clients struct{ Spec struct{ Template *kubePod } }
	k.must(t, "GET", "/apis/apps/v1/namespaces/default/daemonsets/muster-client", "", &clients)
	release.Client = clients.Spec.Template
	release.Client.Spec.NodeName = "node-1.example.com"

	release.Secrets = map[string]map[string][]byte{}
	for _, name := range []string{"muster-server", "muster-client", "extra"} {
		release.Secrets[name] = k.secret(t, "muster", name)
	}
	return release
}

// checkKubeUpdate upgrades the image while one server is down, and follows the manual's procedure.
// The upgrade itself must delete no Pod. When the Pods are evicted afterwards, they must be
// replaced one at a time.
func checkKubeUpdate(t *testing.T, k *kubeCluster, values string) {
	const (
		set  = "/apis/apps/v1/namespaces/muster/statefulsets/muster"
		pods = "/api/v1/namespaces/muster/pods/muster-"
	)
	type pod struct {
		Metadata struct{ UID string }
		Spec     struct{ Containers []struct{ Image string } }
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
	k.install(t, "muster", "muster", values, "image.tag=next")
	await(set, `"observedGeneration":2`)
	for _, n := range []int{0, 1, 2} {
		await("/apis/policy/v1/namespaces/muster/poddisruptionbudgets/muster", `"currentHealthy":`+fmt.Sprint(2+min(n, 1)))
		if get(n).Metadata.UID != before[n].Metadata.UID {
			t.Fatalf("the controller has deleted pod %d", n)
		}
		eventually(t, settleLimit, "the pod is evicted", func(ctx context.Context) error { return evict(ctx, n) })
		eventually(t, settleLimit, "the pod is replaced", func(context.Context) error {
			if get(n).Spec.Containers[0].Image != "muster:next" {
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

func runKubePods(t *testing.T, release kubeRelease) {
	coreDNS := findProgram(t, "coredns")
	runToSuccess(t, "sh", "-ec", `mount -t tmpfs tmpfs /run; ip link set lo up
		ip link add pods type bridge; ip address add 10.244.0.1/16 dev pods; ip link set pods up`)
	var secret struct{ Certificate, Management string }
	if err := json.Unmarshal(release.Secrets["muster-server"]["secret"], &secret); err != nil {
		t.Fatal(err)
	}
	for _, p := range slices.Concat(release.Servers, release.Added, []*kubePod{release.Client}) {
		p.createRoot(t, release.Secrets)
	}
	var records string // those of the headless Service
	startServers := func(pods []*kubePod, subnet int) {
		for i, p := range pods {
			p.address = fmt.Sprintf("10.244.%d.%d", subnet, i+1)
			record := p.address + " muster.muster.svc\n"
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
	}
	first := release.Servers[0]
	expectVoters := func(pods []*kubePod) {
		eventually(t, settleLimit, "all servers vote at their addresses", func(ctx context.Context) error {
			raft, err := first.client(t, secret.Management).Operator().RaftGetConfiguration((&api.QueryOptions{}).WithContext(ctx))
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
	expectWeb := func(what, server string) {
		eventually(t, settleLimit, what, func(ctx context.Context) error {
			got, err := kubeLookup(ctx, server, kubeWebName)
			if err == nil && !slices.Equal(got, []string{"192.0.2.1"}) {
				err = fmt.Errorf("got %v", got)
			}
			return err
		})
	}

	startServers(release.Servers, 1)
	expectVoters(release.Servers)
	eventually(t, settleLimit, "the data is written", func(context.Context) error {
		client := first.client(t, secret.Management)
		_, err := client.KV().Put(&api.KVPair{Key: "key", Value: []byte("kept")}, nil)
		return errors.Join(err, client.Agent().ServiceRegister(&api.AgentServiceRegistration{Name: "web", Address: "192.0.2.1", Port: 80}))
	})
	if _, err := first.client(t, "").KV().Put(&api.KVPair{Key: "key"}, nil); err == nil || !strings.Contains(err.Error(), "403") {
		t.Errorf("a write without a token returned %v", err)
	}
	checkKubePorts(t, first, secret.Certificate)

	for _, p := range release.Servers {
		p.stop(t, syscall.SIGKILL)
	}
	records = ""
	startServers(release.Servers, 2)
	expectVoters(release.Servers)
	startServers(release.Added, 3)
	servers := slices.Concat(release.Servers, release.Added)
	expectVoters(servers)
	for _, p := range servers {
		client := p.client(t, secret.Management)
		if pair, _, err := client.KV().Get("key", nil); err != nil || pair == nil || string(pair.Value) != "kept" {
			t.Errorf("%s returned %v, %v", p.Metadata.Name, pair, err)
		}
		if self, err := client.Agent().Self(); err != nil || self["Meta"]["value"] != "yes" || self["Meta"]["secret"] != "yes" {
			t.Errorf("%s did not read its additional configuration: %v, %v", p.Metadata.Name, self["Meta"], err)
		}
	}

	agent := release.Client
	agent.address = "10.244.4.1"
	agent.write(t, "etc/hosts", records)
	agent.start(t)
	agent.expectProbe(t, agent.Spec.Containers[0].ReadinessProbe, http.StatusOK)
	expectWeb("the client agent resolves the service", agent.endpoint("dns-tcp"))

	for _, p := range servers[1:] {
		p.stop(t, syscall.SIGTERM)
	}
	first.expectProbe(t, first.Spec.Containers[0].ReadinessProbe, http.StatusServiceUnavailable)
	first.expectProbe(t, first.Spec.Containers[0].LivenessProbe, http.StatusOK)
	rule := manualSample(t, "containers.md", "CoreDNS forwarding")
	// Replace the first address in the rule with a closed port. That imitates a Kubernetes Service
	// without endpoints, which refuses connections.
	runProgram(t, coreDNS, strings.NewReplacer("10.96.0.53", "127.0.0.1:1", "10.96.0.54", first.endpoint("dns-tcp")).Replace(rule), "-conf=")
	expectWeb("CoreDNS resolves the service without quorum", "127.0.0.1:53")
}

// checkKubePorts checks that a server serves the Web UI over HTTPS, under both names of the
// generated certificate, and that it listens on the optional ports.
func checkKubePorts(t *testing.T, p *kubePod, certificate string) {
	t.Helper()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(certificate))
	for _, name := range []string{"server.dc1.consul", "muster-http.muster.svc"} {
		client := &http.Client{Timeout: settleLimit, Transport: &http.Transport{
			DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: name}}}
		response, err := client.Get("https://" + p.endpoint("https") + "/ui/")
		if err != nil {
			t.Fatal(err)
		}
		if response.Body.Close(); response.StatusCode != http.StatusOK {
			t.Errorf("the Web UI returned %s", response.Status)
		}
	}
	for _, port := range []string{"etcd", "zookeeper"} {
		conn, err := net.DialTimeout("tcp", p.endpoint(port), settleLimit)
		if err != nil {
			t.Fatal(err)
		}
		conn.Close()
	}
}

// createRoot creates the file system that the pod's containers share. Only its volumes are writable.
func (p *kubePod) createRoot(t *testing.T, secrets map[string]map[string][]byte) {
	t.Helper()
	p.root = t.TempDir()
	runToSuccess(t, "install", "-d", p.root, p.root+"/etc")
	runToSuccess(t, "install", binary(t), p.root+"/muster")
	paths := map[string]string{}
	for _, mount := range slices.Concat(p.Spec.InitContainers[0].VolumeMounts, p.Spec.Containers[0].VolumeMounts) {
		runToSuccess(t, "install", "-d", "-m2775", fmt.Sprint("-g", p.Spec.SecurityContext.RunAsGroup), p.root+mount.MountPath)
		paths[mount.Name] = mount.MountPath
	}
	for _, volume := range p.Spec.Volumes {
		// The files of a Secret are symbolic links.
		for name, content := range secrets[volume.Secret.SecretName] {
			dir := paths[volume.Name]
			runToSuccess(t, "install", "-d", p.root+dir+"/..data")
			runToSuccess(t, "ln", "-s", "..data/"+name, p.root+dir)
			p.write(t, dir+"/..data/"+name, string(content))
		}
	}
}

func (p *kubePod) write(t *testing.T, name, text string) {
	t.Helper()
	path := filepath.Join(p.root, name)
	if err := errors.Join(os.WriteFile(path, []byte(text), 0o644), os.Chmod(path, 0o644)); err != nil {
		t.Fatal(err)
	}
}

// start runs the init container, and then starts the agent. The pod gets a new network namespace,
// which is named after its address.
func (p *kubePod) start(t *testing.T) {
	t.Helper()
	runToSuccess(t, "sh", "-ec", `ip netns add $0; ip link add v$0 type veth peer name eth0 netns $0; ip link set v$0 master pods up
		ip -n $0 address add $0/16 dev eth0; ip -n $0 link set eth0 up; ip -n $0 link set lo up`, p.address)
	if output, err := p.command(p.Spec.InitContainers[0]).CombinedOutput(); err != nil {
		t.Fatalf("the init container failed: %v\n%s", err, output)
	}
	p.process = proctest.Start(t, p.command(p.Spec.Containers[0]))
}

// command returns the process of one of the pod's containers.
func (p *kubePod) command(c kubeContainer) *exec.Cmd {
	line, user := slices.Concat(c.Command, c.Args), p.Spec.SecurityContext
	fields := map[string]string{"metadata.name": p.Metadata.Name, "spec.nodeName": p.Spec.NodeName, "status.podIP": p.address}
	for _, variable := range c.Env {
		for i := range line {
			line[i] = strings.ReplaceAll(line[i], "$("+variable.Name+")", fields[variable.ValueFrom.FieldRef.FieldPath])
		}
	}
	process := exec.Command("ip", append([]string{"netns", "exec", p.address,
		"chroot", fmt.Sprintf("--userspec=%d:%d", user.RunAsUser, user.RunAsGroup), p.root}, line...)...)
	process.Env = []string{"PATH=" + os.Getenv("PATH"), "MUSTER_IMAGE_ROOT=/"}
	return process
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

func (p *kubePod) client(t *testing.T, token string) *api.Client {
	t.Helper()
	client, err := api.NewClient(&api.Config{Address: p.endpoint("http"), Token: token, HttpClient: kubePodClient})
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
