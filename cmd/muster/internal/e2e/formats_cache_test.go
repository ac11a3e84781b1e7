package e2e

// This file creates and checks a client agent's discovery cache, which release 0.6 added.

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

const (
	cacheFile = "discovery-cache"
	// anyCacheAge accepts cached results for 100 years, because the times in the file are absolute.
	anyCacheAge = `discovery_cache_max_age = "876000h"
dns_config { max_stale = "876000h" }`
)

// recordedCache has the responses of the client agent that saved a discovery cache.
type recordedCache struct {
	DNS  map[string][]string       `json:"dns"` // sorted answer records, by "TYPE NAME"
	HTTP map[string]recordedAnswer `json:"http"`
}

// recordCache makes each kind of discovery query at a new client agent of a server, and copies its cache file.
func recordCache(t *testing.T, server *proctest.Agent, folder string) *recordedCache {
	t.Helper()
	const instance = `{"Node":"cached-%d","Address":"10.9.0.%[1]d","Service":{"Service":"cached","Tags":["v%[1]d"],"Port":11%[1]d,"Meta":{"k":"ß"}},
		"Check":{"Name":"up","ServiceID":"cached","Status":"passing","Output":"reported"}}`
	sendChanges(t, server, []recordedChange{{"/v1/catalog/register", fmt.Sprintf(instance, 1)}, {"/v1/catalog/register", fmt.Sprintf(instance, 2)}})
	sendChange(t, server, http.MethodPost, recordedChange{"/v1/query", `{"Name":"cached","Service":{"Service":"cached","Tags":["v1"]},"DNS":{"TTL":"7s"}}`})
	labeled := createLabeledService(t, server, "cached")
	drained := createDrainedService(t, server, "cached")

	p := launchBinary(t, server.Binary, recordedSettings(t, recordedClient, false), "-hcl="+recordedACLs, "-retry-join="+server.GossipAddress())
	expectPorts(t, p, "cached.service.consul.", 111, 112)
	c := &recordedCache{DNS: map[string][]string{}}
	for _, question := range []string{
		"SRV cached.service.consul.", "A cached.service.consul.", "SRV v2.cached.service.consul.", "SRV kept.service.consul.",
		"SRV cached.query.consul.", "A cached-1.node.consul.", "PTR 1.0.9.10.in-addr.arpa.", "SRV " + string(drained) + ".service.consul.",
	} {
		var err error
		if c.DNS[question], err = answerRecords(t.Context(), p, question); err != nil {
			t.Fatalf("%s: %v", question, err)
		}
	}
	c.HTTP = recordAnswers(t, p, "/v1/health/service/cached?stale", "/v1/health/service/"+string(labeled)+"?stale",
		"/v1/catalog/service/cached?stale", "/v1/catalog/services?stale", "/v1/health/service/"+string(drained)+"?stale")
	p.Stop(t, syscall.SIGTERM)
	copyCacheFile(t, p.DataDir(), folder)
	return c
}

// answerRecords returns the sorted answer section for a question of the form "TYPE NAME". An empty one is an error.
func answerRecords(ctx context.Context, p *proctest.Agent, question string) (records []string, err error) {
	kind, name, _ := strings.Cut(question, " ")
	reply, err := lookupDNS(ctx, p, name, dns.StringToType[kind])
	if err != nil {
		return nil, err
	}
	if len(reply.Answer) == 0 {
		return nil, fmt.Errorf("got %s without answers", dns.RcodeToString[reply.Rcode])
	}
	for _, record := range reply.Answer {
		records = append(records, record.String())
	}
	slices.Sort(records)
	return records, nil
}

func copyCacheFile(t *testing.T, from, to string) {
	t.Helper()
	f, err := os.Open(filepath.Join(from, cacheFile))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := unpackFile(f, filepath.Join(to, cacheFile)); err != nil {
		t.Fatal(err)
	}
}

// open starts a client agent that has the cache file and knows no server, and expects the recorded responses.
func (c *recordedCache) open(t *testing.T, folder string) *proctest.Agent {
	t.Helper()
	s := recordedSettings(t, recordedClient, false)
	copyCacheFile(t, folder, s.DataDir())
	p := launch(t, s, "-hcl="+recordedACLs, "-hcl="+anyCacheAge)
	for question, want := range c.DNS {
		eventually(t, settleLimit, "the cache answers "+question, func(ctx context.Context) error {
			got, err := answerRecords(ctx, p, question)
			if err == nil && !slices.Equal(got, want) {
				err = fmt.Errorf("the records are %q, and were %q", got, want)
			}
			return err
		})
	}
	expectAnswers(t, p, c.HTTP, "", nil)
	return p
}

// expectSameGeneration checks that the client agent's cache drops an instance as soon as the server
// removes it. That shows that the cache file has the server's generation, the value that changes
// when the servers lose data. With a different generation, the client agent would keep serving the
// instance for two minutes.
func (c *recordedCache) expectSameGeneration(t *testing.T, client, server *proctest.Agent) {
	t.Helper()
	sendChanges(t, server, []recordedChange{
		{"/v1/catalog/deregister", `{"Node":"cached-2"}`},
		{"/v1/agent/join/" + client.GossipAddress(), ""},
	})
	expectPorts(t, client, "cached.service.consul.", 111)
}
