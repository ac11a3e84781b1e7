package filter

import (
	"regexp/syntax"
	"testing"
)

func FuzzLeastInstructions(f *testing.F) {
	for _, seed := range []string{`a{1000}`, `(ab|\pL){2,5}`, `(?:a*){3,}`, `(a{9}){0}`, `(?:){0,9}`, `^.?\b$`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		re, err := syntax.Parse(text, syntax.Perl)
		if err != nil {
			return
		}
		least := leastInstructions(re)
		if program, err := syntax.Compile(re.Simplify()); err == nil && least > len(program.Inst) {
			t.Errorf("the lower bound is %d, but the program has %d instructions", least, len(program.Inst))
		}
	})
}
