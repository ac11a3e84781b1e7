package e2e

import (
	"bytes"
	"encoding/json"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/internal/version"
)

var chartDir = filepath.Join(sourceTop, "packaging", "chart")

// The chart's appVersion is the default tag of its image.
func TestChartVersion(t *testing.T) {
	t.Parallel()
	chart := readPage(t, filepath.Join(chartDir, "Chart.yaml"))
	for _, key := range []string{"version", "appVersion"} {
		if !strings.Contains(chart, "\n"+key+": "+version.Muster+"\n") {
			t.Errorf("set %s to %s in packaging/chart/Chart.yaml", key, version.Muster)
		}
	}
}

// TestKubernetesChart checks the objects that Helm creates. Each subtest has its own namespace.
// TestKubernetesStatefulSet runs the pods.
func TestKubernetesChart(t *testing.T) {
	requireKubernetesFlag(t)
	t.Parallel()
	k := launchKube(t)
	k.await(t)
	for name, test := range map[string]func(*testing.T, *kubeCluster, string){
		"modes": checkChartModes, "secrets": checkChartSecrets, "scheduling": checkChartScheduling, "mistakes": checkChartMistakes,
	} {
		t.Run(name, func(t *testing.T) { test(t, k, name) })
	}
}

// checkChartModes installs several releases in one namespace.
func checkChartModes(t *testing.T, k *kubeCluster, namespace string) {
	const servers = "poddisruptionbudgets/N secrets/N-client secrets/N-server services/N services/N-dns services/N-dns-fallback services/N-http statefulsets/N"
	long := strings.Repeat("x", 53)
	for _, c := range []struct {
		release, name, values string
		objects               string // N stands for name
		dns                   string // a part of the specification of the Service N-dns
		notes                 string
	}{
		{"muster", "muster", "servers=3", servers, `component":"server"`, "for pod in muster-0 muster-1 muster-2; do"},
		{long, long[:50], "servers=1", servers, `component":"server"`, "for pod in " + long[:50] + "-0; do"},
		{"all", "all-muster", "clients=true,etcd=true,zookeeper=true,bridge=true",
			servers + " daemonsets/N-client secrets/N-bridge serviceaccounts/N-bridge services/N-etcd services/N-zookeeper", `component":"server"`, "muster bridge set"},
		{"own", "own-muster", "serverSecret=mine", strings.Replace(servers, "secrets/N-client secrets/N-server", "", 1), `component":"server"`, "get secret mine "},
		{"clients", "clients-muster", "servers=0,clients=true,clientSecret=mine",
			"daemonsets/N-client services/N-dns services/N-dns-fallback", `component":"client"`, "plain HTTP"},
		{"dns", "dns-muster", "servers=0,domain=example,dnsServers={192.0.2.1,192.0.2.2}", "endpointslices/N-dns services/N-dns", `"IPv4"`, "'example {"},
	} {
		if notes := k.install(t, namespace, c.release, c.values); !strings.Contains(notes, c.notes) {
			t.Errorf("with %s, the notes lack %q:\n%s", c.values, c.notes, notes)
		}
		want := slices.Sorted(strings.FieldsSeq(strings.ReplaceAll(c.objects, "N", c.name)))
		if got := k.objects(t, namespace, c.release); !slices.Equal(got, want) {
			t.Errorf("with %s, got the objects\n%q, want\n%q", c.values, got, want)
		}
		k.expectParts(t, "/api/v1/namespaces/"+namespace+"/services/"+c.name+"-dns", c.dns)
	}
	k.expectParts(t, "/apis/discovery.k8s.io/v1/namespaces/"+namespace+"/endpointslices?labelSelector=kubernetes.io/service-name=dns-muster-dns",
		`["192.0.2.1"]`, `["192.0.2.2"]`, `{"name":"dns-udp","protocol":"UDP","port":8600}`)
	k.expectParts(t, "/api/v1/namespaces/"+namespace+"/services/muster-dns-fallback", `"publishNotReadyAddresses":true`)
	k.expectParts(t, "/apis/apps/v1/namespaces/"+namespace+"/statefulsets/muster",
		`"image":"muster:`+version.Muster+`"`, `"topologyKey":"kubernetes.io/hostname"`)
	k.expectParts(t, "/apis/apps/v1/namespaces/"+namespace+"/daemonsets/clients-muster-client",
		`"hostNetwork":true`, `"secretName":"mine"`, `"path":"/var/lib/muster-modes-clients-muster"`)

	if output, err := k.tryInstall(t, namespace, "clients", "servers=0,dnsServers={192.0.2.1}"); err == nil || !strings.Contains(output, "delete that Service first") {
		t.Errorf("a switch from client agents to dnsServers returned %v:\n%s", err, output)
	}

	// This API server has no range for IPv6 Services, so it cannot accept these objects.
	output, err := k.helm(t, "template", "muster", chartDir, "--set", "servers=0,dnsServers={2001:db8::1}")
	if err != nil || !strings.Contains(output, "ipFamilies: [IPv6]") || !strings.Contains(output, "addressType: IPv6") {
		t.Errorf("with an IPv6 server, got %v:\n%s", err, output)
	}
}

