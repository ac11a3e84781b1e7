package check

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"regexp/syntax"
	"slices"
	"sort"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/muster-sd/muster/health"
)

// expectation says which responses make an HTTP check pass.
type expectation struct {
	codes []int          // the passing status codes; empty means any 2xx code
	body  *regexp.Regexp // must match the body; nil accepts any body
}

// expectation returns the compiled ExpectStatus and ExpectBody, or the reason why they are invalid.
func (d *Definition) expectation() (e expectation, err error) {
	if n := len(d.ExpectStatus); n > maxExpectedCodes {
		return e, invalid("Invalid check: ExpectStatus has %d codes; the limit is %d", n, maxExpectedCodes)
	}
	for _, code := range d.ExpectStatus {
		if code < minStatusCode || code > maxStatusCode {
			return e, invalid("Invalid check: ExpectStatus code %d is not between %d and %d", code, minStatusCode, maxStatusCode)
		}
	}
	e.codes = d.ExpectStatus
	if d.ExpectBody != "" {
		e.body, err = compileBody(d.ExpectBody)
	}
	return e, err
}

// validateExpectation returns an error if ExpectStatus or ExpectBody is invalid or cannot apply.
func (d *Definition) validateExpectation() error {
	switch kind := d.Kind(); {
	case kind != HTTP && d.ExpectBody != "":
		return invalid("Invalid check: ExpectBody requires an HTTP check, but the type is %s", kind)
	case kind != HTTP && len(d.ExpectStatus) > 0:
		return invalid("Invalid check: ExpectStatus requires an HTTP check, but the type is %s", kind)
	case d.ExpectBody != "" && d.Method == http.MethodHead:
		return invalid("Invalid check: ExpectBody cannot be combined with the method HEAD, whose response has no body")
	}
	_, err := d.expectation()
	return err
}

// compileBody compiles an ExpectBody within the limits.
func compileBody(expr string) (*regexp.Regexp, error) {
	if len(expr) > maxExpression {
		return nil, invalid("Invalid check: ExpectBody has %d bytes; the limit is %d", len(expr), maxExpression)
	}
	parsed, err := syntax.Parse(expr, syntax.Perl)
	if err != nil {
		return nil, invalid("Invalid check: ExpectBody %#q is not a valid regular expression: %s", shorten(expr), explainSyntax(expr, err))
	}
	if n := instructions(parsed); n > maxInstructions {
		return nil, invalid("Invalid check: ExpectBody %#q compiles to about %d instructions; the limit is %d, so use smaller repetition counts",
			shorten(expr), n, maxInstructions)
	}
	return regexp.Compile(expr)
}

// instructions estimates the number of instructions that a regular expression compiles to.
// Compiling it to count them would be too expensive: an expression no longer than maxExpression can
// compile to a million instructions.
func instructions(re *syntax.Regexp) int {
	n := 0
	for _, sub := range re.Sub {
		n += instructions(sub)
	}
	switch re.Op {
	case syntax.OpLiteral:
		return len(re.Rune)
	case syntax.OpConcat:
		return n
	case syntax.OpAlternate:
		return n + len(re.Sub) - 1
	case syntax.OpCapture:
		return n + 2
	case syntax.OpRepeat:
		if re.Max < 0 {
			return max(re.Min, 1)*n + 1
		}
		return max(re.Max*n+re.Max-re.Min, 1) // each optional repetition adds a branch instruction
	}
	return n + 1
}

// explainSyntax describes a syntax error in expr with its position, which counts characters from 1.
func explainSyntax(expr string, err error) string {
	fault, ok := errors.AsType[*syntax.Error](err)
	if !ok {
		return err.Error()
	}
	if fault.Code == syntax.ErrMissingParen || fault.Code == syntax.ErrTrailingBackslash {
		return fmt.Sprintf("%s at character %d", fault.Code, utf8.RuneCountInString(expr))
	}
	// Find the position of the error. The parser reports only the offending text, which can also
	// occur earlier in expr. So search for the shortest prefix of expr that has the same error: the
	// offending text is at its end. For an unexpected parenthesis, the parser reports the whole
	// input as the text, so only the error code is compared.
	paren := fault.Code == syntax.ErrUnexpectedParen
	end := sort.Search(len(expr), func(n int) bool {
		_, err := syntax.Parse(expr[:n], syntax.Perl)
		same, ok := errors.AsType[*syntax.Error](err)
		return ok && same.Code == fault.Code && (paren || same.Expr == fault.Expr)
	})
	text := fault.Expr
	if paren {
		text = ")"
	}
	start := max(strings.LastIndex(expr[:end], text), 0)
	return fmt.Sprintf("%s at character %d: %#q", fault.Code, utf8.RuneCountInString(expr[:start])+1, shorten(text))
}

// expectsCode reports whether ExpectStatus contains a status code.
func (e expectation) expectsCode(code int) bool { return slices.Contains(e.codes, code) }

// statusOf converts an HTTP status code to a health status.
func (e expectation) statusOf(code int) health.Status {
	switch {
	case e.expectsCode(code), len(e.codes) == 0 && code >= 200 && code <= 299:
		return health.Passing
	case code == http.StatusTooManyRequests:
		return health.Warning
	default:
		return health.Critical
	}
}

// evaluate returns the health status of an HTTP response, and at most limit bytes of its body for
// the output. expected describes the response that would have passed. It is empty if the check
// passes, or sets neither ExpectStatus nor ExpectBody.
func (e expectation) evaluate(response *http.Response, limit int) (status health.Status, body []byte, expected string) {
	status = e.statusOf(response.StatusCode)
	if status != health.Passing {
		expected = e.expectedStatus()
	}
	if status != health.Passing || e.body == nil {
		return status, readTail(response.Body, limit, MaxBodyRead), expected
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, maxBodyMatch))
	// In Go, unlike in grep and Perl, $ does not match before a final newline. So also try the body
	// without its final line ending.
	line, ends := bytes.CutSuffix(body, []byte("\n"))
	ends = ends && err == nil && len(body) < maxBodyMatch
	if !e.body.Match(body) && !(ends && e.body.Match(bytes.TrimSuffix(line, []byte("\r")))) {
		status, expected = health.Critical, fmt.Sprintf("a body that matches %#q", e.body)
		if err != nil {
			expected += fmt.Sprintf(", but it was incomplete after %d bytes", len(body))
		} else if len(body) == maxBodyMatch {
			expected += fmt.Sprintf(" in its first %d bytes", maxBodyMatch)
		}
	}
	return status, body[:min(len(body), limit)], expected
}

// expectedStatus describes the passing status codes, for the output of a failed run. It returns ""
// for a check that sets neither ExpectStatus nor ExpectBody, because clients depend on the exact
// output of such checks.
func (e expectation) expectedStatus() string {
	codes := make([]string, len(e.codes))
	for i, code := range e.codes {
		codes[i] = strconv.Itoa(code)
	}
	switch {
	case len(codes) > 0:
		return "status " + strings.Join(codes, " or ")
	case e.body != nil:
		return "status 2xx"
	}
	return ""
}
