package agent

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

// units maps each unit that the manual uses for a limit to its factor.
var units = map[string]int64{
	"": 1, "bytes": 1, "characters": 1, "KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30,
	"ms": int64(time.Millisecond), "s": int64(time.Second), "min": int64(time.Minute), "h": int64(time.Hour),
}

// The limits in the manual must equal the constants in the limits.go files. An HTML comment after
// each number in the manual names the constant.
func TestLimitsInTheManual(t *testing.T) {
	var pages []string
	err := filepath.WalkDir("..", func(page string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(page, ".md") {
			pages = append(pages, page)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	files := limitFiles{fset: token.NewFileSet(), read: map[string]*types.Package{"time": timeUnits()}}
	compared := 0
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, named := range regexp.MustCompile(`([0-9][0-9,]*) ?([a-zA-Z]*) <!-- ([\w/]+)\.(\w+) -->`).FindAllStringSubmatch(string(text), -1) {
			compared++
			if err := files.compare(named[1], named[2], named[3], named[4]); err != nil {
				t.Errorf("%s: %v", page, err)
			}
		}
	}
	if compared == 0 {
		t.Error("the manual names no limit")
	}
}

// compare returns an error unless a number with its unit equals the constant name in the package
// in.
func (l limitFiles) compare(number, unit, in, name string) error {
	n, err := strconv.ParseInt(strings.ReplaceAll(number, ",", ""), 10, 64)
	if err != nil || units[unit] == 0 {
		return fmt.Errorf("%q %q is no number with a unit, for %s.%s", number, unit, in, name)
	}
	limits, err := l.Import(module + in)
	if err != nil {
		return err
	}
	c, ok := limits.Scope().Lookup(name).(*types.Const)
	if !ok {
		return fmt.Errorf("there is no %s in %s/limits.go", name, in)
	}
	if got, _ := constant.Int64Val(constant.ToInt(c.Val())); got != n*units[unit] {
		return fmt.Errorf("it says %s %s, and %s.%s is %s", number, unit, in, name, c.Val())
	}
	return nil
}

// limitFiles holds the constants of the limits.go files, by package path.
type limitFiles struct {
	fset *token.FileSet
	read map[string]*types.Package
}

// Import type-checks the limits.go file of a package, and those of the packages that it imports.
func (l limitFiles) Import(path string) (*types.Package, error) {
	if done := l.read[path]; done != nil {
		return done, nil
	}
	file, err := parser.ParseFile(l.fset, filepath.Join("..", strings.TrimPrefix(path, module), "limits.go"), nil, 0)
	if err != nil {
		return nil, err
	}
	pkg, err := (&types.Config{Importer: l}).Check(path, l.fset, []*ast.File{file}, nil)
	if err != nil {
		return nil, fmt.Errorf("the limits of %s: %w", path, err)
	}
	l.read[path] = pkg
	return pkg, nil
}

// timeUnits returns a substitute for package time that has only Duration and its units, which is
// all that the limits need.
func timeUnits() *types.Package {
	pkg := types.NewPackage("time", "time")
	duration := types.NewNamed(types.NewTypeName(token.NoPos, pkg, "Duration", nil), types.Typ[types.Int64], nil)
	pkg.Scope().Insert(duration.Obj())
	for name, unit := range map[string]time.Duration{
		"Nanosecond": time.Nanosecond, "Microsecond": time.Microsecond, "Millisecond": time.Millisecond,
		"Second": time.Second, "Minute": time.Minute, "Hour": time.Hour,
	} {
		pkg.Scope().Insert(types.NewConst(token.NoPos, pkg, name, duration, constant.MakeInt64(int64(unit))))
	}
	pkg.MarkComplete()
	return pkg
}
