package agent

import (
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/muster-sd/muster/"

// mayImport says which packages of Muster's own each package may import. A
// package that is not named here has no place yet: name it with what it needs.
// Tests may import what they like.
var mayImport = map[string][]string{
	"cmd/muster":                      {"cmd/muster/internal/commands"},
	"cmd/muster/internal/aclcmd":      {"agent/files", "agent/jsonfault", "catalog/acl", "cmd/muster/internal/cli"},
	"cmd/muster/internal/agentcmd":    {"agent/memory", "agent", "agent/config", "agent/datadir", "agent/files", "agent/logging", "agent/systemd", "agent/version", "cmd/muster/internal/cli"},
	"cmd/muster/internal/catalogcmd":  {"agent/charset", "agent/config", "catalog", "cmd/muster/internal/cli", "health", "health/check"},
	"cmd/muster/internal/cli":         {"agent/certs", "agent/charset", "agent/files", "agent/watch"},
	"cmd/muster/internal/clitest":     {"agent/parallel"},
	"cmd/muster/internal/clustercmd":  {"agent/version", "agent/gossip", "agent/consensus", "agent/files", "cmd/muster/internal/cli"},
	"cmd/muster/internal/commands":    {"cmd/muster/internal/aclcmd", "cmd/muster/internal/agentcmd", "cmd/muster/internal/catalogcmd", "cmd/muster/internal/cli", "cmd/muster/internal/clustercmd", "cmd/muster/internal/kvcmd", "cmd/muster/internal/migratecmd", "cmd/muster/internal/runcmd", "cmd/muster/internal/snapshotcmd", "cmd/muster/internal/storecmd", "cmd/muster/internal/tlscmd"},
	"cmd/muster/internal/e2e":         {},
	"cmd/muster/internal/importer":    {"agent/certs", "agent/charset", "cmd/muster/internal/cli", "kv/etcd", "kv/imports", "kv/znode"},
	"cmd/muster/internal/kvcmd":       {"agent/charset", "agent/jsonfault", "cmd/muster/internal/cli"},
	"cmd/muster/internal/migratecmd":  {"agent/backoff", "agent/migration", "catalog", "catalog/acl", "catalog/acl/login", "cmd/muster/internal/cli", "health", "health/prepared"},
	"cmd/muster/internal/runcmd":      {"agent/charset", "agent/jobs", "agent/watch", "cmd/muster/internal/cli", "health/check"},
	"cmd/muster/internal/snapshotcmd": {"agent/backoff", "agent/charset", "agent/files", "agent/jsonfault", "agent/state", "cmd/muster/internal/cli"},
	"cmd/muster/internal/storecmd":    {"cmd/muster/internal/cli", "cmd/muster/internal/importer"},
	"cmd/muster/internal/tlscmd":      {"agent/certs/issue", "agent/datadir", "agent/files", "cmd/muster/internal/cli"},
	"cmd/muster/internal/zktest":      {},

	"agent":                            {"*"},
	"agent/access":                     {"agent/internal/downpolicy", "agent/charset", "agent/rights", "agent/state", "catalog/acl", "kv/cache", "kv/mvcc"},
	"agent/agenttest":                  {"agent", "agent/config", "agent/consensus", "agent/listen", "agent/logging", "agent/replica", "agent/state"},
	"agent/archive":                    {"agent/internal/route", "agent/internal/method", "agent/internal/remote", "agent/forward", "agent/peer", "agent/replica", "agent/rpc", "agent/state", "api", "kv/mvcc"},
	"agent/bootstrap":                  {"agent/internal/method", "agent/internal/discover", "agent/consensus", "agent/gossip", "agent/peer", "agent/rpc", "kv/mvcc"},
	"agent/certs":                      {"agent/charset"},
	"agent/certs/certstest":            {},
	"agent/certs/issue":                {"agent/charset"},
	"agent/charset":                    {},
	"agent/coalesce":                   {},
	"agent/audit":                      {},
	"agent/backoff":                    {},
	"agent/internal/downpolicy":        {},
	"agent/config":                     {"agent/internal/discover", "agent/certs", "agent/charset", "agent/watch", "catalog", "health", "health/check", "catalog/syntax"},
	"agent/consensus":                  {"agent/backoff", "agent/internal/vfs", "agent/charset", "agent/consensus/internal/storage", "agent/files", "agent/jsonfault"},
	"agent/consensus/internal/storage": {"agent/internal/vfs", "agent/files"},
	"agent/datadir":                    {"agent/charset", "agent/files", "agent/host"},
	"agent/events":                     {"agent/datadir", "api", "catalog", "filter", "kv/mvcc"},
	"agent/explain":                    {"agent/gossip", "agent/local", "agent/state", "api", "catalog", "dnsserver", "health", "health/prepared", "kv/mvcc", "catalog/bridge"},
	"agent/files":                      {},
	"agent/forward":                    {"agent/internal/method", "agent/backoff", "health/prepared", "agent/coalesce", "agent/gossip", "agent/rpc", "agent/state", "catalog", "health", "kv", "kv/cache", "kv/mvcc"},
	"agent/gossip":                     {"agent/backoff", "agent/charset", "agent/files"},
	"agent/host":                       {"api"},
	"agent/internal/bridges":           {"agent/backoff", "agent/rights", "agent/state", "catalog", "catalog/acl", "catalog/bridge", "health", "kv/etcd", "kv/mvcc", "kv/znode"},
	"agent/internal/vfs":               {"agent/files"},
	"agent/internal/vfs/vfstest":       {"agent/internal/vfs"},
	"agent/internal/simulator":         {},
	"api/xds":                          {"agent/audit", "api/internal/bounded", "agent/memory", "agent/backoff", "catalog/acl", "health", "kv/mvcc"},
	"agent/internal/method":            {"agent/backoff", "agent/rpc", "kv/mvcc"},
	"agent/internal/route":             {"agent/forward", "agent/internal/method", "agent/internal/remote", "agent/peer", "agent/rpc", "kv/mvcc"},
	"api/internal/bounded":             {"agent/memory"},
	"api/internal/rebinding":           {},
	"agent/internal/doctor":            {"agent/version", "agent/access", "agent/certs", "agent/config", "agent/forward", "agent/gossip", "agent/internal/method", "agent/internal/route", "agent/local", "agent/membership", "agent/peer", "agent/rpc", "api", "catalog/acl", "catalog/bridge", "health", "kv/etcd", "kv/mvcc", "kv/znode"},
	"agent/internal/deadline":          {"agent/backoff", "kv/mvcc"},
	"agent/internal/discover":          {"agent/backoff", "agent/charset", "health/check"},
	"agent/internal/autoencrypt":       {"agent/backoff", "agent/certs", "agent/datadir", "agent/files", "agent/rpc", "agent/state"},
	"agent/internal/relay":             {"agent/backoff", "agent/gossip"},
	"agent/internal/secondary":         {"agent/internal/downpolicy", "agent/coalesce", "agent/state", "catalog/acl", "kv/cache", "kv/mvcc"},
	"agent/internal/remote":            {"agent/internal/method", "agent/backoff", "agent/coalesce", "agent/forward", "agent/internal/wan", "agent/peer", "agent/rpc", "agent/state", "api", "health/prepared", "kv/mvcc"},
	"agent/internal/tlsconn":           {},
	"agent/internal/store":             {"agent/internal/remote", "agent/access", "agent/forward", "agent/replica", "agent/rights", "agent/state", "agent/telemetry", "agent/tokens", "catalog/acl", "health", "kv/mvcc", "kv/session"},
	"agent/internal/wan":               {"agent/internal/method", "agent/backoff", "agent/config", "agent/gossip", "agent/internal/discover", "agent/peer", "agent/rpc", "api", "catalog", "catalog/acl", "kv/mvcc"},
	"agent/issuers":                    {"catalog/acl/login", "kv/cache"},
	"agent/jsonfault":                  {},
	"agent/jobs":                       {"agent/backoff", "health", "health/check", "kv", "kv/mvcc"},
	"agent/leader":                     {"agent/internal/deadline", "agent/state", "agent/gossip", "catalog", "catalog/acl", "health", "kv", "kv/mvcc", "kv/session", "kv/etcd", "kv/znode"},
	"agent/listen":                     {"agent/internal/tlsconn", "agent/certs"},
	"agent/logging":                    {"agent/files"},
	"agent/local":                      {"agent/backoff", "agent/files", "catalog", "health", "health/check", "kv/mvcc"},
	"agent/membership":                 {"agent/memory", "agent/internal/method", "agent/backoff", "agent/internal/wan", "agent/internal/discover", "agent/config", "agent/consensus", "agent/forward", "agent/gossip", "agent/leader", "agent/peer", "agent/rpc", "agent/state", "catalog", "kv/mvcc"},
	"agent/migration":                  {"catalog", "catalog/acl", "health", "health/prepared", "kv", "kv/mvcc"},
	"agent/operator":                   {"agent/internal/route", "agent/internal/method", "agent/backoff", "agent/internal/remote", "agent/consensus", "agent/forward", "agent/gossip", "agent/leader", "agent/peer", "agent/replica", "agent/rpc", "agent/state", "api", "catalog", "kv/mvcc"},
	"agent/parallel":                   {},
	"agent/peer":                       {"agent/internal/method", "agent/replica", "agent/rpc", "agent/state", "kv/cache", "kv/mvcc"},
	"agent/replica":                    {"agent/memory", "agent/backoff", "agent/migration", "health/prepared", "agent/internal/deadline", "agent/coalesce", "agent/consensus", "agent/rpc", "agent/state", "catalog", "catalog/acl", "health", "kv/cache", "kv/mvcc", "kv/session", "kv/etcd", "kv/znode"},
	"agent/rights":                     {"agent/migration", "agent/state", "catalog", "catalog/acl", "catalog/acl/login", "health", "kv", "kv/cache", "kv/mvcc", "health/prepared", "kv/session", "kv/etcd", "kv/znode", "catalog/bridge", "kv/imports"},
	"agent/rpc":                        {"agent/backoff", "agent/internal/tlsconn", "agent/certs", "agent/listen", "kv/mvcc"},
	"agent/self":                       {"agent/internal/wan", "agent/certs", "agent/config", "agent/consensus", "agent/forward", "agent/gossip", "agent/host", "agent/leader", "agent/membership", "agent/replica", "agent/state", "agent/version", "api", "catalog"},
	"agent/state":                      {"agent/migration", "agent/memory", "catalog", "catalog/acl", "health", "kv", "kv/mvcc", "health/prepared", "kv/session", "kv/etcd", "kv/znode", "catalog/bridge", "kv/imports"},
	"agent/memory":                     {"kv/mvcc"},
	"agent/systemd":                    {},
	"agent/telemetry":                  {"agent/state", "api", "catalog", "catalog/acl", "health", "kv", "health/prepared", "kv/session"},
	"agent/tokens":                     {"agent/files", "kv/mvcc"},
	"agent/version":                    {},
	"agent/watch":                      {"agent/backoff", "health/check"},
	"api":                              {"agent/audit", "api/internal/rebinding", "agent/memory", "agent/migration", "agent/jsonfault", "api/ui", "catalog", "catalog/acl", "filter", "health", "health/check", "kv", "kv/cache", "kv/mvcc", "health/prepared", "kv/session", "kv/etcd", "kv/znode", "catalog/bridge", "kv/imports"},
	"api/zookeeper":                    {"agent/audit", "kv/mvcc", "agent/coalesce", "agent/memory", "api/zookeeper/internal/jute", "kv/znode"},
	"api/zookeeper/internal/jute":      {"kv/znode"},
	"api/etcd":                         {"agent/audit", "kv/imports", "api/internal/rebinding", "api/internal/bounded", "agent/coalesce", "agent/memory", "catalog/acl", "kv/etcd", "kv/mvcc"},
	"api/xds/example":                  {},
	"api/ui":                           {},
	"catalog":                          {"kv/mvcc"},
	"catalog/acl":                      {"catalog/acl/login", "filter", "kv/mvcc", "catalog/syntax"},
	"catalog/acl/login":                {},
	"catalog/bridge":                   {"catalog", "catalog/acl", "kv/mvcc", "kv/znode"},
	"catalog/syntax":                   {},
	"dnsserver":                        {"agent/backoff", "catalog", "dnsserver/recursor", "health", "kv/mvcc", "health/prepared"},
	"dnsserver/recursor":               {"kv/cache"},
	"filter":                           {},
	"health":                           {"catalog", "catalog/acl", "kv", "kv/mvcc", "kv/session"},
	"health/check":                     {"agent/backoff", "agent/charset", "catalog", "health", "kv/mvcc"},
	"agent/exectest":                   {},
	"kv":                               {"kv/mvcc"},
	"kv/cache":                         {},
	"kv/imports":                       {"kv/mvcc"},
	"kv/etcd":                          {"kv/mvcc", "kv/imports"},
	"kv/znode":                         {"kv/mvcc", "kv/imports"},
	"kv/mvcc":                          {},
	"health/prepared":                  {"catalog", "catalog/acl", "filter", "health", "kv/mvcc"},
	"kv/session":                       {"kv/mvcc"},
}

// onlyThere says which libraries belong to one package alone, so that each can
// be replaced in one room.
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
	"github.com/hashicorp/consul/api":          {"cmd/muster/internal/aclcmd", "cmd/muster/internal/catalogcmd", "cmd/muster/internal/cli", "cmd/muster/internal/clustercmd", "cmd/muster/internal/kvcmd", "cmd/muster/internal/runcmd", "cmd/muster/internal/snapshotcmd", "cmd/muster/internal/storecmd", "cmd/muster/internal/tlscmd", "cmd/muster/internal/importer"},
	"github.com/prometheus":                    {"agent/telemetry"},
	"github.com/hashicorp/go-metrics":          {"agent/consensus", "agent/gossip", "agent/telemetry"},
	"github.com/hashicorp/go-sockaddr":         {"agent/config"},
}

