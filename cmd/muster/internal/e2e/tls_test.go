package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/internal/testenv"
)

// The directory that "tls bootstrap" writes for an agent has everything that the agent needs, and
// still works after it is moved.
func TestE2EBootstrappedAgent(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	folder := t.TempDir()
	cluster, copied := filepath.Join(folder, "cluster"), filepath.Join(folder, "elsewhere")
	if made := runMuster(t, "tls", "bootstrap", "-servers=n1", cluster); made.Code != 0 {
		t.Fatal(made.Err)
	}
	if err := os.Rename(filepath.Join(cluster, "n1"), copied); err != nil {
		t.Fatal(err)
	}
	port := agenttest.Ports(t, 1)[0]
	p := startServer(t, proctest.NewConfig(t, ""), "-config-dir="+copied, fmt.Sprintf("-hcl=ports { https = %d }", port))

	if keys := muster(t, p, "keyring", "-list"); keys.Code != 0 || strings.Count(keys.Out, " [1/1]\n") != 2 {
		t.Errorf("%d %s %s", keys.Code, keys.Out, keys.Err)
	}
	trusting := []string{"kv", "put", fmt.Sprintf("-http-addr=https://127.0.0.1:%d", port), "-ca-file=" + filepath.Join(cluster, "consul-agent-ca.pem")}
	if put := muster(t, p, append(trusting, "a", "b")...); put.Code == 0 {
		t.Error("a client without a certificate was served")
	}
	known := append(trusting, "-client-cert="+filepath.Join(cluster, "dc1-cli-consul-0.pem"), "-client-key="+filepath.Join(cluster, "dc1-cli-consul-0-key.pem"))
	if put := muster(t, p, append(known, "a", "b")...); put.Code != 0 {
		t.Error(put.Err)
	}
}
