package discovery_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/internal/testenv"
)

// TestWhatIsNearComesFirst verifies that agents estimate their network distances, and that every
// agent can sort results with the nearest nodes first.
func TestWhatIsNearComesFirst(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, testWhatIsNearComesFirst)
}

func testWhatIsNearComesFirst(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 1)
	server, client := c.Servers[0], c.Clients[0]
	for _, a := range c.Agents() {
		if status, body, err := a.Do(t.Context(), http.MethodPut, "/v1/agent/service/register", strings.NewReader(`{"Name":"web"}`)); err != nil || status != http.StatusOK {
			t.Fatal(status, body, err)
		}
	}
	c.Eventually("it is known where all agents stand", func() error {
		var found []struct{ Node string }
		if err := client.GetJSON(t.Context(), "/v1/coordinate/nodes", &found); err != nil {
			return err
		}
		if len(found) != 2 {
			return errors.New(fmt.Sprint(found))
		}
		return nil
	})
	for _, asked := range c.Agents() {
		for _, near := range []*agenttest.Agent{server, client} {
			c.Eventually("a list begins with what is near", func() error {
				var list []struct{ Node struct{ Node string } }
				err := asked.GetJSON(t.Context(), "/v1/health/service/web?near="+near.Name, &list)
				if err == nil && (len(list) != 2 || list[0].Node.Node != near.Name) {
					err = fmt.Errorf("%s lists %+v near %s", asked.Name, list, near.Name)
				}
				return err
			})
		}
	}
}
