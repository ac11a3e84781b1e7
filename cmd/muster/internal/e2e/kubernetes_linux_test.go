package e2e

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/agent/certs/certstest"
)

var kubernetesTests = flag.Bool("kubernetes", false, "run the Kubernetes tests, which need root and the programs in .ci/install")

const (
	kubeAdminToken = "admin-token"
	kubePods       = "/api/v1/namespaces/default/pods"
	kubeSlices     = "/apis/discovery.k8s.io/v1/endpointslices"
	kubeWebName    = "web.service.consul."
	// kubePodsVariable passes the chart's pods to the test process that runs them.
	kubePodsVariable = "E2E_KUBERNETES_PODS"
)

func requireKubernetesFlag(t *testing.T) {
	t.Helper()
	if !*kubernetesTests {
		t.Skip("requires -kubernetes")
	}
}

// kubeCluster is a Kubernetes control plane without nodes. The test writes the status of its pods.
type kubeCluster struct {
	url    string
	pair   *certstest.Pair
	client *http.Client
	config string // the administrator's kubeconfig, which await sets

	subnet string
	pods   []int // the numbers of the pods of Service web, oldest first
}

// launchKube starts an API server, whose storage is a Muster server of its own.
func launchKube(t *testing.T, flags ...string) *kubeCluster {
	t.Helper()
	port := agenttest.Ports(t, 1)[0]
	startServer(t, proctest.NewConfig(t, ""), fmt.Sprint("-etcd-port=", port))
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
		eventually(t, etcdProgramLimit, path+" responds", func(ctx context.Context) error { return k.request(ctx, "GET", path, "", nil) })
	}
	exists("/readyz")
	k.config = fmt.Sprintf(`{"apiVersion": "v1", "kind": "Config", "current-context": "test",
		"clusters": [{"name": "test", "cluster": {"server": %q, "certificate-authority": %q}}],
		"users": [{"name": "test", "user": {"token": %q}}],
		"contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}`, k.url, k.pair.Cert, kubeAdminToken)
	runProgram(t, findProgram(t, "kube-controller-manager"), k.config, "--secure-port=0", "--leader-elect=false", "--kube-api-qps=500",
		"--controllers=disruption,endpointslice,serviceaccount,serviceaccount-token,statefulset", "--root-ca-file", k.pair.Cert,
		"--service-account-private-key-file", k.pair.Key, "--kubeconfig=")
	exists("/api/v1/namespaces/default/serviceaccounts/default")
}

func (k *kubeCluster) send(ctx context.Context, token, method, path, body string) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, method, k.url+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Authorization", "Bearer "+token)
	if r.URL.Query().Has("fieldManager") { // server-side apply, which also creates the object
		r.Header.Set("Content-Type", "application/apply-patch+yaml")
	} else if method == "PATCH" {
		r.Header.Set("Content-Type", "application/merge-patch+json")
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

// helm runs Helm as the administrator, and returns its output.
func (k *kubeCluster) helm(t *testing.T, args ...string) (string, error) {
	t.Helper()
	home := t.TempDir()
	config := filepath.Join(home, "kubeconfig")
	if err := os.WriteFile(config, []byte(k.config), 0o600); err != nil {
		t.Fatal(err)
	}
	command := exec.CommandContext(t.Context(), findProgram(t, "helm"), args...)
	command.Env = []string{"HOME=" + home, "KUBECONFIG=" + config}
	output, err := command.CombinedOutput()
	return string(output), err
}

// tryInstall installs or upgrades a release of the chart. The values have the syntax of --set.
func (k *kubeCluster) tryInstall(t *testing.T, namespace, release string, values ...string) (string, error) {
	t.Helper()
	args := []string{"upgrade", "--install", "--reset-values", "--create-namespace", "--namespace", namespace, release, chartDir}
	for _, value := range values {
		args = append(args, "--set", value)
	}
	return k.helm(t, args...)
}

// install is like tryInstall, but fails the test at an error or a warning. It returns the notes.
func (k *kubeCluster) install(t *testing.T, namespace, release string, values ...string) string {
	t.Helper()
	output, err := k.tryInstall(t, namespace, release, values...)
	if err != nil || strings.Contains(strings.ToLower(output), "warn") {
		t.Fatalf("cannot install the chart with %q: %v\n%s", values, err, output)
	}
	return output
}

// installBridge installs only the service account of a bridge.
func (k *kubeCluster) installBridge(t *testing.T) {
	t.Helper()
	k.install(t, "muster-bridge", "muster", "servers=0,bridge=true")
}

// credentials waits until the bridge's RBAC role is in effect, and returns the token and CA
// certificate from the bridge's Secret.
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
