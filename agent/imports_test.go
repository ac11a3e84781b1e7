package agent

import (
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/muster-sd/muster/"

// layer is a group of packages with the same rules. Test files may import anything.
type layer string

const (
	base        layer = "base"
	tables      layer = "tables"
	utilities   layer = "utilities"
	checks      layer = "health checks"
	transport   layer = "transport"
	machine     layer = "state machine"
	frontEnds   layer = "front ends"
	subsystems  layer = "subsystems"
	assembly    layer = "assembly"
	clients     layer = "clients"
	commands    layer = "commands"
	testSupport layer = "test support"
)

// mayImport lists the other layers that each layer may import.
var mayImport = map[layer][]layer{
	tables:      {base},
	utilities:   {base},
	checks:      {base, utilities, tables},
	transport:   {base, utilities},
	machine:     {base, utilities, tables},
	frontEnds:   {base, utilities, tables, checks},
	subsystems:  {base, utilities, tables, checks, transport, machine},
	assembly:    {base, utilities, tables, checks, transport, machine, subsystems, frontEnds},
	commands:    {base, utilities, tables, checks, transport, machine, subsystems, clients},
	testSupport: {base, utilities, tables, checks, transport, machine, subsystems, frontEnds, assembly, clients, commands},
}

// layers lists the directories of each layer. A package belongs to the layer of its closest listed
// directory, except for package agent itself and for packages whose name ends in "test".
var layers = map[layer][]string{
	base:   {"kv/mvcc"},
	tables: {"catalog", "health", "kv", "filter", "agent/migration"},
	utilities: {"agent/audit", "agent/backoff", "agent/charset", "agent/coalesce", "agent/fair", "agent/files", "agent/incident", "internal/attempt",
		"agent/internal/segment", "agent/jsonfault", "agent/memory", "agent/parallel", "agent/tcpreset", "agent/version", "api/internal", "kv/cache"},
	checks:      {"health/check"},
	transport:   {"agent/certs", "agent/consensus", "agent/gossip", "agent/internal/tlsconn", "agent/internal/vfs", "agent/listen", "agent/rpc"},
	machine:     {"agent/state", "agent/rights", "agent/internal/pseudonym"},
	frontEnds:   {"api", "api/etcd", "api/xds", "api/zookeeper", "dnsserver"}, // front ends must not import each other
	subsystems:  {"agent"},
	clients:     {"api/client"},
	commands:    {"cmd"},
	testSupport: {"agent/agenttest", "agent/internal/bubble", "agent/internal/integration", "agent/internal/memnet", "agent/internal/ports"},
}

// exceptions lists, by imported package, the packages that import it against the rules. Do not add to
// those of api: declare a new response type in its subsystem.
var exceptions = map[string][]string{
	"agent": {"cmd/muster/internal/agentcmd"}, // runs the agent
	"api": { // they return its response types
		"agent/archive", "agent/events", "agent/explain", "agent/host", "agent/internal/doctor", "agent/internal/remote",
		"agent/internal/wan", "agent/operator", "agent/self", "agent/telemetry",
	},
	"dnsserver": {"agent/explain"}, // explains its answers
}

// onlyThere lists the packages that may import each library, apart from test support packages. The
// restriction lets a library be replaced in one place.
var onlyThere = map[string][]string{
	"github.com/hashicorp/raft":                {"agent/consensus/internal/storage", "agent/consensus", "agent/state"},
	"github.com/hashicorp/memberlist":          {"agent/gossip"},
	"github.com/hashicorp/serf":                {"agent/gossip"},
	"github.com/anishathalye/porcupine":        {"agent/agenttest"},
	"google.golang.org/grpc":                   {"agent/rpc", "health/check", "api/etcd", "api/internal/bounded", "api/xds", "api/xds/example", "cmd/muster/internal/importer"},
	"github.com/hashicorp/raft-boltdb/v2":      {"agent/consensus/internal/storage"},
	"go.etcd.io/etcd":                          {"api/etcd", "cmd/muster/internal/importer"},
	"github.com/go-zookeeper/zk":               {"cmd/muster/internal/importer"},
	"go.etcd.io/bbolt":                         {"agent/consensus/internal/storage"},
	"github.com/hashicorp/raft-wal":            {"agent/consensus/internal/storage"},
	"github.com/hashicorp/go-msgpack/v2/codec": {"agent/consensus/internal/storage", "agent/state"},
	"github.com/envoyproxy":                    {"api/xds"},
	"github.com/miekg/dns":                     {"dnsserver", "dnsserver/recursor"},
	"github.com/go-chi/chi/v5":                 {"api"},
	"github.com/hashicorp/go-bexpr":            {"filter"},
	"github.com/go-jose/go-jose/v4":            {"catalog/acl/login"},
	"github.com/golang-jwt/jwt/v5":             {"catalog/acl/login"},
	"github.com/hashicorp/hcl":                 {"catalog/syntax"},
	"github.com/hashicorp/consul/api":          {"api/client", "cmd/muster/internal/aclcmd", "cmd/muster/internal/catalogcmd", "cmd/muster/internal/cli", "cmd/muster/internal/clustercmd", "cmd/muster/internal/kvcmd", "cmd/muster/internal/quorum", "cmd/muster/internal/runcmd", "cmd/muster/internal/setupcmd", "cmd/muster/internal/snapshotcmd", "cmd/muster/internal/storecmd", "cmd/muster/internal/importer"},
	"github.com/prometheus":                    {"agent/telemetry"},
	"github.com/hashicorp/go-metrics":          {"agent/consensus", "agent/gossip", "agent/telemetry"},
	"github.com/hashicorp/go-sockaddr":         {"agent/config"},
}

// impure lists the standard packages that the layers base and tables may not import, because those
// layers must do no I/O and start no goroutines.
var impure = []string{"os", "net", "net/http", "log", "log/slog", "math/rand", "math/rand/v2", "io/fs", "sync"}

func TestImports(t *testing.T) {
	root, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	imports := map[string][]string{}
	err = filepath.WalkDir(root, func(file string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			if d != nil && strings.HasPrefix(d.Name(), ".") && file != root {
				return filepath.SkipDir
			}
			return err
		}
		if !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") {
			return nil
		}
		rel, err := filepath.Rel(root, filepath.Dir(file))
		if err != nil {
			return err
		}
		pkg := filepath.ToSlash(rel)
		if l, _ := layerOf(pkg); l == "" {
			t.Errorf("package %s belongs to no layer", pkg)
		}
		for _, imported := range importsOf(t, file) {
			imports[pkg] = append(imports[pkg], imported)
			if problem := refuse(pkg, imported); problem != "" {
				t.Errorf("%s/%s imports %s: %s", pkg, filepath.Base(file), imported, problem)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for imported, importers := range exceptions {
		for _, pkg := range importers {
			if !slices.Contains(imports[pkg], module+imported) {
				t.Errorf("%s does not import %s; remove the exception", pkg, imported)
			}
		}
	}
}

// If a package has both internal tests and external tests that import one of its importers, the go
// command compiles all packages between the two a second time. Only package agent may do that,
// because only the test support packages import it.
func TestNoPackageIsCompiledAgainForTests(t *testing.T) {
	list := exec.CommandContext(t.Context(), "go", "list", "-C", "..", "-test", "-deps", "-f", "{{if .ForTest}}{{.ForTest}} {{.ImportPath}}{{end}}", "./...")
	list.Stderr = t.Output()
	output, err := list.Output()
	if err != nil || len(output) == 0 {
		t.Fatalf("go list returned %d bytes: %v", len(output), err)
	}
	for line := range strings.Lines(strings.ReplaceAll(string(output), module, "")) {
		fields := strings.Fields(line)
		if tested, compiled := fields[0], fields[1]; tested != "agent" && strings.TrimSuffix(compiled, "_test") != tested {
			t.Errorf("the external tests of %s compile %s again; move them to an integration package", tested, compiled)
		}
	}
}

func TestImportRules(t *testing.T) {
	for _, c := range []struct {
		pkg, imported string
		allowed       bool
	}{
		{"agent/internal/new", module + "agent/state", true},
		{"api/zookeeper", module + "api/zookeeper/internal/jute", true},
		{"agent/internal/new", module + "api", false},
		{"agent/internal/new", module + "agent", false},
		{"agent/internal/new", module + "agent/agenttest", false},
		{"agent/certs", module + "agent/certs/certstest", false},
		{"agent/consensus", module + "agent/state", false},
		{"agent/gossip", module + "catalog", false},
		{"agent/state", module + "agent/consensus", false},
		{"api", module + "agent/state", false},
		{"api/xds", module + "api/etcd", false},
		{"api/etcd", module + "api", false},
		{"cmd/muster/internal/kvcmd", module + "agent", false},
		{"kv/new", module + "agent/files", false},
		{"kv/new", "os", false},
		{"agent/replica", "github.com/hashicorp/raft", false},
	} {
		if problem := refuse(c.pkg, c.imported); (problem == "") != c.allowed {
			t.Errorf("%s imports %s: got %q, want allowed = %t", c.pkg, c.imported, problem, c.allowed)
		}
	}
}

// layerOf returns the layer of a package, and the listed directory that contains it.
func layerOf(pkg string) (layer, string) {
	switch {
	case pkg == "agent":
		return assembly, pkg
	case strings.HasSuffix(pkg, "test"):
		return testSupport, pkg
	}
	for dir := pkg; dir != "."; dir = path.Dir(dir) {
		for l, dirs := range layers {
			if slices.Contains(dirs, dir) {
				return l, dir
			}
		}
	}
	return "", ""
}

func importsOf(t *testing.T, file string) []string {
	f, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.ImportsOnly)
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for _, spec := range f.Imports {
		imported, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, imported)
	}
	return out
}

// refuse returns why a package may not import another, or "".
func refuse(pkg, imported string) string {
	from, fromDir := layerOf(pkg)
	if own, ok := strings.CutPrefix(imported, module); ok {
		to, toDir := layerOf(own)
		switch {
		case slices.Contains(exceptions[own], pkg):
		case from == frontEnds && to == frontEnds && fromDir != toDir:
			return "front ends do not import each other"
		case from != to && !slices.Contains(mayImport[from], to):
			return fmt.Sprintf("layer %q may not import layer %q", from, to)
		}
		return ""
	}
	if (from == base || from == tables) && slices.Contains(impure, imported) {
		return "the package is pure"
	}
	for library := imported; library != "."; library = path.Dir(library) {
		if owners, ok := onlyThere[library]; ok && from != testSupport && !slices.Contains(owners, pkg) {
			return "that library belongs to " + strings.Join(owners, ", ")
		}
	}
	return ""
}