// checkChartSecrets follows the generated Secrets through the life of a release.
func checkChartSecrets(t *testing.T, k *kubeCluster, namespace string) {
	const values = "datacenter=east,domain=example"
	read := func() [2]string {
		return [2]string{string(k.secret(t, namespace, "muster-server")["secret"]), string(k.secret(t, namespace, "muster-client")["secret"])}
	}
	uninstall := func() {
		if output, err := k.helm(t, "uninstall", "--namespace", namespace, "muster"); err != nil {
			t.Fatalf("%v\n%s", err, output)
		}
	}
	k.install(t, namespace, "muster", values)
	first := read()
	var client map[string]any
	if err := json.Unmarshal([]byte(first[1]), &client); err != nil {
		t.Fatal(err)
	}
	if got, want := slices.Sorted(maps.Keys(client)), []string{"certificate", "datacenter", "domain", "gossip_key", "servers", "token"}; !slices.Equal(got, want) {
		t.Errorf("the clients' secret has the fields %q, want %q", got, want)
	}
	if client["datacenter"] != "east" || client["domain"] != "example" {
		t.Errorf("the clients' secret is for %v and %v", client["datacenter"], client["domain"])
	}
	for _, name := range []string{"muster-server", "muster-client"} {
		k.expectParts(t, "/api/v1/namespaces/"+namespace+"/secrets/"+name, `"immutable":true`)
	}

	k.install(t, namespace, "muster", values, "servers=5,image.tag=next")
	if read() != first {
		t.Error("an upgrade has changed the Secrets")
	}
	k.expectRefusal(t, namespace, values+",servers=3", "keep servers=5")
	k.expectRefusal(t, namespace, "servers=5,domain=example", "set datacenter=east")

	uninstall()
	if got := k.objects(t, namespace, "muster"); !slices.Equal(got, []string{"secrets/muster-client", "secrets/muster-server"}) {
		t.Errorf("an uninstall has left %q", got)
	}
	k.install(t, namespace, "muster", values, "servers=5")
	if read() != first {
		t.Error("an uninstall and a new installation have changed the Secrets")
	}

	k.awaitStatus(t, kubeAdminToken, "/api/v1/namespaces/"+namespace+"/persistentvolumeclaims/data-muster-0", http.StatusOK)
	uninstall()
	k.must(t, "DELETE", "/api/v1/namespaces/"+namespace+"/secrets/muster-server", "", nil)
	k.expectRefusal(t, namespace, values, "the Secret muster-server is missing")
}

