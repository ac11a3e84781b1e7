package snapshotcmd

import (
	"bufio"
	"errors"
	"flag"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/kv"
)

// damagedHint is the advice for a corrupt snapshot.
const damagedHint = "It cannot be restored: use an earlier snapshot, " +
	"or save a new one from a running server (muster snapshot save -stale)"

// readSnapshot reads and verifies a snapshot.
func readSnapshot[T any](path string, stdin io.Reader, read func(io.Reader) (state.SnapshotFileMeta, T, error)) (meta state.SnapshotFileMeta, content T, err error) {
	file, err := openSnapshot(path, stdin)
	if err != nil {
		return meta, content, err
	}
	defer file.Close()
	meta, content, err = read(file)
	if err != nil {
		what := "cannot be used: " + err.Error()
		if fault, ok := errors.AsType[*state.SnapshotFileFault](err); ok {
			what = fault.What
		}
		return meta, content, fmt.Errorf("the snapshot %s %s. %s", path, what, damagedHint)
	}
	return meta, content, nil
}

// ReadKeys verifies a snapshot file, which is stdin for the path "-", and returns the selected KV entries in key order.
func ReadKeys(path string, stdin io.Reader, selects func(key string) bool) ([]*kv.Entry, error) {
	_, entries, err := readSnapshot(path, stdin, func(file io.Reader) (state.SnapshotFileMeta, []*kv.Entry, error) {
		return state.SnapshotFileKeys(file, selects)
	})
	return entries, err
}

func inspectCommand() *cli.Command {
	return &cli.Command{
		Name:      "inspect",
		Summary:   "Verify a snapshot file and summarize its contents",
		Arguments: "FILE",
		MinArgs:   1,
		MaxArgs:   1,
		Details: `Works offline. Verifies all checksums, so success means that the file can be restored.
The Index field of the output is the index of the saved state. Of two snapshots from the
same cluster, the one with the higher index is newer. Use - to read from standard input.`,
		Examples: []cli.Example{
			{Description: "Show counts and sizes by type", Line: "muster snapshot inspect backup.snap"},
			{Description: "Show the space used by each key prefix", Line: "muster snapshot inspect -kvdetails -kvdepth=1 backup.snap"},
		},
		New: func() cli.Runner { return &inspectRunner{} },
	}
}

type inspectRunner struct {
	format  cli.Format
	options state.InspectOptions
}

func (r *inspectRunner) Define(flags *flag.FlagSet) {
	r.format.Define(flags)
	flags.BoolVar(&r.options.Keys, "kvdetails", false, "Also show counts and sizes by key prefix.")
	flags.IntVar(&r.options.Depth, "kvdepth", 2, "The `count` of key path segments to group by, for -kvdetails.")
	flags.StringVar(&r.options.Filter, "kvfilter", "", "Include only keys with this `prefix`, for -kvdetails.")
}

func (r *inspectRunner) Run(streams cli.Streams, args []string) error {
	switch {
	case r.options.Depth < 1:
		return fmt.Errorf("-kvdepth must be at least 1, got %d", r.options.Depth)
	case r.options.Filter != "" && !r.options.Keys:
		return fmt.Errorf("-kvfilter requires -kvdetails")
	}
	meta, found, err := readSnapshot(args[0], streams.In, func(file io.Reader) (state.SnapshotFileMeta, state.Inspection, error) {
		return state.InspectSnapshotFile(file, r.options)
	})
	if err != nil {
		return err
	}
	if r.format == cli.FormatJSON {
		return cli.PrintJSON(streams.Out, inspected(meta, found))
	}
	out := bufio.NewWriter(streams.Out)
	printInspection(out, meta, found, r.options.Keys)
	return out.Flush()
}

func printInspection(w io.Writer, meta state.SnapshotFileMeta, found state.Inspection, keys bool) {
	cli.PrintTable(w, [][]string{
		{" ID", meta.ID},
		{" Size", strconv.FormatInt(meta.Size, 10)},
		{" Index", strconv.FormatUint(meta.Index, 10)},
		{" Term", strconv.FormatUint(meta.Term, 10)},
		{" Version", strconv.Itoa(meta.Version)},
	}, cli.WideGap)
	printAmounts(w, "Type", found.Types)
	if keys {
		printAmounts(w, "Key Name", found.Keys)
	}
	fmt.Fprintf(w, "\n Taken at %s in datacenter %q by Muster %s, of cluster %s.\n",
		meta.At.UTC().Format(time.RFC3339), meta.Datacenter, meta.Muster, meta.Cluster)
	if servers := meta.Configuration.Servers; len(servers) > 0 {
		ids := make([]string, len(servers))
		for i, s := range servers {
			ids[i] = s.ID
		}
		fmt.Fprintf(w, " Servers at that time: %s.\n", strings.Join(ids, ", "))
	}
	fmt.Fprintln(w, " All checksums are valid: the snapshot can be restored.")
}

