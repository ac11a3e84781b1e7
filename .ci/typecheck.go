// Typecheck checks that the main module and its tests are valid for other operating systems, and
// prints every error. It compiles nothing, and ignores function bodies outside the module.
//
//	go run .ci/typecheck.go GOOS...
package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// listed is a package as "go list -test" describes it. A variant that is built for the tests
// of package q has the import path "p [q.test]", and any test files among its GoFiles.
type listed struct {
	ImportPath, Name, Dir string
	GoFiles               []string
	ImportMap             map[string]string
	Module                struct{ Main bool }
	Error                 *struct{ Err string }
}

// importer resolves the imports of one package among those that are already checked.
type importer struct {
	checked map[string]*types.Package
	renamed map[string]string // actual import paths of vendored packages and test variants
}

func (i importer) Import(path string) (*types.Package, error) {
	if actual, ok := i.renamed[path]; ok {
		path = actual
	}
	if p := i.checked[path]; p != nil {
		return p, nil
	}
	return nil, fmt.Errorf("package %s did not load", path)
}

// sources caches parsed files, so that each file is parsed once for all operating systems and test
// variants.
type sources struct {
	positions *token.FileSet
	parsed    map[string]*ast.File
}

func (s sources) parse(path string, bodies bool) (*ast.File, error) {
	if file := s.parsed[path]; file != nil {
		return file, nil
	}
	file, err := parser.ParseFile(s.positions, path, nil, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	for _, declaration := range file.Decls {
		if function, ok := declaration.(*ast.FuncDecl); ok && !bodies && function.Body != nil {
			function.Body.List = nil // saves memory
		}
	}
	s.parsed[path] = file
	return file, nil
}

func main() {
	log.SetFlags(0)
	s, status := sources{token.NewFileSet(), map[string]*ast.File{}}, 0
	for _, system := range os.Args[1:] {
		reported := map[string]bool{} // a test variant repeats the errors of its package
		s.check(system, func(err error) {
			if !reported[err.Error()] {
				log.Printf("%s: %v", system, err)
			}
			reported[err.Error()], status = true, 1
		})
		if len(reported) == 0 {
			fmt.Printf("The source and its tests are valid for %s.\n", system)
		}
	}
	os.Exit(status)
}

func (s sources) check(system string, report func(error)) {
	list := exec.Command("go", "list", "-e", "-deps", "-test", "-json=ImportPath,Name,Dir,GoFiles,ImportMap,Module,Error", "./...")
	list.Env, list.Stderr = append(os.Environ(), "GOOS="+system, "CGO_ENABLED=0"), os.Stderr
	output, err := list.Output()
	if err != nil {
		report(fmt.Errorf("go list: %w", err))
		return
	}
	checked := map[string]*types.Package{"unsafe": types.Unsafe}
	for packages := json.NewDecoder(bytes.NewReader(output)); packages.More(); { // dependencies come first
		var p listed
		if err := packages.Decode(&p); err != nil {
			report(err)
			return
		}
		if p.Error != nil {
			report(fmt.Errorf("%s: %s", p.ImportPath, p.Error.Err))
			continue
		}
		if generated := p.Name == "main" && strings.HasSuffix(p.ImportPath, ".test"); generated || p.ImportPath == "unsafe" {
			continue
		}
		var files []*ast.File
		for _, name := range p.GoFiles {
			file, err := s.parse(filepath.Join(p.Dir, name), p.Module.Main)
			if err != nil {
				report(err)
				continue
			}
			files = append(files, file)
		}
		path, _, _ := strings.Cut(p.ImportPath, " ")
		config := types.Config{Importer: importer{checked, p.ImportMap}, IgnoreFuncBodies: !p.Module.Main, Error: report}
		checked[p.ImportPath], _ = config.Check(path, s.positions, files, nil) // errors have already been passed to report
	}
}
