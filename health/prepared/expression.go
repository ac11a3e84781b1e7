package prepared

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// A template is a string with ${expression} interpolations; $${ is a literal ${.
//
//	expression = or [ "?" expression ":" expression ]
//	or         = and { "||" and }
//	and        = comparison { "&&" comparison }
//	comparison = operand [ ( "==" | "!=" ) operand ]
//	operand    = variable | "match(" number ")" | number | "true" | "false"
//	           | '"' template '"' | "!" operand | "(" expression ")"

// scope holds the values that a template is rendered with.
type scope struct {
	name, prefix string
	groups       []string
	// overflow is set if a rendered string was longer than maxSize.
	overflow bool
}

// expr is a compiled expression. If condition is set, it is a boolean expression, and eval returns
// "true" or "false".
type expr struct {
	eval      func(*scope) string
	condition bool
}

func literal(s string) expr { return expr{eval: func(*scope) string { return s }} }

func condition(test func(*scope) bool) expr {
	return expr{eval: func(s *scope) string { return strconv.FormatBool(test(s)) }, condition: true}
}

func (e expr) holds(s *scope) bool { return e.eval(s) == "true" }

func concat(parts []expr) expr {
	return expr{eval: func(s *scope) string {
		var b strings.Builder
		for _, part := range parts {
			if b.WriteString(part.eval(s)); b.Len() > maxSize {
				s.overflow = true
				return ""
			}
		}
		return b.String()
	}}
}

// parse compiles a template to a function that renders it.
func parse(text string) (render func(*scope) string, err error) {
	p := parser{text: text}
	e := p.template(false)
	return e.eval, p.err
}

// parser is a recursive-descent parser. After an error it is at the end of the input,
// and the expressions that it returns must not be evaluated.
type parser struct {
	text      string
	at, depth int
	err       error
}

// template parses up to the end of the input or, if quoted, up to the closing quote.
func (p *parser) template(quoted bool) expr {
	var parts []expr
	var plain []byte
	for p.at < len(p.text) && !(quoted && p.text[p.at] == '"') {
		switch {
		case p.take("$${"):
			plain = append(plain, "${"...)
		case p.take("${"):
			parts = append(parts, literal(string(plain)), p.expression())
			plain = plain[:0]
			p.expect("}")
		case quoted && p.take(`\n`):
			plain = append(plain, '\n')
		case quoted && (p.take(`\"`) || p.take(`\\`)):
			plain = append(plain, p.text[p.at-1])
		case quoted && p.text[p.at] == '\\':
			p.fail(p.at, `invalid escape sequence: use \", \\ or \n`)
		default:
			plain = append(plain, p.text[p.at])
			p.at++
		}
	}
	return concat(append(parts, literal(string(plain))))
}

func (p *parser) expression() expr {
	defer p.nest()()
	test := p.or()
	if !p.operator("?") {
		return test
	}
	p.needConditions("?", test)
	yes := p.expression()
	p.expect(":")
	no := p.expression()
	return expr{condition: yes.condition && no.condition, eval: func(s *scope) string {
		if test.holds(s) {
			return yes.eval(s)
		}
		return no.eval(s)
	}}
}

func (p *parser) or() expr {
	e := p.and()
	for p.operator("||") {
		left, right := e, p.and()
		p.needConditions("||", left, right)
		e = condition(func(s *scope) bool { return left.holds(s) || right.holds(s) })
	}
	return e
}

func (p *parser) and() expr {
	e := p.comparison()
	for p.operator("&&") {
		left, right := e, p.comparison()
		p.needConditions("&&", left, right)
		e = condition(func(s *scope) bool { return left.holds(s) && right.holds(s) })
	}
	return e
}

func (p *parser) comparison() expr {
	left := p.operand()
	equal := p.operator("==")
	if !equal && !p.operator("!=") {
		return left
	}
	right := p.operand()
	return condition(func(s *scope) bool { return (left.eval(s) == right.eval(s)) == equal })
}

