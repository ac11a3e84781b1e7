// Package addrtemplate expands go-sockaddr templates, such as {{ GetPrivateIP }}.
//
// It uses the parser of text/template and the functions of go-sockaddr, but evaluates the parse tree
// itself. Template.Execute looks up methods by a variable name, which makes the linker keep every
// exported method of the program: 11% of the binary. The tests compare both evaluators.
package addrtemplate

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"strings"
	"text/template"
	"text/template/parse"

	"github.com/hashicorp/go-sockaddr"
	library "github.com/hashicorp/go-sockaddr/template"
)

// maxDepth limits the nesting of template invocations.
const maxDepth = 1000

// Expand evaluates a template on the host's network interfaces.
func Expand(text string) (string, error) {
	interfaces, err := sockaddr.GetAllInterfaces()
	if err != nil {
		return "", fmt.Errorf("cannot list the network interfaces: %w", err)
	}
	return expand(text, interfaces)
}

func expand(text string, interfaces sockaddr.IfAddrs) (result string, err error) {
	e := evaluator{funcs: builtins(), out: new(strings.Builder)}
	for _, funcs := range []template.FuncMap{library.SourceFuncs, library.SortFuncs, library.FilterFuncs, library.HelperFuncs} {
		maps.Copy(e.funcs, funcs)
	}
	if e.templates, err = template.New("address").Funcs(e.funcs).Parse(text); err != nil {
		return "", err
	}
	// Package reflect reports a template's type errors by panicking, so the evaluator does too.
	defer func() {
		if reason := recover(); reason != nil {
			result, err = "", fmt.Errorf("%v", reason)
		}
	}()
	e.invoke("address", reflect.ValueOf(interfaces))
	return e.out.String(), nil
}

// evaluator is the scope of a block. A nested block works on a copy.
type evaluator struct {
	templates *template.Template
	funcs     template.FuncMap
	out       *strings.Builder
	depth     int

	dot       reflect.Value
	variables map[string]*reflect.Value
}

func (e evaluator) invoke(name string, dot reflect.Value) {
	t := e.templates.Lookup(name)
	if t == nil {
		panic(fmt.Errorf("template %q is not defined", name))
	}
	if e.depth++; e.depth > maxDepth {
		panic(fmt.Errorf("template %q is nested more than %d levels", name, maxDepth))
	}
	e.dot, e.variables = dot, map[string]*reflect.Value{"$": &dot}
	e.block(t.Root)
}

// block executes a list, which may be nil, and returns the break or continue that ended it.
func (e evaluator) block(list *parse.ListNode) (jump parse.Node) {
	e.variables = maps.Clone(e.variables)
	for i := 0; list != nil && i < len(list.Nodes) && jump == nil; i++ {
		switch n := list.Nodes[i].(type) {
		case *parse.TextNode:
			e.out.Write(n.Text)
		case *parse.ActionNode:
			if v := e.pipeline(n.Pipe); len(n.Pipe.Decl) == 0 {
				fmt.Fprint(e.out, v.Interface())
			}
		case *parse.IfNode:
			jump = e.conditional(&n.BranchNode)
		case *parse.WithNode:
			jump = e.conditional(&n.BranchNode)
		case *parse.RangeNode:
			jump = e.loop(n)
		case *parse.TemplateNode:
			e.invoke(n.Name, e.pipeline(n.Pipe))
		case *parse.BreakNode, *parse.ContinueNode:
			jump = n
		}
	}
	return jump
}

func (e evaluator) conditional(n *parse.BranchNode) (jump parse.Node) {
	e.variables = maps.Clone(e.variables)
	v := e.pipeline(n.Pipe)
	if !truth(v.Interface()) {
		return e.block(n.ElseList)
	}
	if n.NodeType == parse.NodeWith {
		e.dot = v
	}
	return e.block(n.List)
}

func (e evaluator) loop(n *parse.RangeNode) (jump parse.Node) {
	e.variables = maps.Clone(e.variables)
	v, empty := e.pipeline(n.Pipe), true
	for index := range v.Seq() {
		if empty, e.dot = false, index; v.Kind() == reflect.Slice {
			e.dot = v.Index(int(index.Int()))
		}
		if declared := n.Pipe.Decl; len(declared) > 0 {
			*e.variables[declared[0].Ident[0]] = index
			*e.variables[declared[len(declared)-1].Ident[0]] = e.dot
		}
		if _, stop := e.block(n.List).(*parse.BreakNode); stop {
			break
		}
	}
	if empty {
		return e.block(n.ElseList)
	}
	return nil
}

