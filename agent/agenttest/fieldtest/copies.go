package fieldtest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// Fields holds the JSON fields of a response type, as paths such as "Instances.Port".
type Fields map[string]bool

// FieldsOf returns the JSON fields of T.
func FieldsOf[T any]() Fields {
	fields := Fields{}
	fields.addType(reflect.TypeFor[T](), "")
	return fields
}

func (f Fields) addType(typ reflect.Type, prefix string) {
	for slices.Contains([]reflect.Kind{reflect.Pointer, reflect.Slice, reflect.Map}, typ.Kind()) {
		typ = typ.Elem()
	}
	if typ.Kind() != reflect.Struct || (prefix != "" && reflect.PointerTo(typ).Implements(reflect.TypeFor[json.Marshaler]())) {
		return
	}
	for field := range typ.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		switch {
		case field.Anonymous && name == "":
			f.addType(field.Type, prefix)
		case field.IsExported() && name != "-":
			path := prefix + cmp.Or(name, field.Name)
			f[path] = true
			f.addType(field.Type, path+".")
		}
	}
}

// DeclaredFields returns the JSON fields of a struct type that the package in dir does not export.
// It reads the package's source, so it omits the inner fields of types from other packages, and the
// fields of such types if they are embedded.
func DeclaredFields(t testing.TB, dir, name string) Fields {
	t.Helper()
	types := map[string]ast.Expr{}
	paths, _ := filepath.Glob(filepath.Join(dir, "*.go"))
	responses, _ := filepath.Glob(filepath.Join(dir, "apitype", "*.go"))
	for _, path := range append(responses, paths...) {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, declaration := range file.Decls {
			if group, ok := declaration.(*ast.GenDecl); ok && group.Tok == token.TYPE {
				for _, spec := range group.Specs {
					types[spec.(*ast.TypeSpec).Name.Name] = spec.(*ast.TypeSpec).Type
				}
			}
		}
	}
	fields := Fields{}
	if fields.addSource(types, types[name], ""); len(fields) == 0 {
		t.Fatalf("%s declares no struct type %s", dir, name)
	}
	return fields
}

func (f Fields) addSource(types map[string]ast.Expr, typ ast.Expr, prefix string) {
	switch typ := typ.(type) {
	case *ast.Ident:
		f.addSource(types, types[typ.Name], prefix)
	case *ast.SelectorExpr:
		if fmt.Sprint(typ.X) == "apitype" {
			f.addSource(types, typ.Sel, prefix)
		}
	case *ast.StarExpr:
		f.addSource(types, typ.X, prefix)
	case *ast.ArrayType:
		f.addSource(types, typ.Elt, prefix)
	case *ast.StructType:
		for _, field := range typ.Fields.List {
			tag := ""
			if field.Tag != nil {
				tag, _ = strconv.Unquote(field.Tag.Value)
			}
			renamed, _, _ := strings.Cut(reflect.StructTag(tag).Get("json"), ",")
			if len(field.Names) == 0 {
				f.addSource(types, field.Type, prefix)
			}
			for _, name := range field.Names {
				if path := prefix + cmp.Or(renamed, name.Name); name.IsExported() && renamed != "-" {
					f[path] = true
					f.addSource(types, field.Type, path+".")
				}
			}
		}
	}
}

// With returns the fields of f and of others together, each path of others preceded by prefix.
func (f Fields) With(prefix string, others Fields) Fields {
	all := maps.Clone(f)
	for path := range others {
		all[prefix+path] = true
	}
	return all
}

// SameFields fails the test unless T, a client's copy of a response type, has the same JSON fields
// as the server's type. List the fields in which the two differ on purpose in except. An entry also
// covers the fields within that field.
func SameFields[T any](t testing.TB, server Fields, except ...string) {
	t.Helper()
	copied, used := FieldsOf[T](), map[string]bool{}
	for _, path := range slices.Sorted(maps.Keys(server.With("", copied))) {
		i := slices.IndexFunc(except, func(e string) bool { return path == e || strings.HasPrefix(path, e+".") })
		switch {
		case server[path] == copied[path]:
		case i >= 0:
			used[except[i]] = true
		case server[path]:
			t.Errorf("%v lacks the server's field %s", reflect.TypeFor[T](), path)
		default:
			t.Errorf("%v has the field %s, which the server does not send", reflect.TypeFor[T](), path)
		}
	}
	for _, path := range except {
		if !used[path] {
			t.Errorf("%v does not differ from the server's type in %s", reflect.TypeFor[T](), path)
		}
	}
}
