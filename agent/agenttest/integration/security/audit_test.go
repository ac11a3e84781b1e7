package security_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	"github.com/go-zookeeper/zk"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/audit"
	"github.com/muster-sd/muster/internal/testenv"
)

const (
	auditRoot     = "11111111-2222-4333-8444-000000000001"
	auditAccessor = "22222222-2222-4333-8444-000000000002"
	auditSecret   = "33333333-2222-4333-8444-000000000003"
	auditValue    = "confidential"
)

var generatedID = regexp.MustCompile(`[0-9a-f-]{36}`)

// audited is a server with an audit log and an application's token, which may write below "app".
type audited struct {
	*agenttest.Agent
	path string
}

func startAudited(t *testing.T, hcl string) audited {
	path := filepath.Join(t.TempDir(), "audit.log")
	if err := os.WriteFile(path, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	a := agenttest.Start(t, agenttest.Etcd(), agenttest.ZooKeeper(), agenttest.XDS(), agenttest.Token(auditRoot), agenttest.HCL(hcl), agenttest.HCL(fmt.Sprintf(
		`audit_read_prefixes = ["app/secret/", "/app/secret"]
		audit_file = %q acl { enabled = true default_policy = "deny" tokens { initial_management = %q agent = %[2]q } }`, path, auditRoot)))
	rules := `key_prefix "app" { policy = "write" } etcd_key_prefix "app" { policy = "write" } znode_prefix "/app" { policy = "write" }
		service "web" { policy = "write" }`
	a.Put(t, "/v1/acl/policy", fmt.Sprintf(`{"Name": "app", "Rules": %q}`, rules))
	a.Put(t, "/v1/acl/token", fmt.Sprintf(`{"AccessorID": %q, "SecretID": %q, "Policies": [{"Name": "app"}]}`, auditAccessor, auditSecret))
	return audited{a, path}
}

// expect stops the agent, and compares the records after those of startAudited, each written as
// "CALLER OPERATION OBJECTS RESULT".
func (a audited) expect(t *testing.T, protocol string, want ...string) {
	t.Helper()
	if err := a.Stop(); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(a.path)
	if info, _ := os.Stat(a.path); err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("the file is %v, %v", info, err)
	}
	for _, secret := range []string{auditRoot, auditSecret, auditValue} {
		if strings.Contains(string(text), secret) {
			t.Errorf("the log holds %s:\n%s", secret, text)
		}
	}
	var got []string
	callers := map[string]string{"": "nobody", auditAccessor: "app", acl.AnonymousAccessor: "anonymous"}
	for i, line := range slices.Collect(strings.Lines(string(text))) {
		var r struct {
			Time time.Time
			audit.Record
		}
		if err := json.Unmarshal([]byte(line), &r); err != nil || r.Time.IsZero() || r.Agent != a.Name || !strings.HasPrefix(r.Source, "127.0.0.1:") {
			t.Fatalf("%s: %v", line, err)
		}
		if i == 0 {
			callers[r.Accessor] = "root"
		} else if i > 1 && r.Protocol == protocol {
			got = append(got, fmt.Sprintf("%s %s %v %s", callers[r.Accessor], r.Operation, r.Objects, r.Result))
			if r.Action != "" {
				got[len(got)-1] = generatedID.ReplaceAllString(fmt.Sprintf("%s: %s [%s]", got[len(got)-1], r.Action, strings.Join(r.Grants, "; ")), "ID")
			}
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("got:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestAuditOfHTTP(t *testing.T) { agenttest.Virtual(t, testAuditOfHTTP) }

func testAuditOfHTTP(t *testing.T) {
	a := startAudited(t, `audit_exclude_routine = true http_config { block_endpoints = ["/v1/event"] }`)
	const app, txn = "token=" + auditSecret, `[{"KV": {"Verb": %q, "Key": %q}}]`
	var want []string
	for _, c := range []struct{ request, body, want string }{
		{"PUT /v1/kv/app/a%20b?" + app, auditValue, "app PUT /v1/kv [app/a b] ok"},
		{"PUT /v1/kv/app/c?cas=9&" + app, auditValue, "app PUT /v1/kv [app/c] failed"},
		{"DELETE /v1/kv/app?recurse&" + app, "", "app DELETE /v1/kv recurse [app] ok"},
		{"GET /v1/kv/app?" + app, "", ""},
		{"GET /v1/kv/other?token=anonymous", "", "anonymous GET /v1/kv [other] denied"},
		{"PUT /v1/kv/other?token=" + auditValue, "", "nobody PUT /v1/kv [other] denied"},
		{"PUT /v1/txn?" + app, fmt.Sprintf(txn, "set", "app/t"), "app PUT /v1/txn [kv set app/t] ok"},
		{"PUT /v1/txn?" + app, fmt.Sprintf(txn, "get", "app/t"), ""},
		{"PUT /v1/txn?" + app, fmt.Sprintf(txn, "check-index", "other"), "app PUT /v1/txn [kv check-index other] denied"},
		{"PUT /v1/kv/app/secret/a", auditValue, "root PUT /v1/kv [app/secret/a] ok"},
		{"GET /v1/kv/app/secret/a", "", "root GET /v1/kv [app/secret/a] ok"},
		{"GET /v1/kv/%2Fapp/secret/a?history", "", "root GET /v1/kv [/app/secret/a] ok"},
		{"GET /v1/kv/?recurse", "", "root GET /v1/kv recurse [] ok"},
		{"GET /v1/kv/app/t?recurse", "", ""},
		{"GET /v1/kv/app/secret/?keys", "", ""},
		{"PUT /v1/txn", fmt.Sprintf(txn, "get-tree", "app"), "root PUT /v1/txn [kv get-tree app] ok"},
		{"GET /v1/etcd/key?key=app/secret/a", "", "root GET /v1/etcd/key [app/secret/a] failed"},
		{"GET /v1/zookeeper/node?path=/app/secret", "", "root GET /v1/zookeeper/node [/app/secret] failed"},
		{"PUT /v1/agent/service/register?" + app, `{"Name": "web", "Check": {"TTL": "1h"}}`, "app PUT /v1/agent/service/register [web] ok"},
		{"PUT /v1/agent/check/pass/service:web?" + app, "", ""},
		{"PUT /v1/agent/check/pass/service:web?token=anonymous", "", "anonymous PUT /v1/agent/check/pass [service:web] denied"},
		{"PUT /v1/catalog/register", `{"Node": "n", "Address": "10.0.0.1", "Service": {"Service": "db", "ID": "db"}}`, "root PUT /v1/catalog/register [n n/db] ok"},
		{"PUT /v1/event/fire/x", "", "root PUT /v1/event/fire [x] denied"},
		{"GET /debug/pprof/heap?token=anonymous", "", "anonymous GET /debug/pprof [] denied"},
		{"GET /debug/pprof/heap?%zz", "", ""},
		{"GET /v1/snapshot", "", "root GET /v1/snapshot [] ok"},
		{"GET /v1/acl/tokens", "", "root GET /v1/acl/tokens [] ok"},
		{"GET /v1/acl/token/" + auditSecret, "", "root GET /v1/acl/token [33333333...] denied"},
		{"DELETE /v1/acl/token/" + auditSecret, "", "root DELETE /v1/acl/token [33333333...] failed"},
		{"PUT /v1/agent/token/" + auditSecret, "{}", "root PUT /v1/agent/token [33333333...] failed"},
		{"PUT /v1/agent/join/key=" + auditValue + "?token=anonymous", "", "anonymous PUT /v1/agent/join [key=...] denied"},
		{"POST /v1/acl/login?token=anonymous", `{"AuthMethod": "k8s", "BearerToken": "` + auditValue + `"}`, "anonymous POST /v1/acl/login [k8s] denied: create []"},
		{"PUT /v1/acl/policy", `{"Name": "p", "Datacenters": ["dc1"], "Rules": "acl = \"write\" # ` + auditValue + `"}`, `root PUT /v1/acl/policy [p] ok: create [acl = "write" in dc1]`},
		{"PUT /v1/acl/role", `{"Name": "r", "ServiceIdentities": [{"ServiceName": "db"}]}`, "root PUT /v1/acl/role [r] ok: create [service db]"},
		{"PUT /v1/acl/token", `{"Roles": [{"Name": "r"}], "NodeIdentities": [{"NodeName": "n", "Datacenter": "dc1"}]}`, "root PUT /v1/acl/token [ID] ok: create [node n in dc1; role r ID]"},
		{"PUT /v1/acl/token", `{"Policies": [{"ID": "` + auditSecret + `"}]}`, "root PUT /v1/acl/token [ID] failed: create []"},
		{"PUT /v1/acl/token/" + auditAccessor, `{"Policies": [{"ID": "00000000-0000-0000-0000-000000000001"}]}`, "root PUT /v1/acl/token [ID] ok: update [policy global-management ID]"},
		{"PUT /v1/acl/token/" + auditAccessor + "/clone", "{}", "root PUT /v1/acl/token clone [ID ID] ok: create [policy global-management ID]"},
		{"DELETE /v1/acl/token/" + auditAccessor, "", "root DELETE /v1/acl/token [" + auditAccessor + "] ok"},
	} {
		method, path, _ := strings.Cut(c.request, " ")
		if _, _, err := a.Do(t.Context(), method, path, strings.NewReader(c.body)); err != nil {
			t.Fatal(err)
		}
		if c.want != "" {
			want = append(want, c.want)
		}
	}
	a.expect(t, "http", want...)
}

func TestAuditOfOpenStreams(t *testing.T) { agenttest.Virtual(t, testAuditOfOpenStreams) }

func testAuditOfOpenStreams(t *testing.T) {
	a := startAudited(t, "")
	for _, c := range []struct{ method, url, body, want string }{
		{http.MethodGet, a.URL("/v1/watch?key=app/a&prefix=app&token=" + auditSecret), "", `"GET /v1/watch","objects":["prefix=app"],"result":"ok"`},
		{http.MethodPost, "http://" + a.EtcdAddr() + "/v3/watch", `{"create_request": {"key": "YXBw", "range_end": "YXBx"}}`, `"Watch","objects":["[app, apq)"],"result":"ok"`},
		{http.MethodPost, "http://" + a.EtcdAddr() + "/v3/watch", `{"create_request": {"key": "eA=="}}`, `"Watch","objects":["x"],"result":"denied"`},
	} {
		request, err := http.NewRequestWithContext(t.Context(), c.method, c.url, strings.NewReader(c.body))
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Authorization", auditSecret)
		response, err := (&http.Transport{DialContext: a.Dial, DisableKeepAlives: true}).RoundTrip(request)
		if err != nil {
			t.Fatal(err)
		}
		awaitAuditLine(t, a.path, c.want)
		response.Body.Close()
	}
}

func TestAuditNamesTheClientCertificate(t *testing.T) {
	t.Parallel()
	ca := certstest.NewAuthority(t, "ca")
	own, port, path := ca.Issue(t, "server.dc1.consul"), agenttest.Ports(t, 1)[0], filepath.Join(t.TempDir(), "audit.log")
	agenttest.Start(t, agenttest.HCL(fmt.Sprintf(`audit_file = %q ports { https = %d }
		tls { https { ca_file = %q, cert_file = %q, key_file = %q, verify_incoming = true } }`, path, port, ca.Cert, own.Cert, own.Key)))
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: integration.ClientTLS(t, ca, ca.Issue(t, "deployer")), DisableKeepAlives: true}}
	response, err := client.Get(fmt.Sprintf("https://127.0.0.1:%d/v1/query", port))
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
	awaitAuditLine(t, path, `"user":"deployer"`)
}

func awaitAuditLine(t *testing.T, path, want string) {
	t.Helper()
	agenttest.Eventually(t, "the audit log has "+want, func() error {
		if text, err := os.ReadFile(path); !strings.Contains(string(text), want) {
			return fmt.Errorf("it has %s (%v)", text, err)
		}
		return nil
	})
}

func TestAuditOfEtcd(t *testing.T) { agenttest.Virtual(t, testAuditOfEtcd) }

func testAuditOfEtcd(t *testing.T) {
	a := startAudited(t, "")
	const key, other, value = `"key": "YXBw"`, `"key": "eA=="`, `"value": "Y29uZmlkZW50aWFs"` // app, x and auditValue
	for _, c := range [][2]string{
		{"auth/authenticate", `"name": "u", "password": "` + auditSecret + `"`},
		{"auth/authenticate", `"name": "u", "password": "` + auditValue + `"`},
		{"kv/put", key + "," + value},
		{"kv/range", key},
		{"kv/range", other},
		{"kv/txn", `"success": [{"request_put": {` + key + `}}], "failure": [{"request_delete_range": {` + key + `}}]`},
		{"kv/txn", `"success": [{"request_range": {` + key + `}}]`},
		{"kv/txn", `"failure": [{"request_put": {` + key + `}}]`},
		{"lease/grant", `"ID": 255, "TTL": 60`},
		{"lease/keepalive", `"ID": 255`},
		{"lock/lock", `"name": "YXBw", "lease": 255`},
		{"maintenance/snapshot", ""},
		{"kv/range", key + `, "range_end": "YXBx"`},
		{"kv/range", key + `, "range_end": "YXBwLw=="`}, // ends before the recorded prefix
		{"kv/txn", `"success": [{"request_range": {` + key + `, "range_end": "YXBx"}}]`},
	} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+a.EtcdAddr()+"/v3/"+c[0], strings.NewReader("{"+c[1]+"}"))
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Authorization", auditSecret)
		response, err := (&http.Transport{DialContext: a.Dial, DisableKeepAlives: true}).RoundTrip(request)
		if err != nil {
			t.Fatal(err)
		}
		io.Copy(io.Discard, response.Body)
		response.Body.Close()
	}
	a.expect(t, "etcd", "app Authenticate [] ok", "nobody Authenticate [] denied", "app Put [app] ok", "app Range [x] denied", "app Txn [put app] ok",
		"app Txn [put app] failed", "app LeaseGrant [ff] ok", "app LeaseKeepAlive [ff] ok", "app Lock [app] ok", "app Snapshot [] denied",
		"app Range [[app, apq)] ok", "app Txn [range [app, apq)] ok")
}

