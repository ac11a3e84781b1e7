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

// Output formats.
const (
	formatPretty Format = "pretty" // human-readable
	FormatJSON   Format = "json"   // the API response, indented
)

// Define declares the -format flag.
func (f *Format) Define(flags *flag.FlagSet) {
	*f = formatPretty
	flags.Var(f, "format", "The output `format`: "+strings.Join(f.choices(), " or ")+".")
}

func (f *Format) choices() []string { return []string{string(formatPretty), string(FormatJSON)} }

// String implements [flag.Value].
func (f *Format) String() string { return string(*f) }

// Set implements [flag.Value].
func (f *Format) Set(text string) error {
	switch given := Format(text); given {
	case formatPretty, FormatJSON:
		*f = given
		return nil
	}
	return fmt.Errorf("must be %s, not %q", strings.Join(f.choices(), " or "), text)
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

// NonNil replaces a nil slice with an empty one, which JSON encodes as [].
func NonNil[T any](found []T) []T {
	if found == nil {
		return []T{}
	}
	return found
}
