package config

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
)

// Load reads, merges and validates all sources. The error has one line for each problem, with its
// source position. Warnings are returned in [Config.Warnings].
func Load(s Sources) (*Config, error) {
	return load(s, thisHost())
}

// Validate checks configuration files and directories, and returns the warnings. Unlike [Load],
// it only warns about TLS files that it cannot open, since the configuration may be meant for
// another host. Files that define only services and checks need no other settings, unless a path
// is a directory. Format is as in [Sources].
//
// Validate runs the same code as Load, so it also finds invalid node IDs, gossip keys, watches and
// owners of Unix sockets. It does not check conditions that can change before the agent starts,
// such as ports in use or the contents of the data directory.
func Validate(paths []string, format string) (warnings []string, err error) {
	return validate(paths, format, thisHost())
}

func validate(paths []string, format string, h host) (warnings []string, err error) {
	h.starts = false
	c, err := load(Sources{Files: paths, Format: format, partial: !slices.ContainsFunc(paths, isDirectory)}, h)
	if err != nil {
		return nil, err
	}
	return append(c.Warnings, c.Notes...), c.CheckServerCredential()
}

func load(s Sources, h host) (*Config, error) {
	if s.Format != "" && s.Format != formatHCL && s.Format != formatJSON {
		return nil, fmt.Errorf("-config-format must be hcl or json, not %q", s.Format)
	}
	errs := &problems{}
	files := &reader{format: s.Format, errs: errs}
	files.read(s.Files, s.origins)

	all := fragment(builtIn, defaults, errs)
	if s.Dev {
		all = merge(all, fragment(builtIn, devDefaults, errs))
	}
	for _, f := range s.emptyFlags {
		errs.warnEmpty(Pos{File: "flag -" + f.name}, f.key.Path)
	}
	lists, others := s.Flags.split()
	all = merge(all, lists)
	var names []string
	for _, in := range s.env.image.distinct(files.inputs) {
		names = append(names, in.path)
		all.addAll(source(in, errs)) // merge would copy all settings once for each file
	}
	all = merge(all, fragment(envLocalConfig, s.env.localConfig, errs))
	all = merge(all, others)
	all = merge(all, s.env.interfaceSettings(others, h, errs))
	all = merge(all, s.env.image.dataSettings(s, all, errs))
	for i, text := range s.HCL {
		all = merge(all, fragment(fmt.Sprintf("-hcl fragment %d", i+1), text, errs))
	}
	if err := errs.err(); err != nil {
		return nil, err
	}

	partial := s.partial && all.onlyDefinitions()
	if partial {
		all = merge(all, fragment(builtIn, devDefaults, errs)) // stand in for the unknown agent settings
	}

	r := &resolver{
		in: all, host: h, errs: errs, partial: partial, socketUnit: s.SocketUnit,
		out: &Config{Dev: s.Dev || partial, Files: names, Warnings: slices.Concat(files.warnings, errs.warnings)},
	}
	s.env.image.chooseAddress(r)
	r.resolve()
	s.env.applyRestartSignal(r)
	s.env.noteReplacedImages(r)
	if err := errs.err(); err != nil {
		if r.text("data_dir") == "" && !r.out.Dev {
			err = noDataDir{err}
		}
		return nil, err
	}
	r.out.warningKinds = errs.kinds
	return r.out, nil
}

// ErrNoDataDir matches the error of a configuration that lacks data_dir, and may therefore be only a part of an agent's.
var ErrNoDataDir = errors.New("data_dir must be set")

// noDataDir wraps the errors of a configuration that lacks data_dir, so that they match
// [ErrNoDataDir].
type noDataDir struct{ error }

func (e noDataDir) Unwrap() []error { return []error{e.error, ErrNoDataDir} }

func isDirectory(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// onlyDefinitions reports whether the sources define services or checks, and set nothing else.
func (f File) onlyDefinitions() bool {
	found := false
	for path, s := range f {
		if path == "services" || path == "checks" {
			found = true
		} else if s.pos.File != builtIn {
			return false
		}
	}
	return found
}

// source parses and decodes a file, and returns its settings. It adds problems to errs.
func source(in input, errs *problems) File {
	root, err := parse(in.path, in.format, in.text)
	if err != nil {
		errs.append(err)
		return nil
	}
	return decode(root, errs)
}

// fragment is like [source] for HCL text. name identifies the text in messages.
func fragment(name, text string, errs *problems) File {
	return source(input{name, formatHCL, []byte(text)}, errs)
}

// split divides the settings from flags into lists of strings and all others. The lists are merged
// before the files, so their elements come first. The others are merged after the files, and so
// override them.
func (f File) split() (lists, others File) {
	lists, others = File{}, maps.Clone(f)
	for path, s := range f {
		if table.paths[path].key.Type == Strings {
			// Every reload starts from these slices, and merging appends to them. Clip them so that
			// an append cannot write into their shared backing arrays.
			s.value, s.elements = slices.Clip(s.value.([]string)), slices.Clip(s.elements)
			lists[path] = s
			delete(others, path)
		}
	}
	return lists, others
}

// CheckFragment returns an error if an agent would reject the settings in text, which is HCL or JSON.
// The settings need not be complete. The error describes the first problem, without its position.
func CheckFragment(text string) error {
	errs, h := &problems{}, thisHost()
	h.starts = false
	all := merge(merge(fragment(builtIn, defaults, errs), fragment(builtIn, devDefaults, errs)), fragment(builtIn, text, errs))
	if errs.err() == nil {
		(&resolver{in: all, host: h, errs: errs, partial: true, out: &Config{Dev: true}}).resolve()
	}
	if first, ok := errors.AsType[positionError](errs.err()); ok {
		return errors.New(first.text)
	}
	return errs.err()
}
