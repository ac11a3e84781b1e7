package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

const (
	// recordedKubernetesAddress is where the recorded bridges look for their API server. It is part of the
	// recorded data, so it cannot be chosen anew. The port is below those of the kernel and of agenttest.Ports.
	recordedKubernetesAddress = "127.0.0.1:11443"

	kubernetesStubJWT = "fixture.reader.jwt"
)

// kubernetesStub is an API server on which every namespace has one Service, NAMESPACE-pods, with one endpoint.
// It has the same certificate in every run.
type kubernetesStub struct{ url, certificate string }

// startKubernetesStub starts a kubernetesStub at address. If another test process is using the
// address, it waits until the address is free.
func startKubernetesStub(t *testing.T, address string) kubernetesStub {
	t.Helper()
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	// The certificate is the same in every run, because an Ed25519 signature uses no randomness.
	certificate, err := x509.CreateCertificate(nil, template, template, issuerKey().Public(), issuerKey())
	if err != nil {
		t.Fatal(err)
	}
	server := &httptest.Server{
		Config: &http.Server{Handler: http.HandlerFunc(serveKubernetesStub)},
		TLS:    &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: issuerKey()}}},
	}
	eventually(t, 5*settleLimit, address+" is free for the Kubernetes API server", func(context.Context) (err error) {
		server.Listener, err = net.Listen("tcp", address)
		return err
	})
	server.StartTLS()
	t.Cleanup(func() { server.Config.Close() }) // unlike server.Close, it does not wait for watches
	return kubernetesStub{server.URL, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}))}
}

const (
	stubList     = `{"metadata": {"resourceVersion": "1"}, "items": [%s]}`
	stubEndpoint = `{"addresses": ["10.3.0.3"], "zone": "a"}`
)

func stubService(namespace, name string, year int) string {
	return fmt.Sprintf(`{"metadata": {"namespace": %q, "name": %q, "creationTimestamp": "%d-01-01T00:00:00Z",
		"annotations": {"consul.hashicorp.com/service-sync": "true"}}, "spec": {"ports": [{"name": "http", "port": 80}]}}`, namespace, name, year)
}

func stubSlice(namespace, service, endpoints string) string {
	return fmt.Sprintf(`{"metadata": {"namespace": %q, "name": "slice", "labels": {"kubernetes.io/service-name": %q}},
		"ports": [{"name": "http", "port": 87}], "endpoints": [%s]}`, namespace, service, endpoints)
}

func serveKubernetesStub(w http.ResponseWriter, r *http.Request) {
	_, rest, _ := strings.Cut(r.URL.Path, "/namespaces/")
	namespace, resource, _ := strings.Cut(rest, "/")
	switch {
	case (r.Header.Get("Authorization") == "Bearer "+kubernetesStubJWT) != (namespace != ""):
		w.WriteHeader(http.StatusForbidden) // that JWT reads single namespaces, and those of name claims read all
	case r.URL.Query().Has("watch"):
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	case namespace == "":
		serveNameClaim(w, r)
	case resource == "services":
		fmt.Fprintf(w, stubList, stubService(namespace, namespace+"-pods", 2020))
	default:
		fmt.Fprintf(w, stubList, stubSlice(namespace, namespace+"-pods", stubEndpoint))
	}
}

// kubernetesBridge is the name of a bridge, of its namespace and, with the suffix "-pods", of its service.
type kubernetesBridge string

func createKubernetesBridge(t *testing.T, p *proctest.Agent, stub kubernetesStub, name string) kubernetesBridge {
	t.Helper()
	sendChanges(t, p, []recordedChange{{"/v1/bridge/" + name, fmt.Sprintf(
		`{"Format":"kubernetes","Path":%q,"Token":"fixture-management","Host":%q,"CACert":%q,"ServiceAccountJWT":%q}`,
		name, stub.url, stub.certificate, kubernetesStubJWT)}})
	b := kubernetesBridge(name)
	expectPorts(t, p, b.service()+".service.consul.", 87)
	return b
}

func (b kubernetesBridge) service() string { return string(b) + "-pods" }

// use checks that the bridge still reads its API server, which it must do to restore a deregistered instance.
func (b kubernetesBridge) use(t *testing.T, p *proctest.Agent) {
	t.Helper()
	before, _, err := p.Client.Catalog().Service(b.service(), "", nil)
	if err != nil || len(before) != 1 {
		t.Fatalf("the instances of %s are %v, %v; want one", b.service(), before, err)
	}
	if _, err := p.Client.Catalog().Deregister(&api.CatalogDeregistration{Node: before[0].Node, ServiceID: before[0].ServiceID}, nil); err != nil {
		t.Fatal(err)
	}
	eventually(t, settleLimit, "the bridge registers "+b.service()+" again", func(context.Context) error {
		after, _, err := p.Client.Catalog().Service(b.service(), "", nil)
		if err == nil && (len(after) != 1 || after[0].ServiceID != before[0].ServiceID || after[0].CreateIndex <= before[0].CreateIndex) {
			err = fmt.Errorf("its instances are %v", after)
		}
		return err
	})
	expectPorts(t, p, b.service()+".service.consul.", 87)
}
