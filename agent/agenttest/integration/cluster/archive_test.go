package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/cluster/snapshots"
)

// saveArchive saves a snapshot through an agent, and returns its contents.
func saveArchive(t *testing.T, c *agenttest.Cluster, a *agenttest.Agent) (saved string) {
	c.Eventually("a snapshot is saved at "+a.Name, func() error {
		status, body, err := a.Do(t.Context(), http.MethodGet, "/v1/snapshot", nil)
		if err == nil && status != http.StatusOK {
			err = fmt.Errorf("%d %s", status, body)
		}
		saved = body
		return err
	})
	return saved
}

// Every agent must be able to save and restore a snapshot. A snapshot of another cluster is
// restored too, but with a warning.
func TestArchivesOfThisClusterAndOfAnother(t *testing.T) {
	agenttest.Virtual(t, testArchivesOfThisClusterAndOfAnother)
}

func testArchivesOfThisClusterAndOfAnother(t *testing.T) {
	log := &agenttest.Buffer{}
	c := agenttest.StartCluster(t, 3, 1, agenttest.Log(log))
	foreign := agenttest.Start(t, agenttest.Name("foreign"))
	reads := func(want string) {
		t.Helper()
		for _, a := range c.Agents() {
			c.Eventually(a.Name+" has what was restored", func() error {
				got, err := a.ReadKey(t.Context(), "key", "")
				if err == nil && got != want {
					err = fmt.Errorf("it reads %q, want %q", got, want)
				}
				return err
			})
		}
	}
	for i, a := range []*agenttest.Agent{c.Leader(), c.Followers()[0], c.Clients[0]} {
		value := fmt.Sprint(i)
		if err := a.WriteKey(t.Context(), "key", value); err != nil {
			t.Fatal(err)
		}
		saved := saveArchive(t, c, a)
		if err := a.WriteKey(t.Context(), "key", "later"); err != nil {
			t.Fatal(err)
		}
		woken := waitEverywhere(t, c, "key")
		a.Put(t, "/v1/snapshot", saved)
		c.Eventually("all who wait are woken by what is restored", func() error {
			select {
			case <-woken:
				return nil
			case <-time.After(time.Second):
			}
			a.Put(t, "/v1/snapshot", saved) // some queries may have started only after the first restore
			return errors.New("some wait still")
		})
		reads(value)
	}
	if strings.Contains(log.String(), snapshots.PhraseForeign) {
		t.Error("the cluster takes its own archives for another's")
	}
	if err := foreign.WriteKey(t.Context(), "key", "foreign"); err != nil {
		t.Fatal(err)
	}
	status, saved, err := foreign.Do(t.Context(), http.MethodGet, "/v1/snapshot", nil)
	if err != nil || status != http.StatusOK {
		t.Fatalf("%d %s %v", status, saved, err)
	}
	c.Clients[0].Put(t, "/v1/snapshot", saved)
	reads("foreign")
	if !strings.Contains(log.String(), snapshots.PhraseForeign) {
		t.Error("nothing was said of the other cluster")
	}
}

// A joining agent registers its node before the leader adds the serfHealth check. A restore between
// those two steps must not mistake the node for an external node.
func TestRestoreKeepsJoiningAgents(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 0)
		a := c.Leader()
		saved := saveArchive(t, c, a)
		a.Put(t, "/v1/catalog/register", `{"Node": "joining", "Address": "192.0.2.1", "Service": {"Service": "web"},
			"ID": "11111111-2222-4333-8444-555555555555", "NodeMeta": {"consul-version": "1.21.4"}}`)
		a.Put(t, "/v1/catalog/register", `{"Node": "external", "Address": "192.0.2.2", "Service": {"Service": "web"}}`)
		a.Put(t, "/v1/snapshot", saved)
		_, got, err := a.Do(t.Context(), http.MethodGet, "/v1/catalog/service/web", nil)
		if err != nil || !strings.Contains(got, `"joining"`) || strings.Contains(got, `"external"`) {
			t.Errorf("got %s (%v), want only the instance on the joining node", got, err)
		}
	})
}