// checkChartScheduling checks that the values for the pods reach both kinds of pods.
func checkChartScheduling(t *testing.T, k *kubeCluster, namespace string) {
	values := []string{"clients=true,image.repository=registry.example/muster,image.tag=next,imagePullSecrets[0].name=registry",
		"server.storage.size=20Gi,server.storage.className=fast,client.hostPath=/srv/muster",
		"server.topologySpreadConstraints[0].topologyKey=zone,server.topologySpreadConstraints[0].maxSkew=1",
		"server.topologySpreadConstraints[0].whenUnsatisfiable=DoNotSchedule,server.topologySpreadConstraints[0].labelSelector.matchLabels.a=b"}
	for _, component := range []string{"server", "client"} {
		for _, value := range []string{"nodeSelector.pool=" + component, "tolerations[0].operator=Exists", "priorityClassName=high", "resources.limits.memory=2Gi",
			"affinity.podAffinity.requiredDuringSchedulingIgnoredDuringExecution[0].topologyKey=rack",
			"affinity.podAffinity.requiredDuringSchedulingIgnoredDuringExecution[0].labelSelector.matchLabels.a=b"} {
			values = append(values, component+"."+value)
		}
	}
	k.install(t, namespace, "muster", values...)
	both := []string{`"image":"registry.example/muster:next"`, `"imagePullSecrets":[{"name":"registry"}]`, `"tolerations":[{"operator":"Exists"}]`,
		`"priorityClassName":"high"`, `"limits":{"memory":"2Gi"}`, `"topologyKey":"rack"`}
	apps := "/apis/apps/v1/namespaces/" + namespace
	k.expectParts(t, apps+"/statefulsets/muster", append(both, `"pool":"server"`, `"storage":"20Gi"`, `"storageClassName":"fast"`,
		`"topologyKey":"zone"`, `"topologyKey":"kubernetes.io/hostname"`)...)
	k.expectParts(t, apps+"/daemonsets/muster-client", append(both, `"pool":"client"`, `"path":"/srv/muster"`)...)
}

func checkChartMistakes(t *testing.T, k *kubeCluster, namespace string) {
	for values, want := range map[string]string{
		"servers=2":                                    "/servers",
		"replicas=3":                                   "replicas",
		"datacenter=a.b":                               "/datacenter",
		"servers=0":                                    "nothing to install",
		"servers=0,clients=true":                       "requires clientSecret",
		"serverSecret=mine,clients=true":               "requires clientSecret",
		"servers=0,bridge=true,etcd=true":              "etcd applies only to servers",
		"dnsServers={192.0.2.1}":                       "requires servers=0",
		"servers=0,dnsServers={muster.example}":        "/dnsServers/0",
		"servers=0,dnsServers={192.0.2.1,2001:db8::1}": "both IPv4 and IPv6",
	} {
		k.expectRefusal(t, namespace, values, want)
	}
}

func (k *kubeCluster) expectRefusal(t *testing.T, namespace, values, want string) {
	t.Helper()
	if output, err := k.tryInstall(t, namespace, "muster", values); err == nil || !strings.Contains(output, want) {
		t.Errorf("with %s, got %v, want an error with %q:\n%s", values, err, want, output)
	}
}

// expectParts checks that the JSON of an object contains each of the parts.
func (k *kubeCluster) expectParts(t *testing.T, path string, parts ...string) {
	t.Helper()
	var object json.RawMessage
	k.must(t, "GET", path, "", &object)
	for _, part := range parts {
		if !bytes.Contains(object, []byte(part)) {
			t.Errorf("%s lacks %s:\n%s", path, part, object)
		}
	}
}

// secret returns the files of a Secret.
func (k *kubeCluster) secret(t *testing.T, namespace, name string) map[string][]byte {
	t.Helper()
	var secret struct{ Data map[string][]byte }
	k.must(t, "GET", "/api/v1/namespaces/"+namespace+"/secrets/"+name, "", &secret)
	return secret.Data
}

// objects returns the sorted names of a release's objects, as in "services/muster". It finds them
// by their standard labels, and omits the EndpointSlices that Kubernetes derives from Services.
func (k *kubeCluster) objects(t *testing.T, namespace, release string) (names []string) {
	t.Helper()
	selector := "?labelSelector=app.kubernetes.io/name=muster,app.kubernetes.io/instance=" + release + ",helm.sh/chart=muster-" + version.Muster +
		",endpointslice.kubernetes.io/managed-by!=endpointslice-controller.k8s.io"
	for group, kinds := range map[string][]string{
		"/api/v1": {"secrets", "serviceaccounts", "services"}, "/apis/apps/v1": {"daemonsets", "statefulsets"},
		"/apis/discovery.k8s.io/v1": {"endpointslices"}, "/apis/policy/v1": {"poddisruptionbudgets"},
	} {
		for _, kind := range kinds {
			var list struct {
				Items []struct{ Metadata struct{ Name string } }
			}
			k.must(t, "GET", group+"/namespaces/"+namespace+"/"+kind+selector, "", &list)
			for _, item := range list.Items {
				names = append(names, kind+"/"+item.Metadata.Name)
			}
		}
	}
	slices.Sort(names)
	return names
}
