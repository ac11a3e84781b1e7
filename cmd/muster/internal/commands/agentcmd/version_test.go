package agentcmd

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/version"
)

func TestVersionForPeople(t *testing.T) {
	got := runLine("", "version")
	first, rest, _ := strings.Cut(got.Out, "\n")
	if first != "Muster v"+version.Muster {
		t.Errorf("first line = %q", first)
	}
	if !strings.Contains(rest, "Consul v"+version.Consul) {
		t.Errorf("the compatibility level is not in %q", rest)
	}
}

// The first line of the output, which installers check, has the Consul version only if the binary
// is invoked as consul.
func TestVersionByTheNameOfTheProgram(t *testing.T) {
	const consul, muster = "Consul v" + version.Consul, "Muster v" + version.Muster
	for program, want := range map[string][2]string{
		"consul":                    {consul, muster},
		"/usr/local/bin/consul":     {consul, muster},
		"./CONSUL.EXE":              {consul, muster},
		"consul.exe":                {consul, muster},
		"muster":                    {muster, "Compatible with " + consul},
		"/opt/consul/muster":        {muster, "Compatible with " + consul},
		"/opt/consul/bin/consul-up": {muster, "Compatible with " + consul},
		"":                          {muster, "Compatible with " + consul},
	} {
		for _, requested := range []string{"version", "-v", "--version"} {
			var out, errs strings.Builder
			code := cli.Root(Commands()).Run(program, []string{requested}, nil, &out, &errs)
			lines := strings.Split(out.String(), "\n")
			if code != 0 || errs.String() != "" || lines[0] != want[0] || !strings.HasPrefix(lines[1], want[1]) {
				t.Errorf("%q %s: exit code %d, %q and %q, want %q first", program, requested, code, out.String(), errs.String(), want)
			}
		}
	}
}

func TestBannerByTheNameOfTheProgram(t *testing.T) {
	for _, c := range []struct {
		asConsul bool
		want     []string
	}{
		{false, []string{"==> Starting Muster agent...", "Version: '" + version.Muster + "'", "Compatible with: 'Consul " + version.Consul + "'"}},
		{true, []string{"==> Starting Consul agent...", "Version: '" + version.Consul + "'", "Muster: '" + version.Muster + "'"}},
	} {
		var out strings.Builder
		printBanner(&out, &config.Config{Datacenter: "dc1"}, c.asConsul)
		lines := strings.Split(out.String(), "\n")
		for i, want := range c.want {
			if strings.TrimSpace(lines[i]) != want {
				t.Errorf("as Consul %t: line %d is %q, want %q", c.asConsul, i+1, lines[i], want)
			}
		}
	}
}

// Clients parse the JSON output, so it must contain nothing but JSON, and its Version must consist
// of numbers only.
func TestVersionForClients(t *testing.T) {
	got := runLine("", "version", "-format=json")
	var facts map[string]any
	if err := json.Unmarshal([]byte(got.Out), &facts); err != nil {
		t.Fatalf("%v in %s", err, got.Out)
	}
	for _, key := range []string{"Version", "Revision", "Prerelease", "BuildDate", "RPC", "MusterVersion"} {
		if _, ok := facts[key]; !ok {
			t.Errorf("%s is missing in %s", key, got.Out)
		}
	}
	if version, _ := facts["Version"].(string); !regexp.MustCompile(`^\d+\.\d+\.\d+$`).MatchString(version) {
		t.Errorf("Version = %q, want plain numbers", version)
	}
	if facts["MusterVersion"] != version.Muster {
		t.Errorf("MusterVersion = %v, want %s", facts["MusterVersion"], version.Muster)
	}
}
