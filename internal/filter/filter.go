// Package filter implements the filter expressions of list endpoints, such as
// 'Service.Port == 80 and "v1" in Service.Tags'.
//
// An expression is parsed with the go-bexpr grammar and compiled for one element type,
// so an invalid selector or operator is rejected even if the list is empty. The
// library's evaluator supports neither that check nor matching any element of a list of
// structs.
//
// This package is part of the agent's implementation.
// Programs should import only [github.com/muster-sd/muster/api/client] and, in tests,
// [github.com/muster-sd/muster/agent/agenttest].
package filter

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/go-bexpr/grammar"
)

const (
	// MaxLength is the maximum length of an expression in bytes. People do not write longer
	// expressions by hand.
	MaxLength = 8 << 10
	// maxDepth is the maximum nesting depth of parentheses in an expression. Each level makes
	// parsing take four times as long.
	maxDepth = 6
	// maxSteps limits the number of parser steps for one expression, to catch any other input that
	// parses slowly. That many steps take about 40 ms.
	maxSteps = 1_000_000
)

// Expression is a parsed filter expression. The zero value matches everything.
type Expression struct{ parsed grammar.Expression }

// Names returns the selector of each comparison in the expression, as a path such as ["Service",
// "Port"].
func (e Expression) Names() (names [][]string) {
	var walk func(e grammar.Expression)
	walk = func(e grammar.Expression) {
		switch e := e.(type) {
		case *grammar.UnaryExpression:
			walk(e.Operand)
		case *grammar.BinaryExpression:
			walk(e.Left)
			walk(e.Right)
		case *grammar.MatchExpression:
			names = append(names, e.Selector.Path)
		}
	}
	walk(e.parsed)
	return names
}

// Requires returns the values that the list at path must contain for the expression to be true. It
// ignores comparisons inside "or" and "not".
func (e Expression) Requires(path ...string) []string {
	switch e := e.parsed.(type) {
	case *grammar.BinaryExpression:
		if e.Operator == grammar.BinaryOpAnd {
			return append(Expression{e.Left}.Requires(path...), Expression{e.Right}.Requires(path...)...)
		}
	case *grammar.MatchExpression:
		if (e.Operator == grammar.MatchIn || e.Operator == grammar.MatchContains) && slices.Equal(e.Selector.Path, path) {
			return []string{e.Value.Raw}
		}
	}
	return nil
}

// LimitError is the error for an expression that exceeds a limit on its length, nesting depth or
// cost.
type LimitError string

// Error returns a message that names the limit and the actual value.
func (e LimitError) Error() string { return string(e) }

// Parse parses a filter expression. The empty string gives an expression that matches everything.
func Parse(text string) (Expression, error) {
	if text == "" {
		return Expression{}, nil
	}
	if len(text) > MaxLength {
		return Expression{}, LimitError(fmt.Sprintf("filter is too long: %d bytes, max size: %d bytes", len(text), MaxLength))
	}
	if depth := nestingDepth(text); depth > maxDepth {
		return Expression{}, LimitError(fmt.Sprintf("filter is nested too deeply: %d levels of parentheses, max: %d", depth, maxDepth))
	}
	parsed, err := grammar.Parse("", []byte(protectSlashes(text)), grammar.MaxExpressions(maxSteps))
	if err != nil {
		return Expression{}, err
	}
	return Expression{parsed.(grammar.Expression)}, nil
}

// Shaped is implemented by types that are stored in one representation, but that filter expressions
// must see in another.
type Shaped interface {
	// Shape returns the representation that expressions see. It must always return the same type,
	// and must work on the zero value.
	Shape() any
}

// test is a compiled expression or subexpression. It reports whether a value matches.
type test func(reflect.Value) bool

// Compile returns a function that reports whether a value of type T matches e. It returns an error
// if a selector, operator or value in e is not valid for T.
func Compile[T any](e Expression) (func(*T) bool, error) {
	if e.parsed == nil {
		return func(*T) bool { return true }, nil
	}
	matches, err := compile(reflect.TypeFor[T](), e.parsed)
	if err != nil {
		return nil, err
	}
	return func(element *T) bool { return matches(reflect.ValueOf(element).Elem()) }, nil
}

func compile(shape reflect.Type, expression grammar.Expression) (test, error) {
	switch e := expression.(type) {
	case *grammar.UnaryExpression:
		operand, err := compile(shape, e.Operand)
		return func(v reflect.Value) bool { return !operand(v) }, err
	case *grammar.BinaryExpression:
		left, err := compile(shape, e.Left)
		if err != nil {
			return nil, err
		}
		right, err := compile(shape, e.Right)
		if e.Operator == grammar.BinaryOpAnd {
			return func(v reflect.Value) bool { return left(v) && right(v) }, err
		}
		return func(v reflect.Value) bool { return left(v) || right(v) }, err
	case *grammar.MatchExpression:
		m, err := newMatch(e)
		if err != nil {
			return nil, err
		}
		return m.walk(shape, e.Selector.Path)
	}
	return nil, fmt.Errorf("any and all are not part of the filter language")
}

