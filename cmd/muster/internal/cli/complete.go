package cli

import (
	"flag"
	"strings"
	"unicode"
)

// candidate is a word that may stand where somebody types, and what it means.
type candidate struct{ word, means string }

// anyFile stands for all files, which shells can list better than we can.
const anyFile = ":files"

// complete returns what may stand in the place of the last of some words, which follow the name
// of the program. It only knows what help does: a new command needs nothing more.
func (c *Command) complete(words []string) []candidate {
	before, word := words[:len(words)-1], words[len(words)-1]
	for c.New == nil {
		if len(before) == 0 {
			return begins(c.childCandidates(), word)
		}
		child := c.child(before[0])
		if child == nil {
			return nil
		}
		c, before = child, before[1:]
	}
	flags := flag.NewFlagSet(c.Path, flag.ContinueOnError)
	c.New().Define(flags)
	ask := &valueCompleter{word: word, flags: flags}
	for len(before) > 0 && isFlag(before[0]) {
		name, value, given := strings.Cut(strings.TrimLeft(before[0], "-"), "=")
		before = before[1:]
		f := flags.Lookup(name)
		if f == nil || isSwitch(f) {
			continue
		}
		if !given {
			if len(before) == 0 {
				return begins(ask.valueOf(f), word)
			}
			value, before = before[0], before[1:]
		}
		if _, ok := f.Value.(sharedFlag); ok {
			_ = f.Value.Set(value) // the agent is asked as the command would
		}
	}
	if len(before) == 0 && strings.HasPrefix(word, "-") {
		return completeFlag(ask, word)
	}
	if len(before) > 0 && before[0] == "--" {
		before = before[1:]
	}
	return begins(ask.offer(c.placeholder(len(before))), word)
}

// completeFlag returns flags, or values of the one that is there.
func completeFlag(ask *valueCompleter, word string) []candidate {
	name, value, given := strings.Cut(word, "=")
	if given {
		f := ask.flags.Lookup(strings.TrimLeft(name, "-"))
		if f == nil {
			return nil
		}
		ask.word = value
		found := begins(ask.valueOf(f), value)
		for i := range found {
			if found[i].word != anyFile {
				found[i].word = name + "=" + found[i].word
			}
		}
		return found
	}
	dashes := "-"
	if strings.HasPrefix(word, "--") {
		dashes = "--"
	}
	var found []candidate
	ask.flags.VisitAll(func(f *flag.Flag) {
		_, usage := flag.UnquoteUsage(f)
		end := "="
		if isSwitch(f) {
			end = ""
		}
		found = append(found, candidate{dashes + f.Name + end, firstSentence(usage)})
	})
	return begins(found, word)
}

func (c *Command) childCandidates() []candidate {
	found := make([]candidate, 0, len(c.Children))
	for _, child := range c.Children {
		found = append(found, candidate{child.Name, child.Summary})
	}
	return found
}

// placeholder is what help calls an argument, without brackets. The last may stand for more.
func (c *Command) placeholder(number int) string {
	names := strings.Fields(c.Arguments)
	if len(names) == 0 {
		return ""
	}
	if number >= len(names) {
		if !strings.Contains(names[len(names)-1], "...") {
			return ""
		}
		number = len(names) - 1
	}
	return strings.Trim(names[number], "[]<>.")
}

// begins keeps what begins with what is there, and could stand on a command line.
func begins(all []candidate, word string) []candidate {
	var found []candidate
	for _, c := range all {
		if c.word == anyFile || strings.HasPrefix(c.word, word) && !strings.ContainsFunc(c.word, unprintable) {
			found = append(found, c)
		}
	}
	return found
}

func unprintable(r rune) bool { return r == unicode.ReplacementChar || !unicode.IsPrint(r) }

// isFlag reports whether the flag package takes a word for a flag.
func isFlag(word string) bool { return len(word) > 1 && word[0] == '-' && word != "--" }

// isSwitch reports whether a flag needs no value.
func isSwitch(f *flag.Flag) bool {
	value, ok := f.Value.(interface{ IsBoolFlag() bool })
	return ok && value.IsBoolFlag()
}

// firstSentence is a short description.
func firstSentence(text string) string {
	text = strings.ReplaceAll(text, "\n", " ")
	first, _, _ := strings.Cut(text, ". ")
	return strings.TrimSuffix(first, ".")
}
