package cli

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"strings"
)

// Format is the value of -format: how a command prints its data.
type Format string

const (
	formatPretty Format = "pretty" // for people
	FormatJSON   Format = "json"   // as the HTTP interface answers, indented
)

func (f *Format) Define(flags *flag.FlagSet) {
	*f = formatPretty
	flags.Var(f, "format", "The `form` of the output: "+strings.Join(f.choices(), " or ")+".")
}

func (f *Format) choices() []string { return []string{string(formatPretty), string(FormatJSON)} }

// String returns the form, for help.
func (f *Format) String() string { return string(*f) }

// Set takes a form that is known.
func (f *Format) Set(text string) error {
	switch given := Format(text); given {
	case formatPretty, FormatJSON:
		*f = given
		return nil
	}
	return fmt.Errorf("it must be %s, not %q", strings.Join(f.choices(), " or "), text)
}

// PrintJSON prints a value as indented JSON.
func PrintJSON(w io.Writer, value any) error {
	text, err := json.MarshalIndent(value, "", "    ")
	if err != nil {
		return fmt.Errorf("cannot print the result as JSON: %w", err)
	}
	_, err = fmt.Fprintf(w, "%s\n", text)
	return err
}

// NonNil is a list that is printed as [] if nothing is in it.
func NonNil[T any](found []T) []T {
	if found == nil {
		return []T{}
	}
	return found
}
