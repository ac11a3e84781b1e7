package security_test

import (
	"context"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

func TestExpiredTokenLosesItsStreamsWithoutALeader(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 2, 1, integration.DefaultDeny()...)
		server, secret := c.Leader(), integration.UUID(1)
		server.Put(t, "/v1/acl/token", `{"SecretID": "`+secret+`", "ExpirationTTL": "2m", "Policies": [{"Name": "global-management"}]}`)
		expiry := time.Now().Add(2 * time.Minute)
		ctx, cancel := context.WithDeadline(t.Context(), expiry.Add(5*time.Second))
		defer cancel()
		var streams sync.WaitGroup
		for _, a := range []*agenttest.Agent{server, c.Clients[0]} {
			for _, path := range []string{"/v1/agent/monitor?", "/v1/agent/metrics/stream?", "/v1/watch?health=web&"} {
				request, _ := http.NewRequestWithContext(ctx, http.MethodGet, a.URL(path+"token="+secret), nil)
				response, err := a.Client().Transport.RoundTrip(request)
				if err != nil || response.StatusCode != http.StatusOK {
					t.Fatal(path, response, err)
				}
				streams.Go(func() {
					defer response.Body.Close()
					if _, err := io.Copy(io.Discard, response.Body); err != nil || time.Until(expiry) > time.Second {
						t.Errorf("%s at %s ended %v after the expiry: %v", path, a.Name, time.Since(expiry), err)
					}
				})
			}
		}
		c.Followers()[0].Stop()
		streams.Wait()
		integration.AwaitResponse(t, server, "GET /v1/agent/self?token="+secret, http.StatusForbidden, "ACL not found")
	})
}