// printAmounts prints a table of counts and sizes, with a total.
func printAmounts(w io.Writer, heading string, amounts []state.Amount) {
	rows := [][]string{{" " + heading, "Count", "Size"}, {" ----", "----", "----"}}
	total := int64(0)
	for _, a := range amounts {
		rows = append(rows, []string{" " + printable(a.Name), strconv.Itoa(a.Count), byteSize(a.Size)})
		total += a.Size
	}
	rows = append(rows, []string{" ----", "----", "----"}, []string{" Total", "", byteSize(total)})
	fmt.Fprintln(w)
	cli.PrintTable(w, rows, cli.WideGap)
}

// printable quotes a name if it contains special characters.
func printable(name string) string {
	quoted := strconv.Quote(name)
	if quoted[1:len(quoted)-1] == name {
		return name
	}
	return quoted
}

// byteSize formats a size in binary units as one word, such as "4.4KB", so that scripts can split
// the table at spaces.
func byteSize(n int64) string {
	return strings.NewReplacer(" ", "", "i", "").Replace(humanize.IBytes(uint64(n)))
}

// inspectionJSON is the JSON output of inspect.
type inspectionJSON struct {
	Meta struct {
		ID      string
		Size    int64
		Index   uint64
		Term    uint64
		Version int
	}
	Stats       []amountJSON
	StatsKV     []amountJSON
	TotalSize   int64
	TotalSizeKV int64
	// Muster is the Muster-specific metadata.
	Muster state.SnapshotFileMeta
}

type amountJSON struct {
	Name  string
	Sum   int64
	Count int
}

func inspected(meta state.SnapshotFileMeta, found state.Inspection) *inspectionJSON {
	out := &inspectionJSON{Muster: meta}
	out.Meta.ID, out.Meta.Size, out.Meta.Index, out.Meta.Term, out.Meta.Version = meta.ID, meta.Size, meta.Index, meta.Term, meta.Version
	out.Stats, out.TotalSize = amountsJSON(found.Types)
	out.StatsKV, out.TotalSizeKV = amountsJSON(found.Keys)
	return out
}

func amountsJSON(amounts []state.Amount) (list []amountJSON, total int64) {
	list = []amountJSON{}
	for _, a := range amounts {
		list = append(list, amountJSON{Name: a.Name, Sum: a.Size, Count: a.Count})
		total += a.Size
	}
	return list, total
}

func decodeCommand() *cli.Command {
	return &cli.Command{
		Name:      "decode",
		Summary:   "Print the contents of a snapshot file as JSON lines",
		Arguments: "FILE",
		MinArgs:   1,
		MaxArgs:   1,
		Details: `Works offline. Each line is {"Type":...,"Data":...}. Nodes, services and checks each have
their own Type here, whereas "muster snapshot inspect" counts them together under the
type Register. Secrets, including ACL tokens, are not redacted.`,
		Examples: []cli.Example{
			{Description: "List all key names", Line: `muster snapshot decode backup.snap | jq -r 'select(.Type == "KV").Data.Key'`},
		},
		New: func() cli.Runner { return decodeRunner{} },
	}
}

type decodeRunner struct{}

func (decodeRunner) Define(*flag.FlagSet) {}

func (decodeRunner) Run(streams cli.Streams, args []string) error {
	_, view, err := readSnapshot(args[0], streams.In, func(file io.Reader) (state.SnapshotFileMeta, *state.View, error) {
		return state.VerifySnapshotFile(file, nil)
	})
	if err != nil {
		return err
	}
	out := bufio.NewWriter(streams.Out)
	if err := view.WriteJSON(out); err != nil {
		return fmt.Errorf("cannot print the snapshot %s: %w", args[0], err)
	}
	return out.Flush()
}
