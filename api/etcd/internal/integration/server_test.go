// Package integration_test tests the etcd front end of whole agents.
package integration_test

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/internal/testenv"
)

type client struct {
	pb.KVClient
	pb.WatchClient
	pb.LeaseClient
	pb.ClusterClient
	pb.MaintenanceClient
	pb.AuthClient
	conn *grpc.ClientConn
}

func dial(t testing.TB, a *agenttest.Agent) client {
	c := must(grpc.NewClient(a.EtcdAddr(), grpc.WithTransportCredentials(insecure.NewCredentials())))
	t.Cleanup(func() { c.Close() })
	return client{pb.NewKVClient(c), pb.NewWatchClient(c), pb.NewLeaseClient(c), pb.NewClusterClient(c), pb.NewMaintenanceClient(c), pb.NewAuthClient(c), c}
}

func start(t *testing.T, options ...agenttest.Option) (context.Context, *agenttest.Agent, client) {
	ctx := runParallel(t)
	a := agenttest.Start(t, append(options, agenttest.Etcd())...)
	return ctx, a, dial(t, a)
}

func runParallel(t *testing.T) context.Context {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func errOf[T any](_ T, err error) error { return err }

func expect(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("got error %v, want %v", got, want)
	}
}

func expectText(t *testing.T, got error, code codes.Code, text string) {
	t.Helper()
	if status.Code(got) != code || !strings.Contains(got.Error(), text) {
		t.Errorf("got error %v, want %v with %q", got, code, text)
	}
}

func (c client) put(ctx context.Context, key string, size int, lease int64) error {
	return errOf(c.Put(ctx, &pb.PutRequest{Key: []byte(key), Value: make([]byte, size), Lease: lease}))
}

// watch returns a stream whose watch has been created.
func (c client) watch(ctx context.Context, key string, from int64) pb.Watch_WatchClient {
	stream := must(c.Watch(ctx))
	create := &pb.WatchCreateRequest{Key: []byte(key), StartRevision: from}
	must(0, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}))
	must(stream.Recv())
	return stream
}

func get(key, end string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte(key), RangeEnd: []byte(end)}}}
}

func repeat(n int, op *pb.RequestOp) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: slices.Repeat([]*pb.RequestOp{op}, n)}}}
}

func (c client) txn(ctx context.Context, op *pb.RequestOp) error {
	return errOf(c.Txn(ctx, op.GetRequestTxn()))
}

func TestLimits(t *testing.T) {
	ctx, _, c := start(t)
	expect(t, c.put(ctx, "a", 1<<20, 0), nil)
	expect(t, c.put(ctx, "a", 3<<19, 0), rpctypes.ErrGRPCRequestTooLarge)
	expectText(t, c.put(ctx, "a", 3<<20, 0), codes.ResourceExhausted, "larger than max")
	expect(t, c.txn(ctx, repeat(128, get("b", ""))), nil)
	expect(t, c.txn(ctx, repeat(129, get("b", ""))), rpctypes.ErrGRPCTooManyOps)
	expect(t, c.txn(ctx, repeat(30, repeat(30, repeat(30, get("b", ""))))), rpctypes.ErrGRPCTooManyOps)

	deep := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("b")}}}
	large := &pb.TxnRequest{Success: []*pb.RequestOp{deep, repeat(100, get("a", "z"))}}
	expectText(t, errOf(c.Txn(ctx, large)), codes.InvalidArgument, "limit of 33554432")
	if must(c.Range(ctx, &pb.RangeRequest{Key: []byte("b")})).Count != 0 {
		t.Error("a rejected transaction wrote a key")
	}
	for range 128 {
		deep = repeat(1, deep)
	}
	expect(t, c.txn(ctx, deep), nil)
	expect(t, c.txn(ctx, repeat(1, deep)), rpctypes.ErrGRPCTooManyOps)

	chunks := must(c.RangeStream(ctx, get("a", "z").GetRequestRange()))
	first, last := must(chunks.Recv()).RangeResponse, must(chunks.Recv()).RangeResponse
	if len(first.Kvs) != 1 || first.Header != nil || len(last.Kvs) != 1 || last.Count != 2 {
		t.Errorf("got a chunk of %d keys, and then %v", len(first.Kvs), last)
	}

	expectText(t, errOf(c.MemberAdd(ctx, &pb.MemberAddRequest{})), codes.Unimplemented, "muster join")
	expectText(t, errOf(c.UserAdd(ctx, &pb.AuthUserAddRequest{})), codes.Unimplemented, "muster acl token")
}

