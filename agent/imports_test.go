package agent

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/muster-sd/muster/"

// A folder imports only the folders to its right. Folders that a comma joins do not import each
// other. Tests and test support packages may import anything.
const (
	topFolders   = "cmd > agent > api, dnsserver > health > catalog > kv > internal"
	agentFolders = "diagnose > cluster > routing, local > replica, auth, gossip > transport, config, process > state, consensus, certs, watch"
)

// frontEnds lists the packages that translate a client protocol. They do not import each other.
var frontEnds = []string{"api", "api/etcd", "api/xds", "api/zookeeper", "dnsserver"}

// onlyThere lists the packages that may import each library, apart from test support packages. The
// restriction lets a library be replaced in one place.
var onlyThere = map[string][]string{
	"github.com/hashicorp/raft":                {"agent/consensus/internal/storage", "agent/consensus", "agent/state"},
	"github.com/hashicorp/memberlist":          {"agent/gossip"},
	"github.com/hashicorp/serf":                {"agent/gossip"},
	"github.com/anishathalye/porcupine":        {"agent/agenttest"},
	"google.golang.org/grpc":                   {"agent/transport/rpc", "health/check", "api/etcd", "api/internal/grpcbudget", "api/xds", "api/xds/example", "cmd/muster/internal/commands/storecmd/importer"},
	"github.com/hashicorp/raft-boltdb/v2":      {"agent/consensus/internal/storage"},
	"go.etcd.io/etcd":                          {"api/etcd", "cmd/muster/internal/commands/storecmd/importer"},
	"github.com/go-zookeeper/zk":               {"cmd/muster/internal/commands/storecmd/importer"},
	"go.etcd.io/bbolt":                         {"agent/consensus/internal/storage"},
	"github.com/hashicorp/raft-wal":            {"agent/consensus/internal/storage"},
	"github.com/hashicorp/go-msgpack/v2/codec": {"agent/consensus/internal/storage", "agent/consensus", "agent/state"},
	"github.com/envoyproxy":                    {"api/xds"},
	"github.com/miekg/dns":                     {"dnsserver", "dnsserver/recursor"},
	"github.com/go-chi/chi/v5":                 {"api"},
	"github.com/hashicorp/go-bexpr":            {"internal/filter"},
	"github.com/go-jose/go-jose/v4":            {"catalog/acl/login"},
	"github.com/golang-jwt/jwt/v5":             {"catalog/acl/login"},
	"github.com/hashicorp/hcl":                 {"internal/text/syntax"},
	"github.com/hashicorp/consul/api":          {"api/client", "cmd/muster/internal/render", "cmd/muster/internal/commands/aclcmd", "cmd/muster/internal/commands/catalogcmd", "cmd/muster/internal/cli", "cmd/muster/internal/commands/clustercmd", "cmd/muster/internal/commands/kvcmd", "cmd/muster/internal/quorum", "cmd/muster/internal/commands/runcmd", "cmd/muster/internal/commands/setupcmd", "cmd/muster/internal/commands/snapshotcmd", "cmd/muster/internal/commands/storecmd", "cmd/muster/internal/commands/storecmd/importer"},
	"github.com/prometheus":                    {"agent/process/telemetry"},
	"github.com/hashicorp/go-metrics":          {"agent/consensus", "agent/gossip", "agent/process/telemetry"},
	"github.com/rogpeppe/go-internal":          {"cmd/muster/internal/cli"},
	"github.com/aws":                           {"internal/autojoin/clouds"},
	"cloud.google.com":                         {"internal/autojoin/clouds"},
	"golang.org/x/oauth2":                      {"internal/autojoin/clouds"},
	"github.com/hashicorp/go-sockaddr":         {"agent/config"},
}

// The packages of tables do no I/O and start no goroutines, so they must not import the standard
// packages in impure.
var (
	tables = regexp.MustCompile(`^(catalog|kv|internal/(mvcc|filter|text/syntax))(/|$)|^health($|/(migration|overview|prepared|shared|verdict))`)
	impure = []string{"os", "net", "net/http", "log", "log/slog", "math/rand", "math/rand/v2", "io/fs", "sync"}
)

// testSupport matches the packages that only tests may import.
var testSupport = regexp.MustCompile(`test(env)?(/|$)`)

func TestImports(t *testing.T) {
	root, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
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
		for _, imported := range importsOf(t, file) {
			if problem := refuse(pkg, imported); problem != "" {
				t.Errorf("%s/%s imports %s: %s", pkg, filepath.Base(file), imported, problem)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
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
		{"agent/cluster/new", module + "agent/state", true},
		{"agent", module + "agent/diagnose/doctor", true},
		{"agent/cluster/new", module + "api/apitype", true},
		{"api/zookeeper", module + "api/zookeeper/internal/jute", true},
		{"agent/agenttest/new", module + "agent", true},
		{"agent/cluster/new", module + "api", false},
		{"agent/cluster/new", module + "agent", false},
		{"agent/new", module + "agent/state", false},
		{"agent", module + "agent/agenttest", false},
		{"agent/certs", module + "agent/certs/certstest", false},
		{"agent/consensus", module + "agent/state", false},
		{"agent/state", module + "agent/gossip", false},
		{"api", module + "agent/state", false},
		{"api", module + "dnsserver", false},
		{"api/xds", module + "api/etcd", false},
		{"api/etcd", module + "api", false},
		{"kv/new", module + "catalog", false},
		{"kv/new", "os", false},
		{"agent/config", module + "internal/autojoin/clouds", false},
		{"internal/autojoin", "github.com/aws/aws-sdk-go-v2/aws", false},
		{"agent/replica", "github.com/hashicorp/raft", false},
	} {
		if problem := refuse(c.pkg, c.imported); (problem == "") != c.allowed {
			t.Errorf("%s imports %s: got %q, want allowed = %t", c.pkg, c.imported, problem, c.allowed)
		}
	}
}

// follows reports whether the folder to is the folder from, or is to its right in order.
func follows(order, from, to string) bool {
	rank := func(folder string) int {
		return slices.IndexFunc(strings.Split(order, " > "), func(group string) bool { return slices.Contains(strings.Split(group, ", "), folder) })
	}
	return from == to || (rank(from) >= 0 && rank(from) < rank(to))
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
	if testSupport.MatchString(pkg) {
		return ""
	}
	if own, ok := strings.CutPrefix(imported, module); ok {
		from, to := strings.Split(pkg+"/", "/"), strings.Split(own+"/", "/")
		switch {
		case testSupport.MatchString(own):
			return "only tests may import that package"
		case !follows(topFolders, from[0], to[0]):
			return "the order of the folders is " + topFolders
		case from[0] == "agent" && to[0] == "agent" && pkg != "agent" && !follows(agentFolders, from[1], to[1]):
			return "the order of the folders in agent is " + agentFolders
		case own == "api" && pkg != "agent":
			return "only package agent imports the HTTP handlers; use api/apitype"
		case own == "internal/autojoin/clouds" && pkg != "agent":
			return "only package agent links the libraries of the clouds; use autojoin.Clouds"
		case slices.Contains(frontEnds, pkg) && slices.Contains(frontEnds, own):
			return "front ends do not import each other"
		}
		return ""
	}
	if tables.MatchString(pkg) && slices.Contains(impure, imported) {
		return "tables are pure"
	}
	for library := imported; library != "."; library = path.Dir(library) {
		if owners, ok := onlyThere[library]; ok && !slices.Contains(owners, pkg) {
			return "that library belongs to " + strings.Join(owners, ", ")
		}
	}
	return ""
}