func TestAuditOfZooKeeper(t *testing.T) { agenttest.Virtual(t, testAuditOfZooKeeper) }

func testAuditOfZooKeeper(t *testing.T) {
	a := startAudited(t, "audit_exclude_routine = true")
	conn, _, err := zk.Connect([]string{a.ZooKeeperAddr()}, time.Minute, zk.WithLogger(log.New(io.Discard, "", 0)),
		zk.WithDialer(func(network, address string, _ time.Duration) (net.Conn, error) {
			return a.Dial(t.Context(), network, address)
		}))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	// Ignore the results of these calls. The test checks them in the audit log.
	all := zk.WorldACL(zk.PermAll)
	conn.Create("/app", nil, 0, all)
	conn.AddAuth("digest", []byte("muster:"+auditSecret))
	conn.Create("/app", []byte(auditValue), 0, all)
	conn.Create("/app", nil, 0, all)
	conn.Multi(&zk.CreateRequest{Path: "/app/n", Acl: zk.WorldACL(zk.PermWrite), Flags: zk.FlagSequence}, &zk.SetDataRequest{Path: "/app", Version: -1})
	conn.Get("/app")
	conn.Get("/app/n0000000000")
	conn.Get("/other")
	conn.Create("/app/secret", nil, 0, all)
	conn.Exists("/app/secret")
	conn.Get("/app/secret")
	conn.AddAuth("digest", []byte("muster:"+auditValue))
	a.expect(t, "zookeeper", "anonymous create [/app] denied", "app auth [] ok", "app create [/app] ok", "app create [/app] failed",
		"app multi [create /app/n0000000000 set_data /app] ok", "app get_data [/app/n0000000000] denied", "app get_data [/other] denied",
		"app create [/app/secret] ok", "app get_data [/app/secret] ok", "nobody auth [] denied")
}