func TestQuotaAndAlarms(t *testing.T) {
	testenv.Long(t)
	ctx, _, c := start(t, agenttest.HCL(`etcd { quota_bytes = 10000 }`))
	must(c.Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE}))
	expect(t, c.put(ctx, "a", 0, 0), rpctypes.ErrGRPCNoSpace)
	must(c.Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, Alarm: pb.AlarmType_NOSPACE}))
	expect(t, c.put(ctx, "a", 10000, 0), nil)
	expect(t, c.put(ctx, "b", 0, 0), rpctypes.ErrGRPCNoSpace)
	if alarms := must(c.Alarm(ctx, &pb.AlarmRequest{})).Alarms; len(alarms) != 1 {
		t.Errorf("a full store has the alarms %v", alarms)
	}
	deleted := must(c.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("a")}))
	must(c.Compact(ctx, &pb.CompactionRequest{Revision: deleted.Header.Revision}))
	agenttest.Eventually(t, "the store accepts writes", func() error { return c.put(ctx, "b", 0, 0) })
}

func TestACLs(t *testing.T) {
	const rootSecret = "11111111-1111-4111-8111-111111111111"
	ctx, a, c := start(t, agenttest.Token(rootSecret), agenttest.HCL(
		`acl { enabled = true, default_policy = "deny", tokens { initial_management = "`+rootSecret+`" } }`))
	admin := func(method, path, body string) (out struct{ ID, AccessorID, SecretID string }) {
		code, text, err := a.Do(ctx, method, path, strings.NewReader(body))
		if err == nil && method == "PUT" {
			err = json.Unmarshal([]byte(text), &out)
		}
		if err != nil || code != http.StatusOK {
			t.Fatalf("%s: %d %s %v", path, code, text, err)
		}
		return out
	}
	policy := admin("PUT", "/v1/acl/policy", fmt.Sprintf(`{"Name": "app", "Rules": %q}`, `
		etcd_key_prefix "app/" { policy = "write" }
		etcd_key "app/m" { policy = "deny" }
		key_prefix "" { policy = "write" }`))
	token := admin("PUT", "/v1/acl/token", `{"Policies": [{"Name": "app"}]}`)
	login := func(password string) context.Context {
		return metadata.AppendToOutgoingContext(ctx, "token", must(c.Authenticate(ctx, &pb.AuthenticateRequest{Password: password})).Token)
	}
	root, app, denied := login(rootSecret), login(token.SecretID), rpctypes.ErrGRPCPermissionDenied
	expect(t, errOf(c.Authenticate(ctx, &pb.AuthenticateRequest{Password: "wrong"})), rpctypes.ErrGRPCAuthFailed)
	expect(t, c.put(ctx, "app/a", 0, 0), rpctypes.ErrGRPCUserEmpty)
	expect(t, c.put(app, "other", 0, 0), denied)
	expect(t, c.txn(app, repeat(1, get("app/n", "app0"))), nil)
	expect(t, c.txn(app, repeat(1, get("app/", "app0"))), denied)
	expect(t, c.txn(app, repeat(1, get("app/n", "\x00"))), denied)
	expect(t, errOf(c.Txn(app, &pb.TxnRequest{Compare: []*pb.Compare{{Key: []byte("other")}}})), denied)
	expect(t, errOf(c.Txn(app, &pb.TxnRequest{Failure: []*pb.RequestOp{repeat(1, get("other", ""))}})), denied)
	expect(t, errOf(c.Compact(app, &pb.CompactionRequest{Revision: 1})), denied)
	expect(t, errOf(c.LeaseLeases(app, &pb.LeaseLeasesRequest{})), denied)
	expect(t, errOf(must(c.Snapshot(app, &pb.SnapshotRequest{})).Recv()), denied)
	expect(t, errOf(c.LeaseGrant(ctx, &pb.LeaseGrantRequest{})), rpctypes.ErrGRPCUserEmpty)

	lease := must(c.LeaseGrant(app, &pb.LeaseGrantRequest{TTL: 600})).ID
	expect(t, c.put(app, "app/a", 0, lease), nil)
	expect(t, c.put(root, "other", 0, lease), nil)
	expect(t, c.put(app, "app/a", 0, lease), denied)
	expect(t, errOf(c.LeaseRevoke(app, &pb.LeaseRevokeRequest{ID: lease})), denied)
	expect(t, errOf(c.LeaseTimeToLive(app, &pb.LeaseTimeToLiveRequest{ID: lease, Keys: true})), denied)

	watch := c.watch(app, "app/a", 0)
	admin("DELETE", "/v1/acl/policy/"+policy.ID, "")
	expect(t, c.put(root, "app/a", 0, 0), nil)
	if r := must(watch.Recv()); !r.Canceled || r.CancelReason != denied.Error() {
		t.Errorf("a watch that lost its permission got %v", r)
	}
	admin("DELETE", "/v1/acl/token/"+token.AccessorID, "")
	expect(t, c.put(app, "app/a", 0, 0), rpctypes.ErrGRPCInvalidAuthToken)
}

