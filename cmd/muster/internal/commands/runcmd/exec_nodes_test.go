package runcmd

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// An agent with a low limit rejects parallel reads. The command must print all output in order, and
// must not reach that limit again with each group of keys.
func TestExecReadsOneKeyAtATimeAfterARejection(t *testing.T) {
	var keys, want []string
	for i := range 3 * cli.Concurrency {
		keys, want = append(keys, fmt.Sprintf("job/node/out/%05d", i)), append(want, fmt.Sprintf("line-%05d", i))
	}
	var reads atomic.Int32
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Consul-Index", "1")
		w.Header().Set("X-Consul-LastContact", "0")
		switch _, number, _ := strings.Cut(r.URL.Path, "/out/"); {
		case r.URL.Query().Has("keys"):
			_ = json.NewEncoder(w).Encode(keys)
		case reads.Add(1) == 2:
			http.Error(w, "too many connections", http.StatusTooManyRequests)
		default:
			_ = json.NewEncoder(w).Encode([]api.KVPair{{Value: []byte("line-" + number + "\n")}})
		}
	}))
	defer agent.Close()
	client, err := api.NewClient(&api.Config{Address: agent.URL})
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	nodes := &execNodes{Out: &out, Err: io.Discard, client: client, root: "job/", seen: map[string]bool{}, all: map[string]*execNode{}}
	nodes.concurrency.Store(cli.Concurrency)
	if _, err := nodes.poll(&api.QueryOptions{}); err != nil {
		t.Fatal(err)
	}
	if got := out.String(); got != "node: "+strings.Join(want, "\nnode: ")+"\n" {
		t.Errorf("the output is:\n%s", got)
	}
	if got := nodes.concurrency.Load(); got != 1 {
		t.Errorf("the command still reads %d keys at a time", got)
	}
}
