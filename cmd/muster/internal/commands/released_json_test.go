package commands

import (
	"bytes"
	"cmp"
	"encoding/json"
	"flag"
	"go/ast"
	"go/constant"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/fieldtest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv"
)

// The fields of -format=json are derived from Go types, because real output omits many fields unless
// the cluster has a particular fault. Many of those types are unexported or anonymous, so the test
// type-checks the source instead of using reflection.
//
// For most commands, the test finds the types by itself: they are those of the values that the
// methods of the command's runner print. It fails if it finds none, or if a value is raw JSON. The
// command then needs an entry in otherFields.
func TestReleasedJSONFields(t *testing.T) {
	testenv.SingleThreaded(t)
	s := loadSource(t)
	other := otherFields(t, s)
	var names []string
	eachCommand(Root(), func(name string, c *cli.Command, flags *flag.FlagSet) {
		if f := flags.Lookup("format"); f == nil || !strings.Contains(f.Usage, "json") {
			return
		}
		runner := runnerType(c)
		fields, complete := s.printedBy(runner.PkgPath(), runner.Name())
		if !complete && len(other[name]) == 0 {
			t.Errorf("cannot find the fields that \"muster %s -format=json\" prints; add the command to otherFields", name)
		}
		for _, field := range slices.Concat(fields, other[name]) {
			names = append(names, name+" "+field)
		}
	})
	fieldtest.Released(t, sourceTop, "json", names)
}

// runnerType returns the type of a command's runner, or of the runner that [cli.WithClient] wraps.
func runnerType(c *cli.Command) reflect.Type {
	runner := reflect.Indirect(reflect.ValueOf(c.New()))
	if wrapped := runner.FieldByName("ClientRunner"); wrapped.IsValid() {
		runner = reflect.Indirect(wrapped.Elem())
	}
	return runner.Type()
}

// otherFields returns, by command, the fields that the methods of the command's runner do not show.
func otherFields(t *testing.T, s *source) map[string][]string {
	const (
		consul     = "github.com/hashicorp/consul/api"
		server     = "github.com/muster-sd/muster/api"
		catalogcmd = "github.com/muster-sd/muster/cmd/muster/internal/commands/catalogcmd"
	)
	drain, _ := s.printedBy(catalogcmd, "printDrainJSON")
	return map[string][]string{
		// The runners of these commands are generic types, so the test cannot find their output
		// types by itself.
		"acl auth-method list":  s.fieldsOf(consul, "ACLAuthMethodListEntry", "[]"),
		"acl auth-method read":  s.fieldsOf(consul, "ACLAuthMethod", ""),
		"acl binding-rule read": s.fieldsOf(consul, "ACLBindingRule", ""),
		"acl policy list":       s.fieldsOf(consul, "ACLPolicyListEntry", "[]"),
		"acl policy read":       s.fieldsOf(consul, "ACLPolicy", ""),
		"acl role list":         s.fieldsOf(consul, "ACLRole", "[]"),
		"acl role read":         s.fieldsOf(consul, "ACLRole", ""),

		// These commands print the agent's response, or a part of it, without decoding it.
		"bridge list":        s.fieldsOf(server, "bridgeInfo", "[]"),
		"bridge read":        s.fieldsOf(server, "bridgeInfo", ""),
		"catalog instances":  s.fieldsOf(server, "serviceEntry", "[]"),
		"etcd get":           s.returnedBy(server, "readEtcdKey", ""),
		"etcd leases":        s.returnedBy(server, "listEtcdLeases", ".Leases"),
		"etcd ls":            s.returnedBy(server, "listEtcdKeys", ".Keys"),
		"etcd status":        s.returnedBy(server, "etcdStatus", ""),
		"status":             slices.Concat(s.returnedBy(server, "healthOverview", ""), s.fieldsOf(catalogcmd, "examination", "")),
		"why":                slices.Concat(s.fieldsOf(server+"/apitype", "InstanceReasons", ".Instances[]"), s.fieldsOf(server+"/apitype", "RemovedReasons", ".Removed[]")),
		"zookeeper get":      s.returnedBy(server, "readZnode", ""),
		"zookeeper ls":       s.returnedBy(server, "listZnodeChildren", ".Children"),
		"zookeeper sessions": s.returnedBy(server, "listZooKeeperSessions", ".Sessions"),
		"zookeeper status":   s.returnedBy(server, "zooKeeperStatus", ""),

		"drain": drain,
		"info":  infoFields(t),
	}
}