func TestSnapshotRestore(t *testing.T) {
	ctx, a, c := start(t)
	expect(t, c.put(ctx, "a", 1, 0), nil)
	var file []byte
	stream := must(c.Snapshot(ctx, &pb.SnapshotRequest{}))
	for r, err := stream.Recv(); err != io.EOF; r, err = stream.Recv() {
		file = append(file, must(r, err).Blob...)
	}
	if sum := sha256.Sum256(file[:len(file)/512*512]); !bytes.HasSuffix(file, sum[:]) {
		t.Errorf("the snapshot of %d bytes does not end with its checksum", len(file))
	}
	expect(t, c.put(ctx, "a", 2, 0), nil)
	watch := c.watch(ctx, "a", 0)
	if code, text, err := a.Do(ctx, "PUT", "/v1/snapshot", bytes.NewReader(file)); code != http.StatusOK {
		t.Fatal(code, text, err)
	}
	if r := must(watch.Recv()); r.CompactRevision < 1<<32 {
		t.Errorf("after a restore, the watch got %v", r)
	}
	if r := must(c.Range(ctx, &pb.RangeRequest{Key: []byte("a")})); len(r.Kvs[0].Value) != 1 {
		t.Errorf("restored %v", r)
	}
}

func TestFollowerAndFailover(t *testing.T) {
	testenv.Long(t)
	ctx := runParallel(t)
	cluster := agenttest.StartCluster(t, 3, 0, agenttest.Etcd())
	c := dial(t, cluster.Followers()[0])
	if members := must(c.MemberList(ctx, &pb.MemberListRequest{})).Members; len(members) != 3 {
		t.Errorf("got the members %v", members)
	}
	for size := range 20 {
		expect(t, c.put(ctx, "a", size, 0), nil)
		if r := must(c.Range(ctx, &pb.RangeRequest{Key: []byte("a"), Serializable: true})); len(r.Kvs[0].Value) != size {
			t.Fatalf("a follower does not see its write %d: %v", size, r)
		}
	}
	watch, keepAlive := c.watch(ctx, "b", 0), must(c.LeaseKeepAlive(ctx))
	lease := must(c.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 4})).ID
	expect(t, c.put(ctx, "b", 0, lease), nil)
	must(watch.Recv())
	renew := func(want int64) {
		expect(t, keepAlive.Send(&pb.LeaseKeepAliveRequest{ID: lease}), nil)
		if r := must(keepAlive.Recv()); r.TTL != want {
			t.Errorf("a renewal returned %v, want TTL %d", r, want)
		}
	}
	renewed := time.Now()
	renew(4)
	expect(t, cluster.Leader().Stop(), nil)
	if e := must(watch.Recv()).Events[0]; e.Type != mvccpb.Event_DELETE || time.Since(renewed) < 4*time.Second {
		t.Errorf("got %v, %v after the renewal", e, time.Since(renewed))
	}
	renew(0)
}

