package integration_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	cluster "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	eds "github.com/envoyproxy/go-control-plane/envoy/config/endpoint/v3"
	listener "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/api/xds/internal/xdstest"
	"github.com/muster-sd/muster/internal/testenv"
)

const (
	typeListener   = "type.googleapis.com/envoy.config.listener.v3.Listener"
	typeCluster    = "type.googleapis.com/envoy.config.cluster.v3.Cluster"
	typeAssignment = "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment"
)

type request = discovery.DiscoveryRequest

// client is an xDS stream on its own connection.
type client struct {
	t testing.TB
	discovery.AggregatedDiscoveryService_StreamAggregatedResourcesClient
}

func dial(t testing.TB, a *agenttest.Agent, options ...grpc.DialOption) discovery.AggregatedDiscoveryServiceClient {
	t.Helper()
	conn, err := grpc.NewClient(a.XDSAddr(), append([]grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}, options...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return discovery.NewAggregatedDiscoveryServiceClient(conn)
}

// open starts a stream with a request and header pairs.
func open(t testing.TB, to discovery.AggregatedDiscoveryServiceClient, first *request, headers ...string) *client {
	t.Helper()
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(t.Context(), headers...), 2*time.Minute)
	t.Cleanup(cancel)
	stream, err := to.StreamAggregatedResources(ctx)
	if err != nil {
		t.Fatal(err)
	}
	_ = stream.Send(first) // Recv reports the error
	return &client{t, stream}
}

func assignments(names ...string) *request {
	return &request{TypeUrl: typeAssignment, ResourceNames: names}
}

func (c *client) next() *discovery.DiscoveryResponse {
	c.t.Helper()
	response, err := c.Recv()
	if err != nil {
		c.t.Fatal(err)
	}
	return response
}

func (c *client) describe(resource *anypb.Any) string {
	var a eds.ClusterLoadAssignment
	if err := resource.UnmarshalTo(&a); err != nil {
		c.t.Fatal(err)
	}
	return strings.TrimSpace(a.ClusterName + " " + xdstest.Describe(c.t, &a))
}

// expect checks that the next assignments that arrive are those in want, in any order.
func (c *client) expect(want ...string) {
	c.t.Helper()
	var got []string
	for len(got) < len(want) {
		for _, resource := range c.next().Resources {
			got = append(got, c.describe(resource))
		}
	}
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		c.t.Fatalf("got %q, want %q", got, want)
	}
}

func (c *client) expectError(code codes.Code, text string) {
	c.t.Helper()
	if response, err := c.Recv(); status.Code(err) != code || !strings.Contains(err.Error(), text) {
		c.t.Errorf("got %v, %v; want %v with %q", response, err, code, text)
	}
}

func register(t testing.TB, a *agenttest.Agent, port int, fields string) {
	t.Helper()
	a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": "host", "Address": "10.0.0.1", "Service": {"Service": "web", "ID": "web-%d", "Port": %[1]d %s}}`, port, fields))
}

func expectText(t *testing.T, a *agenttest.Agent, path, want string) {
	t.Helper()
	agenttest.Eventually(t, path, func() error {
		if _, body, err := a.Do(t.Context(), http.MethodGet, path, nil); !strings.Contains(body, want) {
			return fmt.Errorf("got %.300s, %v; want %q", body, err, want)
		}
		return nil
	})
}

