package filter

import (
	"fmt"
	"regexp"
	"regexp/syntax"
)

// maxTrialSize is the size in instructions, about 2 MB, above which a program is rejected
// without compiling it to count them.
const maxTrialSize = 50_000

// Regexp compiles a regular expression that costs little to try: the time of a match is the
// product of the text and of its steps, of which it may have so many once its repetitions are
// written out.
func Regexp(text string, steps int) (*regexp.Regexp, error) {
	parsed, err := syntax.Parse(text, syntax.Perl)
	if err != nil {
		return nil, err
	}
	if least := leastInstructions(parsed); least > max(steps, maxTrialSize) {
		return nil, fmt.Errorf("it expands to at least %d instructions; the limit is %d", least, steps)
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

// leastInstructions is a lower bound on the size of the program for re. Unlike patternSize it
// never overestimates, so stored expressions keep compiling.
func leastInstructions(re *syntax.Regexp) int {
	size := 0
	for _, sub := range re.Sub {
		size += leastInstructions(sub)
	}
	switch {
	case re.Op == syntax.OpLiteral:
		return len(re.Rune)
	case re.Op == syntax.OpCapture:
		return size + 2
	case re.Op == syntax.OpRepeat && re.Max < 0:
		return size * max(re.Min, 1)
	case re.Op == syntax.OpRepeat:
		return size * re.Max
	case len(re.Sub) == 0 && re.Op != syntax.OpEmptyMatch && re.Op != syntax.OpNoMatch:
		return 1
	}
	return size
}
