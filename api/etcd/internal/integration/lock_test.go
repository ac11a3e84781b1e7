package integration_test

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/internal/testenv"
)

// post returns the lines of a gateway response, without spaces. In the requests, "bg==" is the name "n".
func post(ctx context.Context, a *agenttest.Agent, path, body string) <-chan string {
	lines := make(chan string, 16)
	go func() {
		defer close(lines)
		response, err := http.DefaultClient.Do(must(http.NewRequestWithContext(ctx, "POST", "http://"+a.EtcdAddr()+"/v3/"+path, strings.NewReader(body))))
		if err != nil {
			return
		}
		defer response.Body.Close()
		for scanner := bufio.NewScanner(response.Body); scanner.Scan(); {
			lines <- strings.ReplaceAll(scanner.Text(), " ", "")
		}
	}()
	return lines
}

func expectLine(t *testing.T, lines <-chan string, want string) {
	t.Helper()
	if got := <-lines; !strings.Contains(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
}

func TestLockWaitersSurviveALeaderChange(t *testing.T) {
	testenv.Long(t)
	ctx, cluster := runParallel(t), agenttest.StartCluster(t, 3, 0, agenttest.Etcd())
	a := cluster.Followers()[0]
	c := dial(t, a)
	enter := func(ctx context.Context, lease int64) (<-chan string, pb.Watch_WatchClient) {
		must(c.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: lease, TTL: 600}))
		key := c.watch(t.Context(), fmt.Sprint("n/", lease), 0)
		lines := post(ctx, a, "lock/lock", fmt.Sprintf(`{"name": "bg==", "lease": %d}`, lease))
		must(key.Recv())
		return lines, key
	}
	holder, _ := enter(ctx, 1)
	expectLine(t, holder, `"key":"bi8x"`)
	impatient, giveUp := context.WithCancel(ctx)
	_, abandoned := enter(impatient, 2)
	expired, _ := enter(ctx, 3)
	waiter, _ := enter(ctx, 4)
	if giveUp(); must(abandoned.Recv()).Events[0].Type != mvccpb.Event_DELETE {
		t.Error("the key of a canceled call remains")
	}
	must(c.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: 3}))
	expectLine(t, expired, "sessionisexpired")

	must(0, cluster.Leader().Stop())
	cluster.Eventually("a new leader", func() error { return c.put(ctx, "other", 0, 0) })
	if len(waiter) > 0 {
		t.Fatalf("the waiter returned early: %s", <-waiter)
	}
	expectLine(t, post(ctx, a, "lock/unlock", `{"key": "bi8x"}`), "revision")
	expectLine(t, waiter, `"key":"bi80"`)
}

func TestElection(t *testing.T) {
	ctx, a, c := start(t)
	must(c.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: 1, TTL: 600}))
	must(c.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: 2, TTL: 600}))
	const first = `"leader":{"name":"bg==","key":"bi8x","rev":"2","lease":"1"}`
	expectLine(t, post(ctx, a, "election/leader", `{"name": "bg=="}`), "noleader")
	expectLine(t, post(ctx, a, "election/campaign", `{"name": "bg==", "lease": 1, "value": "YQ=="}`), first)
	observed := post(ctx, a, "election/observe", `{"name": "bg=="}`)
	expectLine(t, observed, `"value":"YQ=="`)
	second := post(ctx, a, "election/campaign", `{"name": "bg==", "lease": 2, "value": "Yw=="}`)
	expectLine(t, post(ctx, a, "election/proclaim", `{`+first+`, "value": "Yg=="}`), "revision")
	expectLine(t, observed, `"value":"Yg=="`)
	expectLine(t, post(ctx, a, "election/resign", `{`+first+`}`), "revision")
	expectLine(t, second, `"key":"bi8y"`)
	expectLine(t, observed, `"value":"Yw=="`)
	expectLine(t, post(ctx, a, "election/proclaim", `{`+first+`}`), "notleader")
}

func TestWaiterWhoseTokenIsDeletedLeavesNoKey(t *testing.T) {
	const root, secret = "11111111-2222-4333-8444-000000000000", "11111111-2222-4333-8444-000000000001"
	ctx := runParallel(t)
	a := agenttest.Start(t, agenttest.Etcd(), agenttest.Token(root),
		agenttest.HCL(`acl { enabled = true default_policy = "deny" tokens { initial_management = "`+root+`" etcd = "`+root+`" } }`))
	a.Put(t, "/v1/acl/token", `{"AccessorID": "11111111-2222-4333-8444-000000000002", "SecretID": "`+secret+`", "Policies": [{"Name": "global-management"}]}`)
	c := dial(t, a)
	for lease := range int64(2) {
		must(c.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: 1 + lease, TTL: 600}))
	}
	expectLine(t, post(ctx, a, "lock/lock", `{"name": "bg==", "lease": 1}`), `"key":"bi8x"`)
	key := c.watch(ctx, "n/2", 0)
	request := must(http.NewRequestWithContext(ctx, "POST", "http://"+a.EtcdAddr()+"/v3/lock/lock", strings.NewReader(`{"name": "bg==", "lease": 2}`)))
	request.Header.Set("Authorization", secret)
	go func() {
		if response, err := http.DefaultClient.Do(request); err == nil {
			response.Body.Close()
		}
	}()
	must(key.Recv())
	if status, body, err := a.Do(ctx, "DELETE", "/v1/acl/token/11111111-2222-4333-8444-000000000002", nil); status != http.StatusOK {
		t.Fatal(body, err)
	}
	if event := must(key.Recv()).Events[0]; event.Type != mvccpb.Event_DELETE {
		t.Errorf("got %v", event)
	}
}
