// Promised prints what the given packages expose of the other packages in the main module, one to
// a line. A type that their exported names mention is exposed with all of its members, and is
// printed as DIRECTORY.NAME.*. So is an embedded type. Further types are exposed with their fields,
// if a program can reach them through fields, or through the parameters and results of those
// members. They are printed as DIRECTORY.NAME, with a line DIRECTORY.NAME.FIELD for each field.
//
// The contents of the replicated state and of a command's result (state.View and state.Result) are
// not exposed, and neither is any type that a program cannot import.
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
	w := walker{module: goList("-m")[0], seen: map[visit]bool{}, exposed: map[string]bool{}}
	for _, path := range goList(packages...) {
		p, err := imports.Import(path)
		if err != nil {
			log.Fatal(err)
		}
		w.root = p
		for _, name := range p.Scope().Names() {
			if token.IsExported(name) {
				w.walk(p.Scope().Lookup(name).Type(), true)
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
	root    *types.Package
	seen    map[visit]bool
	exposed map[string]bool
}

type visit struct {
	t     types.Type
	whole bool
}

// walk records t and the types that a program can reach from t. If whole is true, the methods of t
// are exposed too.
func (w *walker) walk(t types.Type, whole bool) {
	if w.seen[visit{t, whole}] {
		return
	}
	w.seen[visit{t, whole}] = true
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		w.walkNamed(t, whole)
	case *types.Struct:
		for field := range t.Fields() {
			if field.Exported() || field.Embedded() { // an unexported embedded type can promote exported names
				w.walk(field.Type(), whole)
			}
		}
	case *types.Interface:
		w.walkMethods(t.Methods(), whole)
	case *types.Signature:
		w.walk(t.Params(), whole)
		w.walk(t.Results(), whole)
	case *types.Tuple:
		for v := range t.Variables() {
			w.walk(v.Type(), whole)
		}
	case *types.Map:
		w.walk(t.Key(), whole)
		w.walk(t.Elem(), whole)
	case interface{ Elem() types.Type }: // a pointer, slice, array or channel
		w.walk(t.Elem(), whole)
	}
}

func (w *walker) walkNamed(t *types.Named, whole bool) {
	if t.Obj().Pkg() == nil { // a predeclared type, such as error
		return
	}
	directory, ours := strings.CutPrefix(t.Obj().Pkg().Path(), w.module+"/")
	if !ours || strings.Contains(directory, "internal/") {
		return
	}
	name, inRoot := "./"+directory+"."+t.Obj().Name(), t.Obj().Pkg() == w.root
	if w.exposed[name] = true; name == "./agent/state.View" || name == "./health.Result" {
		return
	}
	if whole {
		w.exposed[name+".*"] = true
		w.walkMethods(t.Methods(), inRoot)
	}
	if s, ok := t.Underlying().(*types.Struct); ok {
		for field := range s.Fields() {
			if field.Embedded() {
				w.walk(field.Type(), whole)
			}
			if field.Exported() {
				w.exposed[name+"."+field.Name()] = true
			}
		}
	}
	w.walk(t.Underlying(), inRoot)
}

func (w *walker) walkMethods(methods iter.Seq[*types.Func], whole bool) {
	for method := range methods {
		if method.Exported() {
			w.walk(method.Type(), whole)
		}
	}
}
