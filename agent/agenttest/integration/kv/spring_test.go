package kv_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
)

// listPrefix returns whether a prefix has keys, and the index of the response.
func listPrefix(ctx context.Context, a *agenttest.Agent, prefix, index string) (found bool, next string) {
	request, _ := http.NewRequestWithContext(ctx, http.MethodGet, a.URL("/v1/kv/"+prefix+"?recurse&wait=55s&index="+index), nil)
	response, err := a.Client().Do(request)
	if err != nil {
		return false, index
	}
	response.Body.Close()
	return response.StatusCode == http.StatusOK, response.Header.Get("X-Consul-Index")
}

// Spring Cloud watches its KV prefixes one after another, and keeps using the first index that it
// got for an empty prefix. A changed setting must still reach it promptly.
func TestSpringSettingsArriveAtOnce(t *testing.T) {
	for name, c := range map[string]struct{ key, prefixes string }{
		"keys or YAML":        {"config/web/data", "config/web,default/ config/web/ config/application,default/ config/application/"},
		"files":               {"config/web.yml", "config/web,default.yml config/web.properties config/web.yml config/application.yml"},
		"several directories": {"config/web/data", "config/web/ shared/web/ shared/application/"},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				a := agenttest.StartCluster(t, 1, 1).Clients[0]
				a.Put(t, "/v1/kv/"+c.key, "first")
				indexes, changes := map[string]string{}, make(chan struct{}, 10)
				for prefix := range strings.FieldsSeq(c.prefixes) {
					_, indexes[prefix] = listPrefix(t.Context(), a, prefix, "0")
				}
				var running sync.WaitGroup
				t.Cleanup(running.Wait)
				running.Go(func() {
					for ; t.Context().Err() == nil; time.Sleep(time.Second) {
						for prefix := range strings.FieldsSeq(c.prefixes) {
							if found, next := listPrefix(t.Context(), a, prefix, indexes[prefix]); found && next != indexes[prefix] {
								indexes[prefix] = next
								changes <- struct{}{}
							}
						}
					}
				})
				for i, pause := range []time.Duration{10 * time.Second, 51 * time.Second, 3 * time.Second} {
					if name == "several directories" && i == 0 {
						pause = 50 * time.Second
					}
					time.Sleep(pause)
					a.Put(t, "/v1/kv/"+c.key, fmt.Sprint(i))
					limit := 1500 * time.Millisecond
					if name == "several directories" && i < 2 { // the index must be a minute old
						limit = 2 * time.Minute
					}
					select {
					case <-changes:
					case <-time.After(limit):
						t.Fatalf("change %d has not arrived after %v", i, limit)
					}
				}
			})
		})
	}
}

func TestWritesToSiblingsCauseNoSpinning(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		a := agenttest.StartCluster(t, 1, 0).Servers[0]
		a.Put(t, "/v1/kv/config/web/a", "1")
		limits := map[string]int64{"config/empty/": 6, "config/web/": 1, "other/empty/": 1, "empty/": 1}
		responses := map[string]*atomic.Int64{}
		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		for prefix := range limits {
			count := new(atomic.Int64)
			responses[prefix] = count
			running.Go(func() {
				for index := "0"; t.Context().Err() == nil; count.Add(1) {
					_, index = listPrefix(t.Context(), a, prefix, index)
				}
			})
		}
		for i := range 100 {
			time.Sleep(50 * time.Millisecond)
			a.Put(t, "/v1/kv/config/busy/a", fmt.Sprint(i))
		}
		for prefix, limit := range limits {
			if got := responses[prefix].Load(); got > limit {
				t.Errorf("the watcher of %s got %d responses in five seconds; the limit is %d", prefix, got, limit)
			}
		}
	})
}

func TestOldIndexCausesNoSpinning(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		a := agenttest.StartCluster(t, 1, 0).Servers[0]
		_, index := listPrefix(t.Context(), a, "config/empty/", "0")
		time.Sleep(70 * time.Second)
		a.Put(t, "/v1/kv/config/web/a", "1")
		for _, prefix := range []string{"config/empty/", "other/empty/"} {
			began := time.Now()
			for range 50 {
				listPrefix(t.Context(), a, prefix, index)
			}
			if took := time.Since(began); took < time.Second || took > 2*time.Second {
				t.Errorf("50 requests for %s took %v", prefix, took)
			}
		}
	})
}
