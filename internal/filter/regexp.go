package filter

import (
	"fmt"
	"regexp"
	"regexp/syntax"
)

// maxTrialSize limits the memory that [Regexp] spends on compiling a pattern that it will reject
// anyway. Regexp normally compiles an oversized pattern, so that its error can state the exact
// number of instructions. It skips that step if a lower estimate of the program's size already
// exceeds maxTrialSize instructions, which take about 2 MB.
const maxTrialSize = 50_000

// Regexp compiles the regular expression text. It returns an error if the program has more than
// steps instructions after its repetitions are expanded. That limits the time of a match, which is
// proportional to the input's length times the number of instructions.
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

// leastInstructions returns a lower bound on the size of the program for re. Unlike patternSize, it
// never overestimates, so it cannot cause a stored expression that was accepted earlier to be
// rejected.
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
