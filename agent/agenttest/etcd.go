package agenttest

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
)

// PostEtcd sends a request without credentials to the JSON gateway of an agent that was started
// with [Etcd]. It retries until the request succeeds.
func (a *Agent) PostEtcd(t testing.TB, path, body string) {
	t.Helper()
	client := http.Client{Transport: &http.Transport{DialContext: a.Dial, DisableKeepAlives: true}}
	Eventually(t, "POST "+path, func() error {
		response, err := client.Post("http://"+a.EtcdAddr()+path, "application/json", strings.NewReader(body))
		if err != nil {
			return err
		}
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		if response.StatusCode != http.StatusOK {
			return fmt.Errorf("got %s: %s", response.Status, text)
		}
		return err
	})
}
