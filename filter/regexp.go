package filter

import (
	"fmt"
	"regexp"
	"regexp/syntax"
)

// Regexp compiles a regular expression that costs little to try: the time of a match is the
// product of the text and of its steps, of which it may have so many once its repetitions are
// written out.
func Regexp(text string, steps int) (*regexp.Regexp, error) {
	parsed, err := syntax.Parse(text, syntax.Perl)
	if err != nil {
		return nil, err
	}
	program, err := syntax.Compile(parsed.Simplify())
	if err != nil {
		return nil, err
	}
	if has := len(program.Inst); has > steps {
		return nil, fmt.Errorf("it expands to %d instructions; the limit is %d", has, steps)
	}
	return regexp.Compile(text)
}
