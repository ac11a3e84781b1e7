package cluster_test

import (
	"errors"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
)

// The agent creates the series of most Raft and memberlist metrics at startup. If a new version of a
// library renamed a metric, its series would still exist but stay at zero, and its alert would never
// fire. This test therefore requires a value for each such metric in the alerts and the dashboard.
//
// The libraries report to the newest agent of the process, so the test must not be parallel.
func TestLibraryMetricsOfTheSamplesMove(t *testing.T) {
	var names []string
	for _, file := range []string{"alerts.yml", "grafana.json"} {
		text, err := os.ReadFile("../../../../configs/monitoring/" + file)
		if err != nil {
			t.Fatal(err)
		}
		found := regexp.MustCompile(`\bconsul_(raft|memberlist)_\w+`).FindAllString(string(text), -1)
		if len(found) == 0 {
			t.Fatalf("%s has no metric of Raft or memberlist", file)
		}
		names = append(names, found...)
	}
	slices.Sort(names)

	// Start the server without the client agent. The libraries report to the newest agent, so the
	// server then receives the metrics of its own election.
	c := agenttest.StartCluster(t, 1, 0)
	server := c.Servers[0]
	server.Put(t, "/v1/kv/a-key", "x")
	client := c.AddClient("c1")
	agenttest.Eventually(t, "the client has joined", func() error { return client.WriteKey(t.Context(), "a-key", "y") })
	awaitValue := func(name string) {
		agenttest.Eventually(t, name+" has a value", func() error {
			if hasValue(scrape(t, server), name) || hasValue(scrape(t, client), name) {
				return nil
			}
			return errors.New("it is zero or missing; has the library renamed it?")
		})
	}
	// The library leaves this metric to Muster's own gossip transport.
	awaitValue("consul_memberlist_udp_received")

	// Probes without a reply raise the gossip health score.
	c.Net.Part([]string{server.Name}, []string{client.Name})
	defer c.Net.Heal()
	for _, name := range slices.Compact(names) {
		awaitValue(name)
	}
}

// hasValue reports whether a series of the named metric is above zero. For a timer, the number of
// measurements counts too.
func hasValue(samples map[string]string, metric string) bool {
	for series, text := range samples {
		name, _, _ := strings.Cut(series, "{")
		value, _ := strconv.ParseFloat(text, 64)
		if value > 0 && (name == metric || name == metric+"_count") {
			return true
		}
	}
	return false
}