// nestingDepth returns the maximum nesting depth of parentheses in text. It ignores parentheses in
// quoted strings.
func nestingDepth(text string) int {
	depth, deepest := 0, 0
	quote := rune(0)
	for _, c := range text {
		switch {
		case quote != 0:
			if c == quote {
				quote = 0
			}
		case c == '"' || c == '`':
			quote = c
		case c == '(':
			depth++
			deepest = max(deepest, depth)
		case c == ')':
			depth--
		}
	}
	return deepest
}

// protectSlashes replaces the double quotes around a string that begins with a slash by backquotes.
// Otherwise the grammar would parse the string as a JSON pointer (RFC 6901), which filters do not
// support, and drop the slash. Byte offsets in the text do not change.
func protectSlashes(text string) string {
	out := []byte(text)
	for i := 0; i < len(out); i++ {
		quote := out[i]
		if quote != '"' && quote != '`' {
			continue
		}
		end := strings.IndexByte(text[i+1:], quote)
		if end < 0 {
			break
		}
		inner := text[i+1 : i+1+end]
		if quote == '"' && strings.HasPrefix(inner, "/") && !strings.ContainsAny(inner, "`\\") {
			out[i], out[i+1+end] = '`', '`'
		}
		i += end + 1
	}
	return string(out)
}

// match is one comparison of a filter.
type match struct {
	selector string
	// operator is the positive form of the comparison's operator, such as == for !=. negate is true
	// if the expression used the negative form.
	operator grammar.MatchOperator
	negate   bool
	value    string
	pattern  *regexp.Regexp
	// missingIsEmpty is set below a map field tagged missing:"empty", where an absent key
	// compares as the zero value.
	missingIsEmpty bool
}

func newMatch(e *grammar.MatchExpression) (*match, error) {
	m := &match{selector: e.Selector.String(), operator: e.Operator}
	if e.Value != nil {
		m.value = e.Value.Raw
	}
	switch e.Operator {
	case grammar.MatchNotEqual:
		m.operator, m.negate = grammar.MatchEqual, true
	case grammar.MatchNotIn, grammar.MatchNotContains:
		m.operator, m.negate = grammar.MatchIn, true
	case grammar.MatchContains:
		m.operator = grammar.MatchIn
	case grammar.MatchIsNotEmpty:
		m.operator, m.negate = grammar.MatchIsEmpty, true
	case grammar.MatchNotMatches:
		m.operator, m.negate = grammar.MatchMatches, true
	case grammar.MatchIsNil, grammar.MatchIsNotNil:
		return nil, fmt.Errorf("is nil is not part of the filter language")
	}
	if m.operator == grammar.MatchMatches {
		pattern, err := regexp.Compile(m.value)
		if err != nil {
			return nil, fmt.Errorf("Failed to compile regular expression %q: %v", m.value, err)
		}
		m.pattern = pattern
	}
	return m, nil
}

// walk follows the selector path through the type shape, and returns a test that compares the value
// at the end of the path.
func (m *match) walk(shape reflect.Type, path []string) (test, error) {
	switch {
	case shape.Kind() == reflect.Pointer:
		inner, err := m.walk(shape.Elem(), path)
		zero := reflect.Zero(shape.Elem())
		return func(v reflect.Value) bool {
			if v.IsNil() {
				return inner(zero)
			}
			return inner(v.Elem())
		}, err
	case len(path) == 0:
		return m.compare(shape)
	case shape.Implements(reflect.TypeFor[Shaped]()):
		return m.walkShaped(shape, path)
	case shape.Kind() == reflect.Struct:
		field, ok := fieldNamed(shape, path[0])
		if !ok {
			return nil, m.invalidSelector()
		}
		m.missingIsEmpty = field.Tag.Get("missing") == "empty"
		inner, err := m.walk(field.Type, path[1:])
		return func(v reflect.Value) bool { return inner(v.FieldByIndex(field.Index)) }, err
	case shape.Kind() == reflect.Map:
		inner, err := m.walk(shape.Elem(), path[1:])
		key := reflect.ValueOf(path[0])
		return func(v reflect.Value) bool {
			if element := v.MapIndex(key); element.IsValid() {
				return inner(element)
			}
			if m.missingIsEmpty {
				return inner(reflect.Zero(shape.Elem()))
			}
			return m.missing()
		}, err
	case isObjectList(shape):
		inner, err := m.walk(shape.Elem(), path)
		return func(v reflect.Value) bool {
			for i := range v.Len() {
				if inner(v.Index(i)) {
					return true
				}
			}
			return false
		}, err
	}
	return nil, m.invalidSelector()
}

// isObjectList reports whether shape is a list of structs, or of pointers to structs.
func isObjectList(shape reflect.Type) bool {
	return shape.Kind() == reflect.Slice && (shape.Elem().Kind() == reflect.Pointer || shape.Elem().Kind() == reflect.Struct)
}

