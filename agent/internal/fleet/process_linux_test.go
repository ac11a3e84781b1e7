// Package fleet measures clusters with many client agents. It has only benchmarks, which use the
// default ports on addresses in 127.1.0.0/16. Run them with make fleet and make scale.
package fleet

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

var (
	binary  = flag.String("binary", "", "absolute path of the muster binary to measure")
	agents  = flag.Int("agents", 300, "number of client agents")
	steady  = flag.Duration("steady", 30*time.Second, "how long to measure the steady state")
	timeout = flag.Duration("phase-timeout", 150*time.Second, "how long to wait for each recovery")
)

func serverAddr(i int) netip.Addr { return netip.AddrFrom4([4]byte{127, 1, 0, byte(1 + i)}) }

func clientAddr(i int) netip.Addr {
	return netip.AddrFrom4([4]byte{127, 1, byte(1 + i/250), byte(1 + i%250)})
}

func must(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// process is a running agent.
type process struct {
	*os.Process
	addr netip.Addr
}

// start starts an agent that joins the first server. The -artifacts flag keeps its log.
func start(b *testing.B, addr netip.Addr, flags ...string) process {
	if *binary == "" {
		b.Skip("requires -binary")
	}
	name := "node-" + strings.ReplaceAll(addr.String(), ".", "-")
	log, err := os.Create(filepath.Join(b.ArtifactDir(), name+".log"))
	must(b, err)
	defer log.Close()
	cmd := exec.Command(*binary, append([]string{
		"agent", "-node=" + name, "-bind=" + addr.String(), "-client=" + addr.String(), "-data-dir=" + b.TempDir(),
		"-retry-join=" + serverAddr(0).String(), "-hcl=enable_debug = true",
	}, flags...)...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(b, cmd.Start())
	b.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	return process{cmd.Process, addr}
}

// get decodes the response of an HTTP endpoint.
func (p process) get(path string, into any) error {
	client := http.Client{Timeout: 20 * time.Second}
	response, err := client.Get("http://" + p.addr.String() + ":8500" + path)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		body, _ := io.ReadAll(response.Body)
		return fmt.Errorf("GET %s: %s: %s", path, response.Status, body)
	}
	return json.NewDecoder(response.Body).Decode(into)
}

// lists returns an error unless an endpoint returns a list of the given length.
func (p process) lists(path string, want int) error {
	var list []struct{}
	if err := p.get(path, &list); err != nil || len(list) == want {
		return err
	}
	return fmt.Errorf("%s lists %d, want %d", path, len(list), want)
}

// usage returns the total CPU time of processes, and the resident memory of the largest in MiB.
func usage(b *testing.B, processes ...process) (cpu time.Duration, memory float64) {
	for _, p := range processes {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.Pid))
		must(b, err)
		field := func(number int) int { // as numbered in proc_pid_stat(5)
			n, err := strconv.Atoi(strings.Fields(string(stat))[number-1])
			must(b, err)
			return n
		}
		cpu += time.Duration(field(14)+field(15)) * 10 * time.Millisecond
		memory = max(memory, float64(field(24)*os.Getpagesize())/(1<<20))
	}
	return cpu, memory
}

// await polls until check succeeds or the phase times out, and returns how long that took.
func await(b *testing.B, check func() error) time.Duration {
	b.Helper()
	for began, logged := time.Now(), time.Now(); ; time.Sleep(250 * time.Millisecond) {
		err := check()
		if err != nil && time.Since(began) < *timeout {
			if time.Since(logged) > 10*time.Second {
				logged = time.Now()
				b.Log("waiting:", err)
			}
			continue
		}
		if err != nil {
			b.Errorf("after %s: %v", *timeout, err)
		}
		return time.Since(began)
	}
}

// report also logs a result, so that it survives the failure of a later phase.
func report(b *testing.B, unit string, value float64) {
	b.Helper()
	b.Logf("%s: %.1f", unit, value)
	b.ReportMetric(value, unit)
}