func (p *parser) operand() expr {
	switch {
	case p.operator("!"):
		defer p.nest()()
		e := p.operand()
		p.needConditions("!", e)
		return condition(func(s *scope) bool { return !e.holds(s) })
	case p.operator("("):
		defer p.expect(")")
		return p.expression()
	case p.operator(`"`):
		defer p.expect(`"`)
		return p.template(true)
	}
	if digits := p.word(isDigit); digits != "" {
		return literal(digits)
	}
	return p.identifier()
}

func (p *parser) identifier() expr {
	start := p.at
	switch name := p.word(isIdentifier); name {
	case "name.full":
		return expr{eval: func(s *scope) string { return s.name }}
	case "name.prefix":
		return expr{eval: func(s *scope) string { return s.prefix }}
	case "name.suffix":
		return expr{eval: func(s *scope) string { return strings.TrimPrefix(s.name, s.prefix) }}
	case "agent.segment":
		return literal("")
	case "match":
		return p.match()
	case "true", "false":
		return condition(func(*scope) bool { return name == "true" })
	case "":
		p.fail(start, "expected expression but found %s", p.found())
	default:
		p.fail(start, "unknown variable %q: use name.full, name.prefix, name.suffix, agent.segment or match(N)", name)
	}
	return expr{}
}

// match parses the argument of match(N), which stands for capture group N of the template's regular
// expression. A group that does not exist yields an empty string.
func (p *parser) match() expr {
	p.expect("(")
	at := p.skipSpace()
	digits := p.word(isDigit)
	group, err := strconv.Atoi(digits)
	if digits == "" {
		p.fail(at, "expected expression but found %s", p.found())
	} else if err != nil {
		p.fail(at, "group number %s is out of range", digits)
	}
	p.expect(")")
	return expr{eval: func(s *scope) string {
		if group >= len(s.groups) {
			return ""
		}
		return s.groups[group]
	}}
}

func (p *parser) needConditions(operator string, operands ...expr) {
	if slices.ContainsFunc(operands, func(e expr) bool { return !e.condition }) {
		p.fail(p.at, `operator %s requires a condition, such as match(1) == ""`, operator)
	}
}

// nest enters a nesting level and returns the function that leaves it.
func (p *parser) nest() func() {
	p.depth++
	if p.depth > maxNesting {
		p.fail(p.at, "the expression is nested more than %d levels deep", maxNesting)
	}
	return func() { p.depth-- }
}

// take consumes token if the input continues with it.
func (p *parser) take(token string) bool {
	ok := strings.HasPrefix(p.text[p.at:], token)
	if ok {
		p.at += len(token)
	}
	return ok
}

// operator is like take, but skips white space first.
func (p *parser) operator(token string) bool {
	p.skipSpace()
	return p.take(token)
}

func (p *parser) expect(token string) {
	if at := p.skipSpace(); !p.take(token) {
		p.fail(at, "expected %q but found %s", token, p.found())
	}
}

// skipSpace consumes white space and returns the new position.
func (p *parser) skipSpace() int {
	p.word(func(c byte) bool { return c == ' ' || c == '\t' || c == '\n' || c == '\r' })
	return p.at
}

func (p *parser) word(is func(byte) bool) string {
	start := p.at
	for p.at < len(p.text) && is(p.text[p.at]) {
		p.at++
	}
	return p.text[start:p.at]
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

func isIdentifier(c byte) bool {
	return c == '.' || c == '_' || ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z')
}

// found describes the next character for an error message.
func (p *parser) found() string {
	for _, r := range p.text[p.at:] {
		return strconv.QuoteRune(r)
	}
	return "end of string"
}

// fail records the first error and skips the rest of the input.
func (p *parser) fail(at int, format string, args ...any) {
	if p.err == nil {
		before := p.text[:at]
		line, column := 1+strings.Count(before, "\n"), at-strings.LastIndexByte(before, '\n')
		p.err = fmt.Errorf("parse error at %d:%d: %s", line, column, fmt.Sprintf(format, args...))
	}
	p.at = len(p.text)
}