// infoFields runs "muster info" against a server, because the fields of its output are keys of maps.
func infoFields(t *testing.T) (fields []string) {
	got := runLine("", "info", "-format=json", "-http-addr="+agenttest.Start(t).HTTP)
	for group, values := range clitest.DecodeJSON[map[string]map[string]any](t, got.Out) {
		for name := range values {
			fields = append(fields, "."+group+"."+name)
		}
	}
	return fields
}

// source type-checks the packages of the muster binary on demand.
type source struct {
	t        *testing.T
	files    *token.FileSet
	imports  types.Importer
	info     types.Info
	packages map[string]*sourcePackage
}

type sourcePackage struct {
	ImportPath, Dir, Export string // from "go list"
	GoFiles                 []string

	syntax []*ast.File // nil until the package is checked
	scope  *types.Scope
}

func loadSource(t *testing.T) *source {
	list := exec.CommandContext(t.Context(), "go", "list", "-deps", "-export", "-json=ImportPath,Dir,Export,GoFiles", ".")
	list.Stderr = t.Output()
	output, err := list.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	s := &source{t: t, files: token.NewFileSet(), packages: map[string]*sourcePackage{}}
	s.info.Types = map[ast.Expr]types.TypeAndValue{}
	for decoder := json.NewDecoder(bytes.NewReader(output)); decoder.More(); {
		p := new(sourcePackage)
		if err := decoder.Decode(p); err != nil {
			t.Fatal(err)
		}
		s.packages[p.ImportPath] = p
	}
	s.imports = importer.ForCompiler(s.files, "gc", func(path string) (io.ReadCloser, error) { return os.Open(s.packages[path].Export) })
	return s
}

func (s *source) check(path string) *sourcePackage {
	p := s.packages[path]
	if p.syntax != nil {
		return p
	}
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(s.files, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			s.t.Fatal(err)
		}
		p.syntax = append(p.syntax, file)
	}
	checked, err := (&types.Config{Importer: s.imports}).Check(path, s.files, p.syntax, &s.info)
	if err != nil {
		s.t.Fatal(err)
	}
	p.scope = checked.Scope()
	return p
}

// nodesOf returns the syntax nodes of the named function, or of all methods of the named type.
func (s *source) nodesOf(path, name string) (nodes []ast.Node) {
	for _, file := range s.check(path).syntax {
		for _, declaration := range file.Decls {
			function, ok := declaration.(*ast.FuncDecl)
			if !ok {
				continue
			}
			owner := function.Name.Name
			if function.Recv != nil {
				owner = strings.TrimPrefix(types.ExprString(function.Recv.List[0].Type), "*")
			}
			if owner == name {
				nodes = slices.AppendSeq(nodes, ast.Preorder(function))
			}
		}
	}
	return nodes
}

// printedBy returns the fields of the values that a function, or the methods of a type, print as
// JSON. complete is false if they print nothing, or a value whose type does not show its fields.
func (s *source) printedBy(path, name string) (fields []string, complete bool) {
	var printed, opaque bool
	for _, node := range s.nodesOf(path, name) {
		call, ok := node.(*ast.CallExpr)
		if !ok || !printsJSON(call) {
			continue
		}
		typ := s.info.TypeOf(call.Args[1])
		found := append(jsonFields(typ, "", nil), s.literalKeys(call.Args[1])...)
		untyped := strings.Contains(typ.String(), "json.RawMessage") || strings.HasSuffix(typ.String(), "any") || types.IsInterface(typ)
		printed = true
		opaque = opaque || (untyped && len(found) == 0)
		fields = append(fields, found...)
	}
	return fields, printed && !opaque
}

