package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

// BenchmarkTemplate reports the CPU time and memory of "muster template" for a file that lists all
// services, with three instances each. An operation changes the port of one instance. The period at
// rest is longer than a blocking query.
func BenchmarkTemplate(b *testing.B) {
	const rest = 70 * time.Second
	for _, services := range []int{30, 300, 3000} {
		b.Run(fmt.Sprint(services), func(b *testing.B) {
			agent := startServer(b, proctest.NewConfig(b, "limits { http_max_conns_per_client = 4000 }"))
			register := func(service, instance, port int) {
				_, err := agent.Client.Catalog().Register(&api.CatalogRegistration{Node: fmt.Sprint("host", instance), Address: "192.0.2.1",
					Service: &api.AgentService{Service: fmt.Sprint("s", service), Port: port}}, nil)
				if err != nil {
					b.Fatal(err)
				}
			}
			for n := range 3 * services {
				register(n/3, n%3, 80)
			}
			file, began := filepath.Join(b.TempDir(), "out"), time.Now()
			keeper := startMuster(b, "template", "-http-addr="+agent.Address(), "-wait=0s",
				clitest.WriteFile(b, "in", `{{ range services }}{{ range service .Name }}{{ .Name }} {{ .Address }}:{{ .Port }};{{ end }}{{ end }}`), file)
			awaitPort := func(port int) {
				proctest.Eventually(b, time.Minute, "the file has the port", func(context.Context) error {
					if text, err := os.ReadFile(file); !strings.Contains(string(text), fmt.Sprintf(":%d;", port)) {
						return fmt.Errorf("the file has %d bytes: %v", len(text), err)
					}
					return nil
				})
			}
			awaitPort(80)
			start, port := time.Since(began), 1000
			time.Sleep(5 * time.Second) // lets the blocking queries begin
			before := threadTime(b, keeper.Pid())
			time.Sleep(rest)
			rested := threadTime(b, keeper.Pid())
			for b.Loop() {
				port++
				register(port%services, 0, port)
				awaitPort(port)
			}
			b.ReportMetric(start.Seconds(), "start-s")
			b.ReportMetric((rested-before).Seconds()*1000/rest.Minutes(), "rest-cpu-ms/min")
			b.ReportMetric((threadTime(b, keeper.Pid())-rested).Seconds()*1000/float64(b.N), "cpu-ms/op")
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", keeper.Pid()))
			_, peak, _ := strings.Cut(string(status), "VmHWM:")
			kib, _ := strconv.ParseFloat(strings.Fields(peak)[0], 64)
			b.ReportMetric(kib/1024, "peak-MiB")
		})
	}
}

// threadTime returns the CPU time of a process's threads, which the scheduler counts in nanoseconds.
func threadTime(b *testing.B, pid int) (total time.Duration) {
	paths, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
	for _, path := range paths {
		var used time.Duration
		text, _ := os.ReadFile(path)
		if _, err := fmt.Sscan(string(text), &used); err != nil {
			b.Fatalf("%s: %v", path, err)
		}
		total += used
	}
	return total
}
