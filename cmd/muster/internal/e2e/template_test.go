package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv"
)

func sampleTemplate(name string) string {
	return filepath.Join(sourceTop, "configs", "templates", name+".tmpl")
}

// keepFile starts "muster template" with a sample, and waits until file lists count instances.
// reload is a shell command, or empty.
func keepFile(t *testing.T, agent *proctest.Agent, sample, file string, count int, reload string) {
	wait := "-wait=100ms"
	if sample == "haproxy" {
		wait = "-wait=2s" // the default, because HAProxy ignores a signal during a reload
	}
	keeper := startMuster(t, "template", "-http-addr="+agent.Address(), wait, "-token-file="+loadBalancerTokenFile(t, agent), sampleTemplate(sample), file, reload)
	t.Cleanup(func() { keeper.Stop(t, os.Interrupt) }) // which ends a running reload
	eventually(t, settleLimit, "the template of "+sample+" writes the instances", func(context.Context) error {
		text, err := os.ReadFile(file)
		if err == nil && strings.Count(string(text), "weight") != count {
			err = fmt.Errorf("it wrote %s", text)
		}
		return err
	})
}

// signalOnceRunning returns a shell command that signals the process in a PID file, if that exists.
func signalOnceRunning(signal, pidFile string) string {
	return fmt.Sprintf(`[ ! -s %[2]q ] || kill -%[1]s "$(cat %[2]q)"`, signal, pidFile)
}

// startTemplatedHAProxy runs HAProxy with the backend of the sample template, and without retries.
func startTemplatedHAProxy(t *testing.T, program string, agent *proctest.Agent, count int) (address string) {
	dir, address := t.TempDir(), fmt.Sprintf("127.0.0.1:%d", proctest.FreePorts(t).HTTP)
	keepFile(t, agent, "haproxy", dir+"/web.cfg", count, signalOnceRunning("USR2", dir+"/pid"))
	main := clitest.WriteFile(t, "haproxy.cfg", `global
    maxconn 200
defaults
    mode http
    retries 0
    timeout connect 30s
    timeout client 30s
    timeout server 30s
frontend entry
    option httpclose
    bind `+address+`
    default_backend web
`)
	runProgram(t, program, "", "-W", "-db", "-p", dir+"/pid", "-f", main, "-f", dir+"/web.cfg", "-f", "")
	return address
}

// A rolling deployment behind nginx and HAProxy fails no request, although nginx reloads late.
func TestE2ETemplateRollingDeployment(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	requireOnPath(t, "curl")
	findProgram(t, "jq")
	nginx, haproxy := findProgram(t, "nginx"), findProgram(t, "haproxy")
	agent, running := startServer(t, proctest.NewConfig(t, "")), map[string]*instance{}
	start := func(id, version string) {
		running[id] = newInstance(t, id+" "+version)
		if err := agent.Client.Agent().ServiceRegister(&api.AgentServiceRegistration{ID: id, Name: "web", Address: "127.0.0.1", Port: running[id].port}); err != nil {
			t.Fatal(err)
		}
	}
	for _, id := range []string{"web-1", "web-2", "web-3"} {
		start(id, "old")
	}
	// The delay is longer than the drain's -idle and -grace together.
	load := startRollingLoad(t, startNginxWithReload(t, nginx, agent, `[ ! -s "$PID" ] || sleep 5; `).address, startTemplatedHAProxy(t, haproxy, agent, len(running)))
	runWithHosts(t, agent, `"$SCRIPTS/rolling-deploy.sh" -idle=2s -grace=2s web host`, func(request []string) {
		running[request[1]].stop()
		start(request[1], "rebooted")
	})
	if !load.returned[0].Load() || !load.returned[1].Load() {
		t.Error("a proxy has sent no request to a new instance")
	}
	if got := muster(t, agent, "consumers", "web"); strings.Count(got.Out, "muster-template /") != 2 {
		t.Errorf("the consumers do not name both files: %+v", got)
	}
}

func TestE2ETemplateCommand(t *testing.T) {
	t.Parallel()
	requireOnPath(t, "sh")
	agent, dir := startServer(t, proctest.NewConfig(t, "limits { http_max_conns_per_client = 20 }")), t.TempDir()
	const value = "it's \"$(touch run)\" `touch run` \\\nsecond line"
	for key, value := range map[string]string{"app/env/TEXT": value + "\n", "app/env/touch run;X": "1"} {
		if _, err := agent.Client.KV().Put(&api.KVPair{Key: key, Value: []byte(value)}, nil); err != nil {
			t.Fatal(err)
		}
	}
	template := func(args ...string) clitest.Result {
		return runMuster(t, append([]string{"template", "-http-addr=" + agent.Address()}, args...)...)
	}
	file := filepath.Join(dir, "app.env")
	template("-once", sampleTemplate("env"), file, "echo", "-n", "reloaded").Check(t, clitest.Want{Out: "reloaded"})
	source := exec.Command("sh", "-c", `. ./app.env; printf %s "$TEXT"; ls`)
	source.Dir = dir
	resultOf(t, source).Check(t, clitest.Want{Out: value + "app.env\n"})

	good, other := readPage(t, file), clitest.WriteFile(t, "other.tmpl", "\xef\xbb\xbfother\r\n")
	template(other).Check(t, clitest.Want{Out: "other\n"})
	for want, args := range map[string][]string{
		"the check failed with exit code 3; the previous file is back": {"-once", "-check=exit 3", other, file, "echo reloaded"},
		"the command failed with exit code 4":                          {"-once", sampleTemplate("env"), file, "exit 4"},
		"is both SOURCE and DESTINATION":                               {file, file},
		"-check requires DESTINATION":                                  {"-check=true", other},
		"broken.tmpl:2: unclosed action":                               {clitest.WriteFile(t, "broken.tmpl", "\n{{ key"), file},
		"No path to datacenter":                                        {"-datacenter=dc1", clitest.WriteFile(t, "far.tmpl", `{{ service "web@dc2" }}`)},
	} {
		if template(args...).Check(t, clitest.Want{Err: want, Code: 1}); readPage(t, file) != good {
			t.Fatalf("%q has changed the file", args)
		}
	}

	many := clitest.WriteFile(t, "many.tmpl", `{{ range 40 }}{{ service (print "s" .) }}{{ end }}`)
	awaitOutput(t, startMuster(t, "template", "-http-addr="+agent.Address(), many, file), "limits.http_max_conns_per_client")
}

// The command line of the sample unit is valid.
func TestTemplateUnit(t *testing.T) {
	t.Parallel()
	unit := readPage(t, filepath.Join(sourceTop, "configs/templates/muster-template.service"))
	_, line, _ := strings.Cut(unit, "\nExecStart=muster ")
	line, _, _ = strings.Cut(line, "\nRestart")
	requireOnPath(t, "sh")
	line = strings.NewReplacer("/etc/load-balancer.token", os.DevNull, "/etc/nginx/web.tmpl", "absent.tmpl").Replace(line)
	resultOf(t, exec.Command("sh", "-c", `"$0" `+line, binary(t))).Check(t, clitest.Want{Err: "open absent.tmpl", Code: 1})
}
