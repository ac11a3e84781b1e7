package cli

import (
	"flag"
	"fmt"
	"strings"
	"testing"
)

func TestTrueAfterABooleanFlag(t *testing.T) {
	flags := flag.NewFlagSet("", flag.ContinueOnError)
	flags.Bool("client", false, "")
	flags.String("dc", "", "")
	for _, c := range []struct {
		maxArgs    int
		line, want string
	}{
		{0, "-dc north -client true", "[-dc north -client] []"},
		{0, "-client true -dc south", "[-client -dc south] [true]"},
		{0, "-client false", "[-client] [false]"},
		{0, "-client=false true", "[-client=false] [true]"},
		{0, "-dc -client true", "[-dc -client] [true]"},
		{0, "true", "[] [true]"},
		{1, "-client true", "[-client] [true]"},
	} {
		command := Command{MaxArgs: c.maxArgs}
		if got := fmt.Sprint(command.split(flags, strings.Fields(c.line))); got != c.want {
			t.Errorf("%s: got %s, want %s", c.line, got, c.want)
		}
	}
}
