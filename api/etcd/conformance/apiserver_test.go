package conformance

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"
)

// object holds the fields of Kubernetes objects and lists that the test reads.
type object struct {
	Metadata struct{ Name, ResourceVersion, Continue string }
	Items    []object
}

// A kube-apiserver with a client certificate keeps serving, and its watches lose nothing, when Muster's
// leader is killed.
func TestKubeAPIServer(t *testing.T) {
	t.Parallel()
	nodes, client, url := startKubernetes(t)
	configMaps := url + "/api/v1/namespaces/default/configmaps"
	var empty object
	check(t, request(testContext(t), client, "GET", configMaps, "", &empty))
	watch, err := send(testContext(t), client, "GET", configMaps+"?watch=1&resourceVersion="+empty.Metadata.ResourceVersion, "")
	check(t, err)
	defer watch.Body.Close()

	var created []string
	var slowest time.Duration
	failures := 0
	for i := range 60 {
		if i == 20 {
			nodes[musterLeader(t, nodes)].Kill(t)
		}
		name, began := fmt.Sprintf("map-%02d", i), time.Now()
		eventually(t, func(ctx context.Context) error {
			// As with etcd, a write during the failover can have an unknown outcome.
			err := request(ctx, client, "POST", configMaps, fmt.Sprintf(`{"metadata": {"name": %q}}`, name), nil)
			if err == nil || strings.Contains(err.Error(), "AlreadyExists") {
				return nil
			}
			failures++
			return err
		})
		created, slowest = append(created, name), max(slowest, time.Since(began))
	}
	t.Logf("%d requests failed; the slowest write took %v", failures, slowest)

	events := json.NewDecoder(watch.Body)
	for _, name := range created {
		var event struct {
			Type   string
			Object object
		}
		if err := events.Decode(&event); err != nil || event.Type != "ADDED" || event.Object.Metadata.Name != name {
			t.Fatalf("got the event %+v, %v; want %s added", event, err, name)
		}
	}
	if listed := listInPages(t, client, configMaps); !slices.Equal(listed, created) {
		t.Errorf("listed %v, want %v", listed, created)
	}
	// List a resource that has not changed. kube-apiserver can serve such a consistent list only
	// after a progress notification on its watch.
	check(t, request(testContext(t), client, "GET", url+"/api/v1/secrets", "", nil))
	eventually(t, func(ctx context.Context) error { return request(ctx, client, "GET", url+"/readyz", "", nil) })
}

func listInPages(t *testing.T, client *http.Client, url string) (names []string) {
	for next := ""; ; {
		var page object
		check(t, request(testContext(t), client, "GET", url+"?limit=25&continue="+next, "", &page))
		for _, item := range page.Items {
			names = append(names, item.Metadata.Name)
		}
		if next = page.Metadata.Continue; next == "" {
			return names
		}
	}
}

// startKubernetes starts a kube-apiserver that uses a leader, a follower and a client agent.
func startKubernetes(t *testing.T) (nodes []*node, client *http.Client, url string) {
	musterCert, musterKey, _ := selfSigned(t, "muster")
	cert, key, pool := selfSigned(t, "kube-apiserver")
	nodes = startMuster(t, 3, 1, denyByDefault+fmt.Sprintf(`
tls { etcd { enabled = true verify_incoming = true ca_file = %q cert_file = %q key_file = %q } }
etcd { certificate_tokens { "kube-apiserver" = %q } }
`, cert, musterCert, musterKey, accessorID))
	createToken(t, nodes[0], "")
	port := freePort(t)
	start(t, "kube-apiserver",
		fmt.Sprintf("--etcd-servers=https://%s,https://%s,https://%s", nodes[0].endpoint, nodes[1].endpoint, nodes[3].endpoint),
		"--etcd-cafile", musterCert, "--etcd-certfile", cert, "--etcd-keyfile", key,
		"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", fmt.Sprint("--secure-port=", port), "--endpoint-reconciler-type=none",
		"--tls-cert-file", cert, "--tls-private-key-file", key, "--service-cluster-ip-range=10.0.0.0/24",
		"--service-account-issuer=test", "--service-account-key-file", key, "--service-account-signing-key-file", key,
		"--authorization-mode=RBAC", "--token-auth-file", writeFile(t, "tokens.csv", []byte(managementToken+",admin,1,system:masters\n")))
	client, url = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool}}}, "https://"+loopback(port)
	for _, path := range []string{"/api/v1/namespaces/default", "/readyz"} {
		eventually(t, func(ctx context.Context) error { return request(ctx, client, "GET", url+path, "", nil) })
	}
	return nodes, client, url
}
