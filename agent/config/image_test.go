package config

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestImage(t *testing.T) {
	type tree = map[string]string
	const mounts, acl = "proc/self/mounts", `acl { enabled = true }`
	volume := func(path string) string { return "overlay / overlay rw\nsda /data ext4 rw\nsda " + path + " ext4 rw\n" }
	for _, c := range []struct {
		name  string
		files tree
		flags string // @ is the image's root, also in files and want
		want  string
	}{
		{"no volume", tree{mounts: volume("/consul/config")}, "", "data=@/data "},
		{"Consul's volume", tree{mounts: volume("/consul/data")}, "", "data=@/consul/data "},
		{"its parent", tree{mounts: volume("/consul")}, "", "data=@/consul/data "},
		{"earlier data", tree{mounts: volume("/consul/data"), "data/node-id": ""}, "", "data=@/data "},
		{"flag", tree{"data/node-id": ""}, "-data-dir=@/other", "data=@/other "},
		{"development", nil, "-dev -bootstrap-expect=0", "data= "},
		{"configured volume", tree{mounts: volume(`/a\040b`), "config/a.hcl": `data_dir = "@/a b/c"`}, "", "data=@/a b/c "},
		{"configured data", tree{"tmp/format": "", "config/a.hcl": `data_dir = "@/tmp"`}, "", "data=@/tmp "},
		{"configured without a volume", tree{mounts: volume("/consul/data"), "consul/config/a.hcl": `data_dir = "@/opt"`}, "", "in favor of the container's volume @/consul/data"},
		{"both directories", tree{"consul/config/a.hcl": acl, "config/b.hcl": "", "c.hcl": ""}, "-config-file=@/c.hcl", "acl=true [@/consul/config/a.hcl @/config/b.hcl @/c.hcl]"},
		{"named directory", tree{"consul/config/a.hcl": acl}, "-config-dir=@/consul/config/", "[@/consul/config/a.hcl]"},
		{"named file", tree{"consul/config/a.hcl": "", "consul/config/b.hcl": acl}, "-config-file=@/consul/config/a.hcl", "acl=true [@/consul/config/b.hcl @/consul/config/a.hcl]"},
		{"shared directory", tree{"config/a.hcl": "", "config/b.hcl": ""}, "-config-file=@/config/a.hcl", "[@/config/a.hcl]"},
		{"two networks", nil, "", "advertise=10.0.0.1"},
		{"two networks in a cluster", nil, "-bootstrap-expect=3", "advertise_addr must be set"},
	} {
		t.Run(c.name, func(t *testing.T) {
			root := t.TempDir()
			t.Setenv(envImageRoot, root)
			expand := strings.NewReplacer("@", root).Replace
			for name, text := range c.files {
				path := filepath.Join(root, name)
				if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(path, []byte(expand(text)), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			set := flag.NewFlagSet("agent", flag.ContinueOnError)
			flags := RegisterFlags(set)
			if err := set.Parse(strings.Fields("-server -bootstrap-expect=1 " + expand(c.flags))); err != nil {
				t.Fatal(err)
			}
			cfg, err := load(flags.Sources(), testHost("10.0.0.1", "10.1.0.1"))
			got := fmt.Sprint(err)
			if err == nil {
				got = fmt.Sprintf("data=%s acl=%v %v advertise=%v %v", cfg.DataDir, cfg.ACL.Enabled, cfg.Files, cfg.AdvertiseAddr, cfg.Warnings)
			}
			if want := expand(c.want); !strings.Contains(got, want) {
				t.Errorf("got %s, want %s", got, want)
			}
		})
	}
}