func TestResources(t *testing.T) {
	t.Parallel()
	var log agenttest.Buffer
	a := agenttest.Start(t, agenttest.XDS(), agenttest.Log(&log))
	c := open(t, dial(t, a), &request{TypeUrl: "type.googleapis.com/envoy.config.route.v3.RouteConfiguration", ResourceNames: []string{"web"}})
	for _, r := range []*request{nil, {TypeUrl: typeListener}, {TypeUrl: typeCluster, ResourceNames: []string{"*"}}} {
		if r != nil {
			_ = c.Send(r)
		}
		if got := c.next(); len(got.Resources) > 0 {
			t.Errorf("%v: got %v, want an empty response", r, got)
		}
	}
	for _, typeURL := range []string{typeListener, typeCluster} {
		_ = c.Send(&request{TypeUrl: typeURL, ResourceNames: []string{"web", "v2.web", "web"}})
		got := c.next()
		if got.TypeUrl != typeURL || len(got.Resources) != 2 {
			t.Fatalf("got %v", got)
		}
		for resource := got.Resources[0]; resource != nil; {
			m, err := resource.UnmarshalNew()
			if err != nil || m.(interface{ ValidateAll() error }).ValidateAll() != nil {
				t.Fatalf("invalid resource %v: %v", m, err)
			}
			l, _ := m.(*listener.Listener)
			resource = l.GetApiListener().GetApiListener()
		}
		_ = c.Send(&request{TypeUrl: typeURL, ResourceNames: []string{"v2.web", "web"}, ResponseNonce: got.Nonce})
	}

	_ = c.Send(assignments("web", "v.2.WEB", "v2."))
	c.expect("web", "v.2.WEB", "v2.")
	register(t, a, 1, "")
	c.expect("web 0//1=1[1]")
	register(t, a, 3, `, "Address": "db.example.com"`)
	expectText(t, a, "/v1/catalog/why/web", "xDS omits it, because its address is a host name")
	register(t, a, 2, `, "Tags": ["v.2"]`)
	c.expect("web 0//1=2[1 2]", "v.2.WEB 0//1=1[2]")

	// If the client rejects a version of an assignment, the agent does not send that version again.
	nack := assignments("web")
	nack.ResponseNonce, nack.ErrorDetail = "1", status.New(codes.InvalidArgument, "too round").Proto()
	_ = c.Send(nack)
	expectText(t, a, "/v1/agent/metrics?format=prometheus", "muster_xds_rejected_total 1")
	if !strings.Contains(log.String(), "too round") {
		t.Error("the rejection was not logged")
	}
	a.Put(t, "/v1/traffic/web", `{"Weights": [{"Tag": "v.2", "Weight": 0}]}`)
	c.expect("web 0//1=1[1]")

	a.Put(t, "/v1/catalog/register", `{"Node": "host", "Address": "10.0.0.1", "Check": {"CheckID": "disk", "Status": "warning"}}`)
	onlyPassing, err := a.Load(`dns_config { only_passing = true }`)
	if err == nil {
		_, err = a.Reload(onlyPassing)
	}
	if err != nil {
		t.Fatal(err)
	}
	c.expect("web")
}

func TestZoneOfTheClient(t *testing.T) {
	t.Parallel()
	a := agenttest.Start(t, agenttest.XDS(), agenttest.HCL(`locality { region = "r" zone = "a" }`))
	register(t, a, 1, `, "Locality": {"Region": "r", "Zone": "a"}`)
	register(t, a, 2, `, "Locality": {"Region": "r", "Zone": "b"}`)
	a.Put(t, "/v1/traffic/web", `{"PreferZone": true}`)
	open(t, dial(t, a), assignments("web")).expect("web 0/a/1=1[1] 1/b/1-1=1[2]")
	inB := assignments("web")
	inB.Node = &core.Node{Locality: &core.Locality{Zone: "b"}}
	open(t, dial(t, a), inB).expect("web 0/b/1=1[2] 1/a/1-1=1[1]")
}

func TestInvalidRequests(t *testing.T) {
	t.Parallel()
	a := agenttest.Start(t, agenttest.XDS())
	to := dial(t, a)
	open(t, to, &request{}).expectError(codes.InvalidArgument, "no type_url")
	open(t, to, assignments(make([]string, 1001)...)).expectError(codes.InvalidArgument, "limit is 1000 resource names, got 1001")
	open(t, to, assignments(strings.Repeat("x", 513))).expectError(codes.InvalidArgument, "512 bytes, got 513")
	open(t, to, &request{VersionInfo: strings.Repeat("x", 1<<20)}).expectError(codes.ResourceExhausted, "1048576")
	c := open(t, to, assignments("web"))
	c.expect("web")
	_ = c.SendMsg(wrapperspb.Bytes([]byte{0xff})) // a version_info that is not UTF-8
	c.expectError(codes.Internal, "unmarshal")
	expectText(t, a, "/v1/agent/metrics?format=prometheus", "muster_xds_streams 0")

	// A connection that sends nothing does not delay the agent's stop.
	silent, err := net.Dial("tcp", a.XDSAddr())
	if err == nil {
		defer silent.Close()
		_, err = silent.Read(make([]byte, 1))
	}
	if err != nil || a.Stop() != nil {
		t.Error(err, a.Stop())
	}
}

