package config

import (
	"encoding/json"
	"flag"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	samples    = filepath.Join("..", "..", "configs")
	dockerfile = filepath.Join("..", "..", "Dockerfile")
)

// sample returns the contents of a file that is shipped to users.
func sample(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// The sample configurations are valid without changes, and the two samples for a server are
// equivalent.
func TestSamples(t *testing.T) {
	entries, err := os.ReadDir(samples)
	if err != nil {
		t.Fatal(err)
	}
	servers := map[string]*Config{}
	for _, entry := range entries {
		if formatOf(entry.Name()) == "" {
			continue // files for other programs have their own tests
		}
		t.Run(entry.Name(), func(t *testing.T) {
			s := Sources{Files: []string{filepath.Join(samples, entry.Name())}}
			s.Dev = !strings.HasPrefix(entry.Name(), "server.") && !strings.HasPrefix(entry.Name(), "cluster-")
			c, err := load(s, testHost("10.0.0.11"))
			if err != nil {
				t.Fatal(err)
			}
			for _, w := range c.Warnings {
				t.Error(w)
			}
			for _, d := range c.Checks {
				if d.ServiceID == "" && d.TTL > 0 {
					t.Errorf("the node check %q expires after %v, which removes every service from DNS", d.ID, d.TTL)
				}
			}
			if strings.HasPrefix(entry.Name(), "service-") && len(c.Services) != 1 {
				t.Errorf("%d services", len(c.Services))
			}
			if strings.HasPrefix(entry.Name(), "server.") {
				c.Files, c.Warnings, c.settings = nil, nil, nil
				servers[entry.Name()] = c
			}
		})
	}
	if len(servers) != 2 || !reflect.DeepEqual(servers["server.hcl"], servers["server.json"]) {
		t.Errorf("server.hcl:  %+v\nserver.json: %+v", servers["server.hcl"], servers["server.json"])
	}
}

// The cluster samples are consistent: every agent is in the same datacenter, and joins all three
// servers.
func TestClusterSamples(t *testing.T) {
	var all []*Config
	for i, name := range []string{"cluster-server.hcl", "cluster-server.hcl", "cluster-server.hcl", "cluster-client.hcl"} {
		own := []string{"10.0.0.11", "10.0.0.12", "10.0.0.13", "10.0.0.14"}[i]
		c, err := load(Sources{Files: []string{filepath.Join(samples, name)}}, testHost("203.0.113.7", own))
		if err != nil {
			t.Fatal(err)
		}
		if c.AdvertiseAddr.String() != own {
			t.Errorf("%s advertises %v, want %s", name, c.AdvertiseAddr, own)
		}
		all = append(all, c)
	}
	for i, c := range all {
		if c.Datacenter != all[0].Datacenter || !slices.Equal(c.RetryJoin, []string{"10.0.0.11", "10.0.0.12", "10.0.0.13"}) {
			t.Errorf("agent %d is in %s and joins %v", i, c.Datacenter, c.RetryJoin)
		}
		if server := i < 3; c.Server != server || server && c.BootstrapExpect != 3 || c.Bootstrap {
			t.Errorf("agent %d: server %v, expects %d, bootstraps itself %v", i, c.Server, c.BootstrapExpect, c.Bootstrap)
		}
	}
}

// commandLine loads the configuration for an agent's command line. It looks for the files that the
// command line names below root.
func commandLine(t *testing.T, words []string, root string) *Config {
	t.Helper()
	if len(words) == 0 || words[0] != "agent" {
		t.Fatalf("the command is %q, want the agent", words)
	}
	fs := flag.NewFlagSet("agent", flag.ContinueOnError)
	fs.SetOutput(io.Discard)
	f := RegisterFlags(fs)
	if err := fs.Parse(words[1:]); err != nil {
		t.Fatalf("%q: %v", words, err)
	}
	if fs.NArg() > 0 {
		t.Fatalf("%q is no flag", fs.Arg(0))
	}
	s := f.Sources()
	for i, path := range s.Files {
		if !isWithin(path, root) {
			s.Files[i] = filepath.Join(root, path)
		}
	}
	c, err := load(s, testHost("172.18.0.2"))
	if err != nil {
		t.Fatalf("%q: %v", words, err)
	}
	return c
}

// The systemd unit starts an agent with the sample files, and systemd accepts the unit without
// changes.
func TestUnit(t *testing.T) {
	unit := sample(t, filepath.Join(samples, "muster.service"))
	settings := map[string]string{}
	for line := range strings.Lines(unit) {
		line = strings.TrimSpace(line)
		name, value, ok := strings.Cut(line, "=")
		if line == "" || line[0] == '#' || line[0] == '[' || !ok {
			continue
		}
		settings[name] = value
	}
	const binary = "muster" // systemd looks for it where packages and people put it
	words := map[string][]string{}
	for _, name := range []string{"ExecReload", "ExecStart"} {
		words[name] = strings.Fields(settings[name])
		if len(words[name]) < 2 || words[name][0] != binary {
			t.Fatalf("%s = %q does not run %s", name, settings[name], binary)
		}
	}
	for _, name := range []string{"cluster-server.hcl", "cluster-client.hcl"} {
		root := t.TempDir()
		folder := filepath.Join(root, "etc", "muster.d")
		if err := os.MkdirAll(folder, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(folder, name), []byte(sample(t, filepath.Join(samples, name))), 0o600); err != nil {
			t.Fatal(err)
		}
		c := commandLine(t, words["ExecStart"][1:], root)
		if want := filepath.Join("/var/lib", settings["StateDirectory"]); c.DataDir != want {
			t.Errorf("%s keeps its state in %s, and the unit makes %s", name, c.DataDir, want)
		}
		if _, err := Validate([]string{folder}, ""); err != nil && !strings.Contains(err.Error(), "advertise_addr") {
			t.Error(err) // but this machine's addresses may be any
		}
	}

	analyze, err := exec.LookPath("systemd-analyze")
	if err != nil {
		t.Skip("systemd does not judge the unit: systemd-analyze is not on this machine")
	}
	file := filepath.Join(t.TempDir(), "muster.service")
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(regexp.MustCompile(`(?m)^(Exec\w+=)muster `).ReplaceAllString(unit, "${1}"+self+" ")), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(t.Context(), analyze, "verify", "--man=no", file).CombinedOutput()
	for line := range strings.Lines(string(out)) {
		if strings.Contains(line, "muster.service") {
			t.Errorf("systemd: %s", line)
		}
	}
	if err != nil && !t.Failed() {
		t.Logf("systemd-analyze: %v\n%s", err, out)
	}
}

// composeFile returns the fields of each service in a Compose file. It requires each field to be on
// one line, with lists in JSON syntax.
func composeFile(t *testing.T, text string) map[string]map[string]any {
	t.Helper()
	line := regexp.MustCompile(`^( *)([a-z0-9_]+):(?: (.+))?$`)
	services := map[string]map[string]any{}
	section, service := "", ""
	for l := range strings.Lines(text) {
		l = strings.TrimRight(l, "\n")
		if trimmed := strings.TrimSpace(l); trimmed == "" || trimmed[0] == '#' {
			continue
		}
		m := line.FindStringSubmatch(l)
		if m == nil {
			t.Fatalf("this line is not as the test reads it: %s", l)
		}
		switch {
		case m[1] == "":
			section = m[2]
		case section != "services":
		case len(m[1]) == 2:
			service = m[2]
			services[service] = map[string]any{}
		case len(m[1]) == 4:
			var value any
			if err := json.Unmarshal([]byte(m[3]), &value); err != nil {
				t.Fatalf("%s: %v", l, err)
			}
			services[service][m[2]] = value
		default:
			t.Fatalf("this line is not as the test reads it: %s", l)
		}
	}
	return services
}

func texts(value any) []string {
	list, _ := value.([]any)
	var out []string
	for _, e := range list {
		text, _ := e.(string)
		out = append(out, text)
	}
	return out
}

// The agents in the Compose sample form one cluster, and the demo service is registered with its
// client agent.
func TestCompose(t *testing.T) {
	services := composeFile(t, sample(t, filepath.Join(samples, "compose.yaml")))
	var servers []string
	for name, s := range services {
		if s["image"] != "muster" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			for _, volume := range texts(s["volumes"]) {
				from, to, _ := strings.Cut(volume, ":")
				if !strings.HasPrefix(from, "./") {
					continue
				}
				to = filepath.Join(root, strings.TrimSuffix(to, ":ro"))
				if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(to, []byte(sample(t, filepath.Join(samples, from))), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			c := commandLine(t, texts(s["command"]), root)
			if c.DataDir != "/data" || !slices.Contains(texts(s["volumes"]), name+":/data") {
				t.Errorf("the state in %s is not on the volume of this service: %v", c.DataDir, s["volumes"])
			}
			if len(c.Warnings) > 0 {
				t.Errorf("warnings %q", c.Warnings)
			}
			for _, other := range c.RetryJoin {
				if services[other] == nil || services[other]["image"] != "muster" {
					t.Errorf("it joins %s, which is no agent", other)
				}
			}
			switch {
			case c.Server:
				servers = append(servers, name)
				if c.BootstrapExpect != 3 || len(c.RetryJoin) != 3 {
					t.Errorf("it expects %d servers and joins %v", c.BootstrapExpect, c.RetryJoin)
				}
			case len(c.Services) != 1 || services[c.Services[0].Service.Name] == nil:
				t.Errorf("the services are %+v", c.Services)
			default:
				demo := c.Services[0].Service.Name
				if services[demo]["network_mode"] != "service:"+name {
					t.Errorf("%s does not share the network of %s", demo, name)
				}
				if ports := texts(s["ports"]); !slices.Contains(ports, "127.0.0.1:8500:8500") || !slices.Contains(ports, "127.0.0.1:8600:8600/udp") {
					t.Errorf("the ports are %v", ports)
				}
			}
		})
	}
	if slices.Sort(servers); !slices.Equal(servers, []string{"server1", "server2", "server3"}) {
		t.Errorf("the servers are %v", servers)
	}
}

// The agent of compose-apps.yaml is a single server that answers DNS on the port that containers use.
func TestComposeApps(t *testing.T) {
	m := regexp.MustCompile(`command: (agent .*)`).FindStringSubmatch(sample(t, filepath.Join(samples, "compose-apps.yaml")))
	if m == nil {
		t.Fatal("the sample runs no agent")
	}
	c := commandLine(t, append(strings.Fields(m[1]), "-data-dir=/data"), t.TempDir())
	if !c.Server || !c.Bootstrap || c.Ports.DNS != 53 {
		t.Errorf("server %v, bootstrap %v, DNS port %d", c.Server, c.Bootstrap, c.Ports.DNS)
	}
}

func TestComposeLabels(t *testing.T) {
	m := regexp.MustCompile(`command: (agent .*)`).FindStringSubmatch(sample(t, filepath.Join(samples, "compose-labels.yaml")))
	if m == nil {
		t.Fatal("the sample runs no agent")
	}
	c := commandLine(t, append(strings.Fields(m[1]), "-data-dir=/data"), t.TempDir())
	if !c.DockerServices || !c.Bootstrap || c.Ports.DNS != 53 {
		t.Errorf("docker_services %v, bootstrap %v, DNS port %d", c.DockerServices, c.Bootstrap, c.Ports.DNS)
	}
}

// The container image's default command runs a standalone server.
func TestImageCommand(t *testing.T) {
	text := sample(t, dockerfile)
	at := strings.LastIndex(text, "\nCMD ")
	if at < 0 {
		t.Fatal("the image runs nothing")
	}
	line, _, _ := strings.Cut(text[at+len("\nCMD "):], "\n")
	var words []string
	if err := json.Unmarshal([]byte(line), &words); err != nil {
		t.Fatal(err)
	}
	root := t.TempDir()
	script := filepath.Join(filepath.Dir(dockerfile), "packaging", "image-files")
	if out, err := exec.CommandContext(t.Context(), "sh", "-c", `sh "$0" "$1" && mv "$1"/root/* "$1"`, script, root).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if !strings.Contains(text, "\nENV "+envImageRoot+"=/\n") {
		t.Fatalf("the image does not set %s", envImageRoot)
	}
	t.Setenv(envImageRoot, root)
	if c := commandLine(t, words, root); !c.Server || !c.Bootstrap || c.DataDir != filepath.Join(root, "data") {
		t.Errorf("got %+v", c)
	}
}