func (e evaluator) pipeline(p *parse.PipeNode) (v reflect.Value) {
	if p == nil {
		return v
	}
	for _, c := range p.Cmds {
		v = e.command(c.Args[0], c.Args[1:], v)
	}
	for _, d := range p.Decl {
		if !p.IsAssign {
			e.variables[d.Ident[0]] = new(reflect.Value)
		}
		*e.variables[d.Ident[0]] = v
	}
	return v
}

func (e evaluator) operand(n parse.Node) reflect.Value { return e.command(n, nil, reflect.Value{}) }

// command evaluates a stage of a pipeline. The previous stage's result, if valid, is its last argument.
func (e evaluator) command(head parse.Node, operands []parse.Node, piped reflect.Value) reflect.Value {
	name := head.String()
	var args []reflect.Value
	for _, n := range operands {
		v := e.operand(n)
		if name == "and" && !truth(v.Interface()) || name == "or" && truth(v.Interface()) {
			return v
		}
		args = append(args, v)
	}
	if piped.IsValid() {
		args = append(args, piped)
	}
	switch n := head.(type) {
	case *parse.IdentifierNode:
		return call(name, reflect.ValueOf(e.funcs[name]), args)
	case *parse.DotNode:
		return selectPath(e.dot, nil, args)
	case *parse.FieldNode:
		return selectPath(e.dot, n.Ident, args)
	case *parse.VariableNode:
		return selectPath(*e.variables[n.Ident[0]], n.Ident[1:], args)
	case *parse.ChainNode:
		return selectPath(e.operand(n.Node), n.Field, args)
	case *parse.PipeNode:
		return selectPath(e.pipeline(n), nil, args)
	}
	return selectPath(literal(head), nil, args)
}

func literal(node parse.Node) reflect.Value {
	switch n := node.(type) {
	case *parse.StringNode:
		return reflect.ValueOf(n.Text)
	case *parse.BoolNode:
		return reflect.ValueOf(n.True)
	case *parse.NumberNode:
		if n.IsInt {
			return reflect.ValueOf(int(n.Int64))
		}
		return reflect.ValueOf(n.Float64)
	}
	return reflect.Zero(reflect.TypeFor[any]())
}

// selectPath follows field and method names. The arguments belong to the last one.
func selectPath(v reflect.Value, path []string, args []reflect.Value) reflect.Value {
	for i, name := range path {
		v = reflect.Indirect(v)
		receiver := reflect.New(v.Type())
		receiver.Elem().Set(v)
		switch m := method(receiver, name); {
		case m.IsValid() && i == len(path)-1:
			return call(name, m, args)
		case m.IsValid():
			v = call(name, m, nil)
		case v.Kind() == reflect.Struct && v.FieldByName(name).IsValid():
			v = reflect.ValueOf(v.FieldByName(name).Interface())
		default:
			panic(fmt.Errorf("%s has no field or method %s", v.Type(), name))
		}
	}
	if len(args) > 0 {
		panic(errors.New("only a function or method takes arguments"))
	}
	return v
}

func call(name string, f reflect.Value, args []reflect.Value) reflect.Value {
	if t := f.Type(); !t.IsVariadic() {
		if len(args) != t.NumIn() {
			panic(fmt.Errorf("%s takes %d arguments, got %d", name, t.NumIn(), len(args)))
		}
		for i, v := range args {
			want := t.In(i)
			if v.Kind() == reflect.Pointer && v.Type().Elem() == want {
				v = v.Elem()
			}
			if !v.CanConvert(want) || v.CanInt() && (want.Kind() == reflect.String || want.Kind() == reflect.Uint && v.Int() < 0) {
				panic(fmt.Errorf("argument %d of %s must have type %s, got %v", i+1, name, want, v))
			}
			args[i] = v.Convert(want)
		}
	}
	results := f.Call(args)
	if len(results) == 2 && !results[1].IsNil() {
		panic(fmt.Errorf("%s: %v", name, results[1]))
	}
	return reflect.ValueOf(results[0].Interface())
}