// fieldNamed returns the struct field that expressions refer to as name. A field's name in
// expressions is the value of its "filter" tag or, without that tag, its Go name. The tag "-" hides
// the field.
func fieldNamed(shape reflect.Type, name string) (reflect.StructField, bool) {
	for field := range shape.Fields() {
		called := field.Tag.Get("filter")
		if called == "" {
			called = field.Name
		}
		if called == name && name != "-" {
			return field, !field.Anonymous && field.IsExported()
		}
	}
	return reflect.StructField{}, false
}

// walkShaped is like walk for a type that implements [Shaped]. It follows path through the result
// of Shape.
func (m *match) walkShaped(shape reflect.Type, path []string) (test, error) {
	seen := reflect.Zero(shape).Interface().(Shaped).Shape()
	inner, err := m.walk(reflect.TypeOf(seen), path)
	return func(v reflect.Value) bool { return inner(reflect.ValueOf(v.Interface().(Shaped).Shape())) }, err
}

// missing returns the result of the comparison if the selected key is not in the map. Both
// "matches" and "not matches" are true in that case, because clients expect that behavior.
func (m *match) missing() bool {
	switch m.operator {
	case grammar.MatchMatches:
		return true
	case grammar.MatchIsEmpty:
		return !m.negate
	}
	return m.negate
}

// compare returns a test that applies the operator to a value of the type shape. It returns an
// error if the operator or its operand does not suit that type.
func (m *match) compare(shape reflect.Type) (test, error) {
	var matches test
	var err error
	switch kind := shape.Kind(); {
	case kind == reflect.String:
		matches = m.compareString()
	case kind == reflect.Int || kind == reflect.Uint8 || kind == reflect.Uint16:
		matches, err = m.compareNumber()
	case kind == reflect.Bool:
		matches, err = m.compareBool()
	case kind == reflect.Map:
		matches = m.compareKeys()
	case kind == reflect.Slice && shape.Elem().Kind() == reflect.String:
		matches = m.compareList()
	case isObjectList(shape) && m.operator == grammar.MatchIsEmpty:
		matches = isEmpty
	}
	switch {
	case err != nil:
		return nil, err
	case matches == nil:
		return nil, m.invalidOperator()
	case m.negate:
		return func(v reflect.Value) bool { return !matches(v) }, nil
	}
	return matches, nil
}

func (m *match) compareString() test {
	switch m.operator {
	case grammar.MatchEqual:
		return func(v reflect.Value) bool { return v.String() == m.value }
	case grammar.MatchIn:
		return func(v reflect.Value) bool { return strings.Contains(v.String(), m.value) }
	case grammar.MatchMatches:
		return func(v reflect.Value) bool { return m.pattern.MatchString(v.String()) }
	}
	return nil
}

func (m *match) compareNumber() (test, error) {
	if m.operator != grammar.MatchEqual {
		return nil, nil
	}
	want, err := strconv.ParseInt(m.value, 0, 64)
	if err != nil {
		return nil, m.invalidValue(err)
	}
	return func(v reflect.Value) bool {
		if v.CanUint() {
			return want >= 0 && v.Uint() == uint64(want)
		}
		return v.Int() == want
	}, nil
}

func (m *match) compareBool() (test, error) {
	if m.operator != grammar.MatchEqual {
		return nil, nil
	}
	want, err := strconv.ParseBool(m.value)
	if err != nil {
		return nil, m.invalidValue(err)
	}
	return func(v reflect.Value) bool { return v.Bool() == want }, nil
}

func (m *match) compareKeys() test {
	switch m.operator {
	case grammar.MatchIn:
		key := reflect.ValueOf(m.value)
		return func(v reflect.Value) bool { return v.MapIndex(key).IsValid() }
	case grammar.MatchIsEmpty:
		return isEmpty
	}
	return nil
}

func (m *match) compareList() test {
	var one func(string) bool
	switch m.operator {
	case grammar.MatchIn:
		one = func(s string) bool { return s == m.value }
	case grammar.MatchMatches:
		one = m.pattern.MatchString
	case grammar.MatchIsEmpty:
		return isEmpty
	default:
		return nil
	}
	return func(v reflect.Value) bool {
		for i := range v.Len() {
			if one(v.Index(i).String()) {
				return true
			}
		}
		return false
	}
}

func isEmpty(v reflect.Value) bool { return v.Len() == 0 }

func (m *match) invalidSelector() error {
	return fmt.Errorf("Selector %q is not valid", m.selector)
}

func (m *match) invalidValue(err error) error {
	return fmt.Errorf("Failed to coerce value %q for selector %q: %v", m.value, m.selector, err)
}

// invalidOperator returns the error for an operator that the selected type does not support. The
// message names the operator including any negation, and uses the same name for "in" and
// "contains".
func (m *match) invalidOperator() error {
	name := m.operator.String()
	if m.negate {
		switch m.operator {
		case grammar.MatchIsEmpty:
			name = "Is Not Empty"
		default:
			name = "Not " + name
		}
	}
	return fmt.Errorf("Invalid match operator %q for selector %q", name, m.selector)
}