func TestACLs(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	const management, reader = "11111111-2222-4333-8444-000000000000", "11111111-2222-4333-8444-000000000001"
	var log agenttest.Buffer
	cluster := agenttest.StartCluster(t, 1, 1, agenttest.XDS(), agenttest.Log(&log), agenttest.Token(management), agenttest.HCL(`log_level = "debug"
		acl { enabled = true, default_policy = "deny", tokens { initial_management = "`+management+`", agent = "`+management+`" } }`))
	a := cluster.Clients[0]
	register(t, a, 1, "")
	a.Put(t, "/v1/acl/token", `{"AccessorID": "`+reader[:35]+`2", "SecretID": "`+reader+`", "ServiceIdentities": [{"ServiceName": "shop"}]}`)
	withToken := func(token any) *request {
		r := assignments("web")
		fields, _ := structpb.NewStruct(map[string]any{"token": token})
		r.Node = &core.Node{Metadata: fields}
		return r
	}
	to := dial(t, a)
	anonymous, inMetadata := open(t, to, assignments("web")), open(t, to, withToken(reader))
	anonymous.expect("web")
	if !strings.Contains(log.String(), "lacks permission 'service:read' on") {
		t.Error("the missing permission was not logged")
	}
	inMetadata.expect("web 0//1=1[1]")
	open(t, to, withToken("wrong"), "x-consul-token", reader).expect("web 0//1=1[1]")
	open(t, to, withToken("wrong")).expectError(codes.Unauthenticated, "ACL not found")
	open(t, to, withToken(7)).expectError(codes.InvalidArgument, "must be a string")

	a.Put(t, "/v1/agent/token/default", `{"Token": "`+management+`"}`)
	anonymous.expect("web 0//1=1[1]")
	if code, body, err := a.Do(t.Context(), http.MethodDelete, "/v1/acl/token/"+reader[:35]+"2", nil); code != http.StatusOK {
		t.Fatal(code, body, err)
	}
	inMetadata.expectError(codes.Unauthenticated, "ACL not found")
	if strings.Contains(log.String(), reader) {
		t.Error("the log contains a secret")
	}
}

