package cli

import (
	"flag"
	"slices"
	"strings"
)

// childCommand is the name, in a synopsis, of a command line to run. It keeps its own flags.
const childCommand = "COMMAND"

// split separates the flags of a command line, with their values, from the positional arguments.
//
// Flags end at "--" and at a child command. Otherwise they may follow arguments, but a line that is
// valid with all flags first keeps that meaning: see [Command.isLateFlag].
func (c *Command) split(flags *flag.FlagSet, words []string) (flagWords, args []string) {
	for len(words) > 0 && isFlag(words[0]) {
		n := flagLength(flags, words)
		flagWords, words = append(flagWords, words[:n]...), words[n:]
	}
	if len(words) > 0 && words[0] == "--" {
		return flagWords, words[1:]
	}
	fits := c.MaxArgs < 0 || len(words) <= c.MaxArgs
	for len(words) > 0 {
		n := 1
		switch {
		case len(args) > 0 && c.isLateFlag(flags, words[0], len(args), fits):
			if words[0] == "--" {
				return flagWords, slices.Concat(args, words[1:])
			}
			n = flagLength(flags, words)
			flagWords = append(flagWords, words[:n]...)
		case c.placeholder(len(args)) == childCommand:
			return flagWords, slices.Concat(args, words)
		default:
			args = append(args, words[0])
		}
		words = words[n:]
	}
	return flagWords, args
}

// isLateFlag reports whether a word that follows some arguments is a flag or "--". fits is set if the
// command would accept all words from the first argument on as arguments. Then only the command's own
// flags count, and none in the place of free text.
func (c *Command) isLateFlag(flags *flag.FlagSet, word string, before int, fits bool) bool {
	name, _ := flagName(word)
	switch {
	case fits && before+1 == c.FreeText:
		return false
	case word == "--":
		return true
	case !isFlag(word):
		return false
	case fits:
		return flags.Lookup(name) != nil || name == "h" || name == "help"
	}
	// A mistyped flag gets a suggestion. Negative numbers and PEM blocks are arguments.
	return name != "" && strings.Contains("abcdefghijklmnopqrstuvwxyz", strings.ToLower(name[:1]))
}

// flagName returns the name of a word such as -name or --name=value.
func flagName(word string) (name string, hasValue bool) {
	name, _, hasValue = strings.Cut(strings.TrimPrefix(strings.TrimPrefix(word, "-"), "-"), "=")
	return name, hasValue
}

// flagLength returns the number of words that the flag words[0] and its value take.
func flagLength(flags *flag.FlagSet, words []string) int {
	name, hasValue := flagName(words[0])
	if f := flags.Lookup(name); f == nil || hasValue || isBoolFlag(f) {
		return 1
	}
	return min(2, len(words))
}