// waitEverywhere starts two blocking queries at each agent: one for the key, and one for the key as
// a prefix. The returned channel is closed when all queries have returned.
func waitEverywhere(t *testing.T, c *agenttest.Cluster, key string) <-chan struct{} {
	t.Helper()
	const wait = 2 * time.Minute
	ctx, cancel := context.WithTimeout(t.Context(), wait/2)
	woken := make(chan struct{})
	var group sync.WaitGroup
	for _, a := range c.Agents() {
		for _, target := range []string{"/v1/kv/" + key, "/v1/kv/" + key + "?recurse"} {
			response, err := a.Client().Get(a.URL(target))
			if err != nil {
				t.Fatal(err)
			}
			response.Body.Close()
			and := "?"
			if strings.Contains(target, "?") {
				and = "&"
			}
			target += fmt.Sprintf("%sindex=%s&wait=%s", and, response.Header.Get("X-Consul-Index"), wait)
			group.Go(func() {
				if status, body, err := a.Do(ctx, http.MethodGet, target, nil); err != nil || status != http.StatusOK {
					t.Errorf("who waits at %s for %s is not woken: %d %s %v", a.Name, target, status, body, err)
				}
			})
		}
	}
	go func() {
		defer close(woken)
		defer cancel()
		group.Wait()
	}()
	return woken
}

// An incomplete or invalid snapshot must be rejected with a message that gives the reason, and must
// leave the state unchanged.
func TestBrokenArchivesAreRefused(t *testing.T) { agenttest.Virtual(t, testBrokenArchivesAreRefused) }

func testBrokenArchivesAreRefused(t *testing.T) {
	a := agenttest.Start(t, agenttest.Name("one"))
	a.Put(t, "/v1/kv/key", "before")
	// Read the snapshot with Do, which keeps the body intact. Trimming white space would damage the
	// binary data.
	_, whole, err := a.Do(t.Context(), http.MethodGet, "/v1/snapshot", nil)
	if err != nil {
		t.Fatal(err)
	}
	a.Put(t, "/v1/kv/key", "after")
	for _, c := range []struct{ saved, want string }{
		{"", "failed to decompress snapshot: EOF: it is empty: it has 0 bytes"},
		{whole[:len(whole)-1], fmt.Sprintf("failed to decompress snapshot: unexpected EOF: it is truncated: its %d bytes ", len(whole)-1)},
		{"a text", "failed to decompress snapshot: gzip: invalid header: it is not a Muster snapshot: "},
	} {
		status, text, err := a.Do(t.Context(), http.MethodPut, "/v1/snapshot", strings.NewReader(c.saved))
		if err != nil || status != http.StatusInternalServerError || !strings.HasPrefix(text, c.want) || strings.Contains(strings.TrimSpace(text), "\n") {
			t.Errorf("%d %q %v, want %q", status, text, err, c.want)
		}
	}
	if got, err := a.ReadKey(t.Context(), "key", ""); err != nil || got != "after" {
		t.Errorf("the key is %q: %v", got, err)
	}
}

// Services that agents registered after a snapshot was saved must return to the catalog soon after
// the restore, whichever agent receives the restore request. The agents must not wait for their
// periodic anti-entropy sync, which is a minute or two away.
func TestRegistrationsSurviveARestore(t *testing.T) {
	agenttest.Virtual(t, testRegistrationsSurviveARestore)
}

func testRegistrationsSurviveARestore(t *testing.T) {
	c := agenttest.StartCluster(t, 3, 1)
	agents := c.Agents()
	in := func(service string) {
		t.Helper()
		c.Eventually(service+" is in the catalog at all agents", func() error {
			var list []struct{ Node string }
			if err := c.Clients[0].GetJSON(t.Context(), "/v1/catalog/service/"+service, &list); err != nil {
				return err
			}
			if len(list) != len(agents) {
				return fmt.Errorf("it is at %v, want %d agents", list, len(agents))
			}
			return nil
		})
	}
	for _, a := range agents {
		a.Put(t, "/v1/agent/service/register", `{"Name":"early"}`)
	}
	in("early")
	saved := saveArchive(t, c, agents[0])
	for _, a := range agents {
		a.Put(t, "/v1/agent/service/register", `{"Name":"late"}`)
	}
	in("late")
	for _, a := range []*agenttest.Agent{c.Leader(), c.Clients[0]} {
		a.Put(t, "/v1/snapshot?discard-registrations", saved)
		in("late")
		in("early")
	}
}