// printsJSON reports whether call is one of cli.PrintJSON, or of the two functions of package aclcmd
// that pass their second argument to it.
func printsJSON(call *ast.CallExpr) bool {
	callee, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return false
	}
	if callee.Sel.Name == "print" && len(call.Args) == 3 {
		_, ok := call.Args[2].(*ast.FuncLit)
		return ok
	}
	return callee.Sel.Name == "PrintJSON" || callee.Sel.Name == "printToken"
}

// literalKeys returns the constant keys of value as fields, if value is a map literal.
func (s *source) literalKeys(value ast.Expr) (fields []string) {
	literal, ok := value.(*ast.CompositeLit)
	if !ok {
		return nil
	}
	for _, element := range literal.Elts {
		if pair, ok := element.(*ast.KeyValueExpr); ok && s.info.Types[pair.Key].Value != nil {
			fields = append(fields, "."+constant.StringVal(s.info.Types[pair.Key].Value))
		}
	}
	return fields
}

// returnedBy returns the fields of the values that an HTTP handler returns. If list is not empty, it
// is the path of the one field that the command prints.
func (s *source) returnedBy(path, handler, list string) (fields []string) {
	for _, node := range s.nodesOf(path, handler) {
		statement, ok := node.(*ast.ReturnStmt)
		if !ok || len(statement.Results) == 0 {
			continue
		}
		for _, field := range jsonFields(s.info.TypeOf(statement.Results[0]), "", nil) {
			if rest, ok := strings.CutPrefix(field, list); ok && rest != "" {
				fields = append(fields, rest)
			}
		}
	}
	return fields
}

// fieldsOf returns the fields of a named type whose values appear at the path at.
func (s *source) fieldsOf(path, name, at string) []string {
	object := s.check(path).scope.Lookup(name)
	if object == nil {
		s.t.Fatalf("package %s has no type %s; correct otherFields", path, name)
	}
	return jsonFields(object.Type(), at, nil)
}

// jsonFields returns the paths of all fields in the JSON encoding of typ, each with the prefix at.
// enclosing holds the structs that contain the value, so that a recursive type is visited once.
func jsonFields(typ types.Type, at string, enclosing []*types.Struct) []string {
	switch typ := typ.Underlying().(type) {
	case *types.Pointer:
		return jsonFields(typ.Elem(), at, enclosing)
	case *types.Slice:
		return jsonFields(typ.Elem(), at+"[]", enclosing)
	case *types.Array:
		return jsonFields(typ.Elem(), at+"[]", enclosing)
	case *types.Map:
		return jsonFields(typ.Elem(), at+".*", enclosing)
	case *types.Struct:
		if !slices.Contains(enclosing, typ) {
			return structFields(typ, at, append(enclosing, typ))
		}
	}
	return nil
}

func structFields(typ *types.Struct, at string, enclosing []*types.Struct) (fields []string) {
	var promoted []string
	for i := range typ.NumFields() {
		field := typ.Field(i)
		switch name, _, _ := strings.Cut(reflect.StructTag(typ.Tag(i)).Get("json"), ","); {
		case name == "-":
		case name == "" && field.Embedded():
			promoted = append(promoted, jsonFields(field.Type(), at, enclosing)...)
		case field.Exported():
			path := at + "." + cmp.Or(name, field.Name())
			fields = append(append(fields, path), jsonFields(field.Type(), path, enclosing)...)
		}
	}
	// A field of the struct itself hides the field of an embedded struct that has the same name.
	return append(fields, slices.DeleteFunc(promoted, func(path string) bool {
		return slices.ContainsFunc(fields, func(own string) bool {
			return strings.HasPrefix(path, own+".") || strings.HasPrefix(path, own+"[")
		})
	})...)
}
