package setupcmd

import (
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"
)

func TestRotationFindsAllAgentsThatAreDown(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body := `[{"Name": "a", "Status": 1}, {"Name": "b", "Status": 4}, {"Name": "manual", "Status": 4}, {"Name": "left", "Status": 3}]`
		if r.URL.Query().Has("wan") {
			body = `[{"Name": "retired.dc1", "Status": 4}, {"Name": "x.dc2", "Status": 4}, {"Name": "y.dc2", "Status": 1}]`
		}
		_, _ = io.WriteString(w, body)
	}))
	defer server.Close()
	client, err := api.NewClient(&api.Config{Address: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	d := deployment{cluster: &cluster{Datacenter: "dc1"}, agents: []string{"a", "b", "c"}}
	if got, err := d.downAgents(client); err != nil || !slices.Equal(got, []string{"b", "c", "manual", "x.dc2"}) {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestAddDuringGossipRotation(t *testing.T) {
	t.Chdir(t.TempDir())
	mustRun(t, "tls bootstrap -servers=a=127.0.0.1 -clients=b cluster")
	d, err := openDeployment("cluster")
	if err == nil {
		_, err = gossipKeyOf(d.path(nextGossipKeyFile))
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := new(setupAddRunner).check(d, "c"); err == nil || !strings.Contains(err.Error(), "rotate-gossip") {
		t.Errorf("a new agent would get the old key: %v", err)
	}
	if err := new(setupAddRunner).check(d, "b"); err != nil {
		t.Errorf("an existing agent cannot be started: %v", err)
	}
}
