package storecmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

const importNotice = "An import is in progress. The store rejects clients until it is finished or aborted."

var errNotFound = errors.New("it does not exist")

// view holds the flags that all read commands share.
type view struct {
	connection cli.Connection
	format     cli.Format
}

func (v *view) Define(flags *flag.FlagSet) {
	v.connection.DefineServer(flags)
	v.format.Define(flags)
}

// get decodes the response of an endpoint into result.
func (v *view) get(path string, parameters url.Values, result any) error {
	body, err := v.connection.Open(context.Background(), path, parameters)
	if errors.Is(err, api.StatusError{Code: http.StatusNotFound}) {
		return errNotFound
	}
	if err != nil {
		return err
	}
	defer body.Close()
	if err := json.NewDecoder(body).Decode(result); err != nil {
		return fmt.Errorf("cannot decode the response: %w", err)
	}
	return nil
}

// show prints the response of an endpoint as JSON, or passes it to pretty.
func show[T any](v *view, out io.Writer, path string, parameters url.Values, pretty func(*T)) error {
	var raw json.RawMessage
	if err := v.get(path, parameters, &raw); err != nil {
		return err
	}
	if v.format == cli.FormatJSON {
		return cli.PrintJSON(out, raw)
	}
	var value T
	if err := json.Unmarshal(raw, &value); err != nil {
		return fmt.Errorf("cannot decode the response: %w", err)
	}
	pretty(&value)
	return nil
}

// listView holds the flags of the commands that print a list.
type listView struct {
	view
	limit uint
}

func (v *listView) Define(flags *flag.FlagSet) {
	v.view.Define(flags)
	flags.UintVar(&v.limit, "limit", 0, "Print at most this `count` of entries. Default: all.")
}

// items returns the elements of an array field from all pages of an endpoint.
func (v *listView) items(path string, parameters url.Values, field string) ([]json.RawMessage, error) {
	all := []json.RawMessage{}
	for {
		if v.limit > 0 {
			parameters.Set("limit", strconv.FormatUint(uint64(v.limit)-uint64(len(all)), 10))
		}
		var page map[string]json.RawMessage
		if err := v.get(path, parameters, &page); err != nil {
			return nil, err
		}
		var items []json.RawMessage
		var next string
		if err := errors.Join(json.Unmarshal(page[field], &items), json.Unmarshal(page["Next"], &next)); err != nil {
			return nil, fmt.Errorf("cannot decode the response: %w", err)
		}
		all = append(all, items...)
		after, err := url.QueryUnescape(next)
		if after == "" || (v.limit > 0 && uint(len(all)) >= v.limit) {
			return all, err
		}
		parameters.Set("after", after)
	}
}

// table describes how to print the elements of a list.
type table[T any] struct {
	header []string
	row    func(*T) []any
	// brief prints only the first column, without the header.
	brief bool
}

func (t table[T]) print(out io.Writer, format cli.Format, items []json.RawMessage) error {
	if format == cli.FormatJSON {
		return cli.PrintJSON(out, items)
	}
	rows := [][]string{t.header}
	for _, raw := range items {
		var item T
		if err := json.Unmarshal(raw, &item); err != nil {
			return fmt.Errorf("cannot decode the response: %w", err)
		}
		if row := cells(t.row(&item)); t.brief {
			fmt.Fprintln(out, row[0])
		} else {
			rows = append(rows, row)
		}
	}
	if !t.brief {
		cli.PrintTable(out, rows, cli.TableGap)
	}
	return nil
}

// cells formats values for a table. It escapes control characters and invalid UTF-8.
func cells(values []any) []string {
	row := make([]string, len(values))
	for i, value := range values {
		row[i] = cli.Printable(fmt.Sprint(value))
		if row[i] == "" {
			row[i] = "-"
		}
	}
	return row
}

// printFields prints pairs of a name and a value.
func printFields(out io.Writer, fields [][]any) {
	rows := make([][]string, len(fields))
	for i, field := range fields {
		rows[i] = cells(field)
	}
	cli.PrintTable(out, rows, cli.WideGap)
}

// valueView holds the flags of the commands that print a value.
type valueView struct {
	view
	detailed, raw bool
}

func (v *valueView) Define(flags *flag.FlagSet) {
	v.view.Define(flags)
	flags.BoolVar(&v.detailed, "detailed", false, "Also print the metadata.")
	flags.BoolVar(&v.raw, "raw", false, "Print the exact bytes, without escaping or a final newline.")
}

func (v *valueView) checkFlags() error {
	if v.raw && (v.detailed || v.format == cli.FormatJSON) {
		return errors.New("-raw cannot be combined with -detailed or -format=json")
	}
	return nil
}

// print prints a value. Unless -raw is set, it escapes what a terminal could interpret.
func (v *valueView) print(out io.Writer, value []byte, metadata [][]any) {
	switch {
	case v.raw:
		fmt.Fprintf(cli.Verbatim(out), "%s", value)
	case v.detailed:
		printFields(out, append(metadata, []any{"Value", string(value)}))
	default:
		for line := range bytes.Lines(value) {
			fields := bytes.Split(bytes.TrimSuffix(line, []byte("\n")), []byte("\t"))
			for i, field := range fields {
				fields[i] = []byte(cli.Printable(string(field)))
			}
			fmt.Fprintf(out, "%s\n", bytes.Join(fields, []byte("\t")))
		}
	}
}

// failed adds the failed action to err, which may be nil.
func failed(err error, action string, args ...any) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("cannot %s: %w", fmt.Sprintf(action, args...), err)
}
