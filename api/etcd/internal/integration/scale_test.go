package integration_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/health/check"
)

const rootSecret, appSecret = "11111111-1111-4111-8111-111111111111", "21111111-1111-4111-8111-111111111111"

// startWithToken starts a server on which appSecret may write below /a/ and /b/, except /b/secret.
func startWithToken(t testing.TB) *agenttest.Agent {
	a := agenttest.Start(t, agenttest.Etcd(), agenttest.Token(rootSecret), agenttest.HCL(
		`acl { enabled = true, default_policy = "deny", tokens { initial_management = "`+rootSecret+`" } }`))
	a.Put(t, "/v1/acl/policy", fmt.Sprintf(`{"Name": "app", "Rules": %q}`,
		`etcd_key_prefix "/a/" { policy = "write" } etcd_key_prefix "/b/" { policy = "write" } etcd_key "/b/secret" { policy = "deny" }`))
	a.Put(t, "/v1/acl/token", `{"SecretID": "`+appSecret+`", "Policies": [{"Name": "app"}]}`)
	return a
}

func TestConcurrentWritesKeepTheirOwnOutcomes(t *testing.T) {
	ctx := metadata.AppendToOutgoingContext(runParallel(t), "token", appSecret)
	c := dial(t, startWithToken(t))
	var writers sync.WaitGroup
	var revisions sync.Map
	for w := range 32 {
		writers.Go(func() {
			for range 20 {
				r, err := c.Put(ctx, &pb.PutRequest{Key: fmt.Append(nil, "/a/", w)})
				if _, taken := revisions.LoadOrStore(r.GetHeader().GetRevision(), true); err != nil || taken {
					t.Errorf("got %v, %v", r, err)
				}
				if expect(t, c.put(ctx, "/a/leased", 0, 7), rpctypes.ErrGRPCLeaseNotFound); w == 0 {
					expect(t, c.put(ctx, "/c", 0, 0), rpctypes.ErrGRPCPermissionDenied)
				}
			}
		})
	}
	writers.Wait()
}

func TestLeaseNeedsAllItsKeys(t *testing.T) {
	ctx, c := runParallel(t), dial(t, startWithToken(t))
	root, app := metadata.AppendToOutgoingContext(ctx, "token", rootSecret), metadata.AppendToOutgoingContext(ctx, "token", appSecret)
	for extra, want := range map[string]error{"/b/x": nil, "/a0": rpctypes.ErrGRPCPermissionDenied, "/b/secret": rpctypes.ErrGRPCPermissionDenied} {
		lease := must(c.LeaseGrant(root, &pb.LeaseGrantRequest{TTL: 600})).ID
		for _, key := range []string{"/a/1", "/a/2", "/b/s", "/b/secret2", extra} {
			expect(t, c.put(root, key, 0, lease), nil)
		}
		expect(t, c.put(app, "/a/3", 0, lease), want)
	}
}

func TestGrowthIsRefusedAtTheMemoryLimit(t *testing.T) {
	ctx := runParallel(t)
	cluster := agenttest.StartCluster(t, 1, 0, agenttest.Etcd(), agenttest.HCL(`limits { memory_bytes = 67108864 }`))
	a := cluster.Servers[0]
	c := dial(t, a)
	a.Put(t, "/v1/catalog/register", `{"Node": "n", "Address": "192.0.2.1", "Check": {"Name": "c"}}`)
	var err error
	for i := 0; i < 20 && err == nil; i++ {
		err = c.put(ctx, fmt.Sprint(i), 1<<20, 0)
	}
	expectText(t, err, codes.ResourceExhausted, "a memory limit of 67108864 bytes (limits.memory_bytes)")
	if status, body, _ := a.Do(ctx, "PUT", "/v1/kv/a", nil); status != http.StatusServiceUnavailable || !strings.Contains(body, "limits.memory_bytes") {
		t.Errorf("a new key: %d %s", status, body)
	}
	a.Put(t, "/v1/catalog/register", `{"Node": "n", "Address": "192.0.2.1", "Check": {"Name": "c", "Output": "`+strings.Repeat("x", 4000)+`"}}`)
	expect(t, errOf(c.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("0"), RangeEnd: []byte("a")})), nil)
}

func TestGatewayRejectsRebinding(t *testing.T) {
	ctx, a, _ := start(t)
	for host, want := range map[string]int{"www.example.com": http.StatusForbidden, "localhost": http.StatusOK} {
		r := must(http.NewRequestWithContext(ctx, "POST", "http://"+a.EtcdAddr()+"/v3/kv/put", strings.NewReader(`{"key": "YQ=="}`)))
		r.Host = strings.Replace(a.EtcdAddr(), "127.0.0.1", host, 1)
		r.Header.Set("Origin", "http://"+r.Host)
		response := must(http.DefaultClient.Do(r))
		if response.Body.Close(); response.StatusCode != want {
			t.Errorf("%s: got %s", host, response.Status)
		}
	}
}

func TestSharedChecksGetOnlyTheStatus(t *testing.T) {
	ctx, a, c := start(t)
	for request, want := range map[string]int{"POST /v3/kv/put": http.StatusForbidden, "GET /health": http.StatusOK, "GET /livez": http.StatusOK} {
		method, path, _ := strings.Cut(request, " ")
		r := must(http.NewRequestWithContext(ctx, method, "http://"+a.EtcdAddr()+path, strings.NewReader(`{"key": "YQ=="}`)))
		r.Header.Set(check.SharedHeader, "1")
		response := must(http.DefaultClient.Do(r))
		if response.Body.Close(); response.StatusCode != want {
			t.Errorf("%s: got %s", request, response.Status)
		}
	}
	// Over TLS, an HTTP check uses HTTP/2, and can therefore make a gRPC call.
	_, err := c.Put(metadata.AppendToOutgoingContext(ctx, check.SharedHeader, "1"), &pb.PutRequest{Key: []byte("a")})
	if status.Code(err) != codes.PermissionDenied {
		t.Errorf("a gRPC call: got %v", err)
	}
}