func TestTLSAndConnectionLimit(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	ca := certstest.NewAuthority(t, "ca")
	pair := ca.Issue(t, "agent")
	cluster := agenttest.StartCluster(t, 1, 0)
	settings := agenttest.HCL(fmt.Sprintf(`limits { xds_max_conns_per_client = 2 }
		tls { xds { enabled = true, verify_incoming = true, ca_file = %q, cert_file = %q, key_file = %q } }`, ca.Cert, pair.Cert, pair.Key))
	a := cluster.AddClient("c1", agenttest.XDS(), settings)
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	pem, _ := os.ReadFile(ca.Cert)
	config.RootCAs.AppendCertsFromPEM(pem)
	secure := func() discovery.AggregatedDiscoveryServiceClient {
		return dial(t, a, grpc.WithTransportCredentials(credentials.NewTLS(config)), grpc.WithDisableRetry())
	}
	refused := func(what string) {
		t.Helper()
		conn, err := tls.Dial("tcp", a.XDSAddr(), config)
		if err == nil {
			defer conn.Close()
			_, err = conn.Read(make([]byte, 1))
		}
		if err == nil {
			t.Errorf("%s was served", what)
		}
	}
	refused("a client without a certificate")
	a = cluster.AddClient("c2", agenttest.XDS(), settings) // the first agent may still count the refused connection
	own, err := tls.LoadX509KeyPair(pair.Cert, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	config.Certificates = []tls.Certificate{own}
	for range 2 {
		open(t, secure(), assignments("web")).expect("web")
	}
	expectText(t, a, "/v1/agent/metrics?format=prometheus", "muster_xds_connections 2")
	refused("a third connection")
}

// Without a quorum, clients keep their endpoints and new clients get them.
func TestOutage(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	cluster := agenttest.StartCluster(t, 3, 1, agenttest.XDS())
	a := cluster.Clients[0]
	register(t, a, 1, "")
	for _, server := range cluster.Servers {
		expectText(t, server, "/v1/health/service/web", "web-1")
	}
	c := open(t, dial(t, a), assignments("web"))
	c.expect("web 0//1=1[1]")
	for i, server := range cluster.Servers {
		if i == 2 {
			open(t, dial(t, a), assignments("WEB")).expect("WEB 0//1=1[1]")
		}
		if err := server.Stop(); err != nil {
			t.Fatal(err)
		}
	}
	late := open(t, dial(t, a), assignments("Web"))
	for _, server := range cluster.Servers {
		server.Rerun()
	}
	cluster.Leader()
	late.expect("Web 0//1=1[1]")
	register(t, cluster.Leader(), 2, "")
	c.expect("web 0//1=2[1 2]")
}

// When an agent leaves the cluster, its instances are deregistered. The xDS clients of that agent
// must not receive an empty assignment as a result.
func TestLeavingAgent(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	cluster := agenttest.StartCluster(t, 3, 1, agenttest.XDS())
	for _, a := range []*agenttest.Agent{cluster.Clients[0], cluster.Followers()[0]} {
		a.Put(t, "/v1/agent/service/register", `{"Name": "on-`+a.Name+`", "Port": 1}`)
		expectText(t, a, "/v1/health/service/on-"+a.Name, "serfHealth")
		c := open(t, dial(t, a), assignments("on-"+a.Name))
		c.expect("on-" + a.Name + " 0//1=1[1]")
		a.Put(t, "/v1/agent/leave", "")
		c.expectError(codes.Unavailable, "")
	}
}

// A client that stops reading skips intermediate versions, and gets the newest version when it
// reads again.
func TestSlowClient(t *testing.T) {
	t.Parallel()
	a := agenttest.Start(t, agenttest.XDS())
	for port := 1; port <= 200; port++ {
		register(t, a, port, `, "Locality": {"Region": "r", "Zone": "`+fmt.Sprintf("%0200d", port)+`"}`)
	}
	slow := open(t, dial(t, a, grpc.WithStaticStreamWindowSize(1<<16)), assignments("web"))
	fast := open(t, dial(t, a), assignments("web"))
	const changes = 50
	last := fast.next()
	for weight := 2; weight <= changes; weight++ {
		a.Put(t, "/v1/traffic/web", fmt.Sprintf(`{"Weights": [{"Weight": %d}]}`, weight))
		last = fast.next()
	}
	received := 1
	for ; slow.describe(slow.next().Resources[0]) != fast.describe(last.Resources[0]); received++ {
	}
	if received > 8 {
		t.Errorf("the server queued %d of %d versions", received, changes)
	}
}

// Envoy repeats its request for a cluster that is warming, and waits for the response.
func TestRepeatedRequestIsAnswered(t *testing.T) {
	t.Parallel()
	a := agenttest.Start(t, agenttest.XDS())
	register(t, a, 1, "")
	c := open(t, dial(t, a), assignments("web"))
	first, ack := c.next(), assignments("web")
	ack.VersionInfo, ack.ResponseNonce = first.VersionInfo, first.Nonce
	_, _ = c.Send(ack), c.Send(ack)
	c.expect("web 0//1=1[1]")
}

func TestEndpointsOutsideADS(t *testing.T) {
	t.Parallel()
	a := agenttest.Start(t, agenttest.XDS())
	register(t, a, 1, "")
	conn, err := grpc.NewClient(a.XDSAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	stream, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, "/envoy.service.endpoint.v3.EndpointDiscoveryService/StreamEndpoints")
	if err != nil {
		t.Fatal(err)
	}
	c := &client{t, &grpc.GenericClientStream[request, discovery.DiscoveryResponse]{ClientStream: stream}}
	_ = c.Send(&request{ResourceNames: []string{"web"}}) // the gRPC service implies the resource type
	c.expect("web 0//1=1[1]")
	register(t, a, 2, "")
	c.expect("web 0//1=2[1 2]")
}

func TestClustersAllowManyCalls(t *testing.T) {
	t.Parallel()
	response := open(t, dial(t, agenttest.Start(t, agenttest.XDS())), &request{TypeUrl: typeCluster, ResourceNames: []string{"web"}}).next()
	var c cluster.Cluster
	if err := response.Resources[0].UnmarshalTo(&c); err != nil || c.GetCircuitBreakers().GetThresholds()[0].GetMaxRequests().GetValue() < 1<<20 {
		t.Errorf("got %v, %v", &c, err)
	}
}