func TestAuditOfXDS(t *testing.T) { agenttest.Virtual(t, testAuditOfXDS) }

func testAuditOfXDS(t *testing.T) {
	a := startAudited(t, "")
	conn, err := grpc.NewClient("passthrough:///"+a.XDSAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) { return a.Dial(ctx, "tcp", address) }))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ctx := metadata.AppendToOutgoingContext(t.Context(), "x-consul-token", auditValue)
	stream, err := discovery.NewAggregatedDiscoveryServiceClient(conn).StreamAggregatedResources(ctx)
	if err != nil {
		t.Fatal(err)
	}
	stream.Send(&discovery.DiscoveryRequest{TypeUrl: "type.googleapis.com/envoy.config.cluster.v3.Cluster"}) // Recv reports a failure
	if _, err := stream.Recv(); status.Code(err) != codes.Unauthenticated {
		t.Fatalf("got %v", err)
	}
	a.expect(t, "xds", "nobody subscribe [] denied")
}

func TestAuditOnAFullDisk(t *testing.T) {
	testenv.RequireLinux(t, "/dev/full")
	t.Parallel()
	a := agenttest.Start(t, agenttest.HCL(`audit_file = "/dev/full"`))
	a.Put(t, "/v1/kv/a", "b")
	integration.AwaitFindings(t, a, "", "error audit "+a.Name+"/")
	agenttest.Eventually(t, "the loss is counted", func() error {
		if _, body, err := a.Do(t.Context(), http.MethodGet, "/v1/agent/metrics?format=prometheus", nil); !strings.Contains(body, "muster_audit_lost_total") {
			return fmt.Errorf("the metric is missing: %v", err)
		}
		return nil
	})
}
