package discovery_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

func TestWarningAboutAStoredTokenThatExpires(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		var log agenttest.Buffer
		options := append(integration.DefaultDeny(), agenttest.Log(&log))
		c := agenttest.StartCluster(t, 1, 0, append(options, agenttest.HCL(integration.SharedApps))...)
		member, client := c.Leader(), c.AddClient("c1", options...)
		brief, lasting := integration.UUID(1), integration.ManagementToken
		member.Put(t, "/v1/acl/token", `{"SecretID": "`+brief+`", "ExpirationTTL": "1h", "ServiceIdentities": [{"ServiceName": "web"}]}`)
		for _, r := range []struct {
			at                *agenttest.Agent
			kind, token, more string
			warns             bool
		}{
			{client, "service", brief, `"Port": 80`, true},
			{client, "service", lasting, `"Port": 80`, false},
			{client, "service", lasting, `"Token": "` + brief + `"`, true},
			{client, "check", brief, `"ServiceID": "web", "TTL": "1h"`, true},
			{member, "service", brief, `"Address": "192.0.2.1"`, false},
			{member, "check", brief, `"ServiceID": "web", "TTL": "1h"`, false},
		} {
			log.Reset()
			request, _ := http.NewRequest("PUT", r.at.URL("/v1/agent/"+r.kind+"/register?token="+r.token), strings.NewReader(`{"Name": "web", `+r.more+`}`))
			response, err := r.at.Client().Do(request)
			if err != nil {
				t.Fatal(err)
			}
			response.Body.Close()
			header, logged := response.Header.Get("X-Muster-Warning"), strings.Contains(log.String(), "will expire")
			if response.StatusCode != 200 || strings.Contains(header, "expires at") != r.warns || logged != r.warns {
				t.Errorf("%s with %s at %s: status %d, warning %q, logged: %t", r.kind, r.more, r.at.Name, response.StatusCode, header, logged)
			}
		}
	})
}
