package cluster_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/cluster/operator"
)

// Autopilot must accept a MinQuorum above the current number of voters, since more servers may join
// later, but must warn about it.
func TestMinQuorumAboveTheVoters(t *testing.T) { agenttest.Virtual(t, testMinQuorumAboveTheVoters) }

func testMinQuorumAboveTheVoters(t *testing.T) {
	log := &agenttest.Buffer{}
	a := agenttest.Start(t, agenttest.Log(log))
	for _, c := range []struct {
		body string
		code int
		said bool
	}{
		{`{"MinQuorum":0}`, 200, false},
		{`{"MinQuorum":1}`, 200, false},
		{`{"MinQuorum":-1}`, 400, false},
		{`{"MinQuorum":18446744073709551615}`, 400, false},
		{`{"MinQuorum":2}`, 200, true},
	} {
		status, text, err := a.Do(t.Context(), http.MethodPut, "/v1/operator/autopilot/configuration", strings.NewReader(c.body))
		if said := strings.Contains(log.String(), operator.PhraseMinQuorum); err != nil || status != c.code || said != c.said {
			t.Errorf("%s: %d %s %v, and the log was told: %v", c.body, status, text, err, said)
		}
	}
}
