package filter

import (
	"fmt"
	"regexp/syntax"

	"github.com/hashicorp/go-bexpr/grammar"
)

// maxPatternSize limits the total size of the regular expressions in one expression, in
// instructions. Counted repetition lets 8 KiB of text compile to millions of them.
const maxPatternSize = 20_000

// CheckCost returns a [LimitError] if compiling the expression would take too much memory.
// [Compile] does not call it, because stored binding rules must keep compiling.
func (e Expression) CheckCost() error {
	if size := patternSizes(e.parsed); size > maxPatternSize {
		return LimitError(fmt.Sprintf("filter is too complex: its regular expressions expand to %d instructions, max: %d", size, maxPatternSize))
	}
	return nil
}

func patternSizes(e grammar.Expression) int {
	switch e := e.(type) {
	case *grammar.UnaryExpression:
		return patternSizes(e.Operand)
	case *grammar.BinaryExpression:
		return patternSizes(e.Left) + patternSizes(e.Right)
	case *grammar.MatchExpression:
		if e.Operator != grammar.MatchMatches && e.Operator != grammar.MatchNotMatches {
			return 0
		}
		if re, err := syntax.Parse(e.Value.Raw, syntax.Perl); err == nil { // ignore a syntax error here; Compile reports it
			return patternSize(re)
		}
	}
	return 0
}

// patternSize estimates the size of the program for re without compiling it.
func patternSize(re *syntax.Regexp) int {
	size := 1
	for _, sub := range re.Sub {
		size += patternSize(sub)
	}
	switch re.Op {
	case syntax.OpLiteral:
		return len(re.Rune)
	case syntax.OpCharClass:
		// A large character class counts extra, because Go's one-pass regexp programs copy its
		// ranges into each instruction.
		return 1 + len(re.Rune)/32
	case syntax.OpRepeat:
		return size * max(re.Min, re.Max, 1)
	}
	return size
}