// pure packages do no I/O, tell no time and start nothing.
var pure = []string{"catalog/bridge", "kv/imports", "agent/migration", "kv/etcd", "kv/znode", "catalog", "catalog/acl", "catalog/acl/login", "catalog/syntax", "filter", "health", "kv", "kv/mvcc", "health/prepared", "kv/session"}

func TestImports(t *testing.T) {
	root, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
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
		seen[pkg] = true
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
	for pkg := range seen {
		if _, ok := mayImport[pkg]; !ok {
			t.Errorf("package %s has no line in the table", pkg)
		}
	}
	for pkg := range mayImport {
		if !seen[pkg] {
			t.Errorf("the table has a line for %s, which is not there", pkg)
		}
	}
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

// refuse says why a package may not import another, or nothing.
func refuse(pkg, imported string) string {
	if own, ok := strings.CutPrefix(imported, module); ok {
		allowed := mayImport[pkg]
		if slices.Contains(allowed, "*") || slices.Contains(allowed, own) {
			return ""
		}
		return "the table does not allow it"
	}
	for library, owners := range onlyThere {
		if (imported == library || strings.HasPrefix(imported, library+"/")) && !slices.Contains(owners, pkg) && !belongsToAnother(imported, library) {
			return "that library belongs to " + strings.Join(owners, ", ")
		}
	}
	if slices.Contains(pure, pkg) {
		for _, impure := range []string{"os", "net", "net/http", "log", "log/slog", "math/rand", "math/rand/v2", "io/fs", "sync"} {
			if imported == impure {
				return "the package is pure"
			}
		}
	}
	return ""
}

// belongsToAnother reports whether a longer line of the table speaks for the
// import, as that of raft-boltdb does beside that of raft.
func belongsToAnother(imported, library string) bool {
	for other := range onlyThere {
		if other != library && len(other) > len(library) && (imported == other || strings.HasPrefix(imported, other+"/")) {
			return true
		}
	}
	return false
}
