// Promised prints the types of the main module that the given packages expose, one to a line, as
// DIRECTORY.NAME. A type is exposed if a program can reach it from an exported name of those
// packages, through any chain of parameters, results, exported fields and exported methods.
//
//	go run .ci/promised.go ./api/client ./agent/agenttest
package main

import (
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"iter"
	"log"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
)

func main() {
	log.SetFlags(0)
	packages := os.Args[1:]
	exportFiles := map[string]string{}
	for _, line := range goList(append([]string{"-deps", "-export", "-f={{.ImportPath}} {{.Export}}"}, packages...)...) {
		path, file, _ := strings.Cut(line, " ")
		exportFiles[path] = file
	}
	imports := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exportFiles[path])
	})
	w := walker{module: goList("-m")[0], seen: map[types.Type]bool{}, exposed: map[string]bool{}}
	for _, path := range goList(packages...) {
		p, err := imports.Import(path)
		if err != nil {
			log.Fatal(err)
		}
		for _, name := range p.Scope().Names() {
			if token.IsExported(name) {
				w.walk(p.Scope().Lookup(name).Type())
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(w.exposed)) {
		fmt.Println(name)
	}
}

// goList returns the lines that "go list" prints.
func goList(args ...string) []string {
	command := exec.Command("go", append([]string{"list"}, args...)...)
	command.Stderr = os.Stderr
	out, err := command.Output()
	if err != nil {
		log.Fatalf("go list: %v", err)
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n")
}

// walker collects the exposed types of one module.
type walker struct {
	module  string
	seen    map[types.Type]bool
	exposed map[string]bool
}

// record adds a type to the result, and returns false if the type belongs to another module.
func (w *walker) record(name *types.TypeName) bool {
	if name.Pkg() == nil { // a predeclared type, such as error
		return false
	}
	directory, ours := strings.CutPrefix(name.Pkg().Path(), w.module+"/")
	if ours {
		w.exposed["./"+directory+"."+name.Name()] = true
	}
	return ours
}

// walk records t and every type that a program can reach from t.
func (w *walker) walk(t types.Type) {
	if w.seen[t] {
		return
	}
	w.seen[t] = true
	switch t := t.(type) {
	case *types.Alias:
		w.record(t.Obj())
		w.walk(t.Rhs())
	case *types.Named:
		for argument := range t.TypeArgs().Types() {
			w.walk(argument)
		}
		if w.record(t.Obj()) {
			w.walk(t.Origin().Underlying())
			w.walkMethods(t.Origin().Methods())
		}
	case *types.Struct:
		for field := range t.Fields() {
			if field.Exported() || field.Embedded() { // an unexported embedded type can promote exported names
				w.walk(field.Type())
			}
		}
	case *types.Interface:
		w.walkMethods(t.Methods())
	case *types.Signature:
		w.walk(t.Params())
		w.walk(t.Results())
	case *types.Tuple:
		for v := range t.Variables() {
			w.walk(v.Type())
		}
	case *types.TypeParam:
		w.walk(t.Constraint())
	case *types.Map:
		w.walk(t.Key())
		w.walk(t.Elem())
	case interface{ Elem() types.Type }: // a pointer, slice, array or channel
		w.walk(t.Elem())
	}
}

func (w *walker) walkMethods(methods iter.Seq[*types.Func]) {
	for method := range methods {
		if method.Exported() {
			w.walk(method.Type())
		}
	}
}
