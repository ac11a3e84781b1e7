package config

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/muster-sd/muster/internal/incident"
)

// Sources lists where settings come from. Later sources override earlier ones: the defaults,
// the -dev defaults, list flags, files, CONSUL_LOCAL_CONFIG, other flags, and HCL fragments.
// Lists are concatenated, and maps are merged by key.
type Sources struct {
	// Dev applies the defaults of development mode (-dev).
	Dev bool
	// Flags holds the settings from command-line flags, and may be nil. See [RegisterFlags].
	Flags File
	// emptyFlags lists the flags that were ignored because their value is empty.
	emptyFlags []*flagValue
	// Files holds the paths of configuration files and directories, in command-line order.
	Files []string
	// origins holds, for each element of Files, the flag that named it. It is empty if the paths
	// did not come from flags.
	origins []string
	// HCL holds configuration fragments in HCL, from the -hcl flag.
	HCL []string
	// Format forces the format of all files to "hcl" or "json". If it is empty, each file's
	// extension selects the format.
	Format string
	// SocketUnit is set if a systemd socket unit has passed sockets to the agent. Such a unit can
	// combine a wildcard address with other addresses, which the agent cannot bind itself.
	SocketUnit bool
	// partial accepts files that define only services and checks.
	partial bool
	// env holds the environment variables that affect the configuration. [Flags.Sources] sets it.
	env environment
}

// input is a file that was read.
type input struct {
	path, format string
	text         []byte
}

// reader reads configuration files and directories, and collects their contents in inputs.
type reader struct {
	format   string
	inputs   []input
	errs     *problems
	warnings []string
	// noFormatFlag is set if the command has no -config-format flag, so that the warning about a
	// skipped file does not mention that flag.
	noFormatFlag bool
}

// read appends the files that paths name, directly or as directories, to r.inputs in order.
func (r *reader) read(paths, origins []string) {
	for i, path := range paths {
		info, err := os.Stat(path)
		switch {
		case err != nil && i < len(origins):
			r.errs.append(fmt.Errorf("flag %s: cannot read configuration: %w", origins[i], err))
		case err != nil:
			r.errs.append(fmt.Errorf("cannot read configuration: %w", err))
		case info.IsDir():
			r.directory(path)
		default:
			r.file(path)
		}
	}
}

// directory reads the configuration files in a directory, in the order of their names. It skips
// subdirectories.
func (r *reader) directory(path string) {
	entries, err := os.ReadDir(path)
	if err != nil {
		r.errs.append(fmt.Errorf("cannot read configuration: %w", err))
		return
	}
	for _, entry := range entries {
		file := filepath.Join(path, entry.Name())
		if isHelperFile(entry.Name()) {
			continue
		}
		info, err := os.Stat(file)
		switch {
		case err != nil:
			r.errs.append(fmt.Errorf("cannot read configuration: %w", err))
		case info.IsDir():
		case !info.Mode().IsRegular():
			r.warnings = append(r.warnings, r.errs.classify(incident.ConfigIgnored, fmt.Sprintf("%s is skipped: it is not a regular file", file)))
		case r.format == "" && formatOf(file) == "":
			warning := file + " is skipped: its extension is not .hcl or .json"
			if !r.noFormatFlag {
				warning += ", and -config-format is not set"
			}
			r.warnings = append(r.warnings, r.errs.classify(skippedKind(file), warning))
		default:
			r.file(file)
		}
	}
}

// skippedKind returns the kind of the warning about a skipped file. A file that was probably meant
// as configuration, such as a .yaml file, is a worse problem than a README.
func skippedKind(file string) incident.Kind {
	for _, suffix := range []string{".conf", ".cfg", ".yaml", ".yml", ".hcl.txt"} {
		if strings.HasSuffix(file, suffix) {
			return incident.ConfigBroken
		}
	}
	return incident.ConfigIgnored
}

// isHelperFile reports whether name is a helper file that Emacs (.#a.hcl) or macOS (._a.hcl)
// creates next to another file. Such a file has the extension of a configuration file, but contains
// no configuration.
func isHelperFile(name string) bool {
	return strings.HasPrefix(name, ".#") || strings.HasPrefix(name, "._")
}

func (r *reader) file(path string) {
	format := cmp.Or(r.format, formatOf(path))
	switch {
	case format == "":
		r.errs.append(fmt.Errorf("%s: the file extension must be .hcl or .json unless -config-format is set", path))
		return
	case len(r.inputs) == MaxFiles:
		r.errs.append(fmt.Errorf("%s: more than %d configuration files", path, MaxFiles))
		return
	}
	text, err := readFile(path)
	if err != nil {
		r.errs.append(fmt.Errorf("cannot read configuration: %w", err))
		return
	}
	r.inputs = append(r.inputs, input{path, format, text})
}

// readFile returns the contents of a file. It reads at most [MaxFileSize]+1 bytes, so that the
// caller can detect a file that is too large.
func readFile(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, MaxFileSize+1))
}

func formatOf(path string) string {
	switch strings.ToLower(filepath.Ext(path)) {
	case ".hcl":
		return formatHCL
	case ".json":
		return formatJSON
	}
	return ""
}
