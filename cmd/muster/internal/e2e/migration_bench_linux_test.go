package e2e

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
)

// BenchmarkMigration compares a first pass with writing the same data through 16 HTTP clients.
// There are five keys per instance, ten instances per node and a hundred per service.
func BenchmarkMigration(b *testing.B) {
	for _, keys := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint("keys=", keys), func(b *testing.B) {
			for b.Loop() {
				source, target := startMigrationServer(b, "old"), startMigrationServer(b, "new", "-encrypt=bXVzdGVyIHRlc3Qga2V5IQ==")
				began := time.Now()
				fillMigrationSource(b, source, keys)
				writing := time.Since(began).Seconds()
				pass := func(want string) (seconds, megabytes float64) {
					began := time.Now()
					p := startWithoutEnv(b, binary(b), "migrate", "consul", "-from="+source, "-http-addr="+target)
					expectExit(b, p, 0, want)
					return time.Since(began).Seconds(), float64(p.Cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss) * 1024 / 1e6
				}
				copying, memory := pass(fmt.Sprintf("Total: %d create", keys+keys/50+1))
				comparing, _ := pass("Total: 0 create, 0 update, 0 delete")
				b.ReportMetric(writing, "write-s")
				b.ReportMetric(copying, "copy-s")
				b.ReportMetric(copying/writing, "copy/write")
				b.ReportMetric(comparing, "compare-s")
				b.ReportMetric(memory, "peak-MB")
			}
		})
	}
}

func startMigrationServer(b *testing.B, name string, flags ...string) (address string) {
	ports := agenttest.Ports(b, 3)
	startWithoutEnv(b, binary(b), append([]string{"agent", "-server", "-bootstrap", "-bind=127.0.0.1", "-node=" + name, "-data-dir=" + b.TempDir(),
		fmt.Sprintf("-hcl=ports { dns = -1 serf_wan = -1 http = %d serf_lan = %d server = %d }", ports[0], ports[1], ports[2])}, flags...)...)
	address = fmt.Sprint("http://127.0.0.1:", ports[0])
	agenttest.Eventually(b, name+" leads", func() error { return migrationPut(http.DefaultClient, address+"/v1/session/create", "") })
	return address
}

func fillMigrationSource(b *testing.B, address string, keys int) {
	const clients = 16
	var group sync.WaitGroup
	for first := range clients {
		group.Go(func() {
			client := &http.Client{Transport: &http.Transport{}}
			defer client.CloseIdleConnections()
			for i := first; i < keys+keys/5; i += clients {
				path, body := fmt.Sprintf("/v1/kv/app%d/key%d", i%100, i), strings.Repeat("v", 100)
				if n := i - keys; n >= 0 {
					path, body = "/v1/catalog/register", fmt.Sprintf(`{"Node":"node%d","Address":"192.0.2.1","Service":{"Service":"s%d","Port":80,"Tags":["v1"]},
						"Check":{"CheckID":"s%[2]d","ServiceID":"s%[2]d","Status":"passing"}}`, n/10, n%(keys/500))
				}
				if err := migrationPut(client, address+path, body); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	group.Wait()
}

func migrationPut(client *http.Client, url, body string) error {
	request, err := http.NewRequest(http.MethodPut, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", response.Status, text)
	}
	return err
}