func TestGateway(t *testing.T) {
	ctx, a, _ := start(t)
	do := func(route, body string, header http.Header) *http.Response {
		method, path, _ := strings.Cut(route, " ")
		request := must(http.NewRequestWithContext(ctx, method, "http://"+a.EtcdAddr()+path, strings.NewReader(body)))
		request.Header = header
		response := must(http.DefaultClient.Do(request))
		t.Cleanup(func() { response.Body.Close() })
		return response
	}
	watch := bufio.NewReader(do("POST /v3/watch", `{"create_request": {"key": "YQ=="}}`, nil).Body)
	if r := do("POST /v3/kv/put", `{"key": "YQ=="}`, http.Header{"Sec-Fetch-Site": {"cross-site"}}); r.StatusCode != http.StatusForbidden {
		t.Errorf("a cross-site request got %s", r.Status)
	}
	for _, c := range []struct {
		route, body string
		code        int
		want        string
	}{
		{"GET /version", "", 200, `"etcdserver":"3.7.0"`},
		{"GET /health", "", 200, `"health":"true"`},
		{"GET /readyz", "", 200, "ok"},
		{"GET /readyz?verbose&exclude=serializable_read", "", 200, "ok\n[+]linearizable_read"},
		{"GET /livez/serializable_read", "", 200, "ok"},
		{"GET /v2/keys", "", 404, "use /v3"},
		{"POST /v3/lease/grant", `{"ID": 7, "TTL": 600}`, 200, `"ID":"7","TTL":"600"`},
		{"POST /v3/lease/grant", "", 200, `"TTL":"2"`},
		{"POST /v3/kv/put", `{"key": "YQ==", "lease": "7", "unknown": 1}`, 200, `"revision":"2"`},
		{"POST /v3beta/kv/range", `{"key": "YQ=="}`, 200, `"mod_revision":"2"`},
		{"POST /v3/lease/keepalive", `{"ID": 8}{"ID": 7}`, 200, `"ID":"7","TTL":"600"}}`},
		{"POST /v3/kv/lease/timetolive", `{"ID": 7, "keys": true}`, 200, `"keys":["YQ=="]`},
		{"POST /v3/lease/revoke", `{"ID": 8}`, 404, `"error":"etcdserver: requested lease not found","code":5`},
		{"POST /v3/kv/put", `{"key": "not base64!"}`, 400, "not base64!"},
		{"POST /v3/kv/put", "\ufeff{}", 400, "byte order mark"},
		{"POST /v3/kv/put", `{"key": "` + strings.Repeat("A", 2_800_000), 400, "request is too large"},
		{"POST /v3/kv/txn", `{"compare": [{"key": "YQ==", "result": "NOTEQUAL"}]}`, 400, "NOTEQUAL"},
		{"POST /v3/kv/txn", `{"compare": [{"key": "YQ==", "target": "MOD_REVISION"}]}`, 400, "MOD_REVISION"},
		{"POST /v3/kv/txn", `{"success": [{"request_txn": {"compare": [{"key": "YQ==", "result": "less"}]}}]}`, 400, "less"},
		{"POST /v3/kv/txn", `{"failure": [{"requestTxn": {"compare": [{"key": "YQ==", "target": "value"}]}}]}`, 400, "value"},
		{"POST /v3/kv/txn", `{"compare": [{"key": "YQ==", "result": "equal", "target": "version", "version": 1, "note": 1}]}`, 200, `"succeeded":true`},
		{"POST /v3/kv/txn", `{"compare": [{"key": "YQ==", "result": "GREATER", "target": 2}, {"key": "Yg==", "result": ""}]}`, 200, `"succeeded":true`},
		{"POST /v3/watch", `{`, 400, `"grpc_code":3`},
		{"POST /v3/auth/enable", "", 501, "acl.enabled"},
	} {
		r := do(c.route, c.body, nil)
		if got := string(must(io.ReadAll(r.Body))); r.StatusCode != c.code || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %d %s, want %d with %s", c.route, r.StatusCode, got, c.code, c.want)
		}
	}
	for _, want := range []string{`"created":true`, `"events":[{"kv":{"key":"YQ=="`} {
		if got := must(watch.ReadString('\n')); !strings.Contains(got, want) {
			t.Errorf("the watch got %s, want %s", got, want)
		}
	}
}

func TestAdvertisedClientURLs(t *testing.T) {
	ctx, _, c := start(t, agenttest.HCL(`etcd { advertise_client_urls = ["https://a.example.com:1", "http://b.example.com:2"] }`))
	if got := must(c.MemberList(ctx, &pb.MemberListRequest{})).Members[0].ClientURLs; fmt.Sprint(got) != "[https://a.example.com:1 http://b.example.com:2]" {
		t.Errorf("got %q", got)
	}
}

func TestOnlyServerListsTheAddressThatTheClientUsed(t *testing.T) {
	ctx, a, _ := start(t)
	for authority, want := range map[string]string{
		"etcd:2379": "http://etcd:2379", "[2001:db8::1]:2379": "http://[2001:db8::1]:2379",
		"upstream_group": "http://" + a.EtcdAddr(), "a:1,b:2": "http://" + a.EtcdAddr(),
	} {
		conn := must(grpc.NewClient(a.EtcdAddr(), grpc.WithAuthority(authority), grpc.WithTransportCredentials(insecure.NewCredentials())))
		defer conn.Close()
		if got := must(pb.NewClusterClient(conn).MemberList(ctx, &pb.MemberListRequest{})).Members[0].ClientURLs; fmt.Sprint(got) != "["+want+"]" {
			t.Errorf("over gRPC at %s: got %q, want %s", authority, got, want)
		}
		request := must(http.NewRequestWithContext(ctx, http.MethodPost, "http://"+a.EtcdAddr()+"/v3/cluster/member/list", strings.NewReader("{}")))
		request.Host, request.Close = authority, true
		response := must(http.DefaultClient.Do(request))
		defer response.Body.Close()
		if got := string(must(io.ReadAll(response.Body))); !strings.Contains(got, `"clientURLs":["`+want+`"]`) {
			t.Errorf("over JSON at %s: got %s, want %s", authority, got, want)
		}
	}
}
