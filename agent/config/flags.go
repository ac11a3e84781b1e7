package config

import (
	"flag"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Flags are the command-line flags of an agent.
type Flags struct {
	dev    bool
	files  []string
	named  []string // for each element of files, the flag that gave it
	hcl    []string
	format string
	values File
	empty  []*flagValue // flags that were ignored because their value is empty
}

// RegisterFlags adds the agent's flags to fs. These are the flags declared in the key table, and
// flags such as -config-file that name further sources. The result is filled in when fs parses the
// command line.
func RegisterFlags(fs *flag.FlagSet) *Flags {
	f := &Flags{values: File{}}
	fs.BoolVar(&f.dev, "dev", false, "run an in-memory development server on the loopback address; if you also give an address to join, the server waits to join that cluster instead of starting its own")
	addFile := func(name string) func(string) error {
		return func(path string) error {
			f.files, f.named = append(f.files, path), append(f.named, "-"+name)
			return nil
		}
	}
	fs.Func("config-file", "configuration `file` to load; may be repeated", addFile("config-file"))
	fs.Func("config-dir", "`directory` of .hcl and .json configuration files to load; may be repeated", addFile("config-dir"))
	fs.Func("hcl", "configuration as an HCL `fragment`; may be repeated", func(text string) error {
		f.hcl = append(f.hcl, text)
		return nil
	})
	fs.StringVar(&f.format, "config-format", "", "`format` of all configuration files, hcl or json, regardless of their extensions")
	builtInValues := fragment(builtIn, defaults, &problems{})
	for i := range keys {
		if k := &keys[i]; k.Flag != "" {
			for _, name := range spellings(k.Flag) {
				fs.Var(&flagValue{key: k, name: name, into: f}, name, k.usage())
				fs.Lookup(name).DefValue = k.flagDefault(builtInValues)
			}
		}
	}
	return f
}

// usage returns the help text of the key's flag. For an unsupported key, the text also says that it
// is not supported.
func (k *Key) usage() string {
	target := k
	if k.New != "" {
		target = table.paths[k.New].key
	}
	switch target.Support {
	case Later, Refused:
		if !strings.Contains(k.Usage, "not supported") {
			return k.Usage + "; not supported yet"
		}
	}
	return k.Usage
}

// flagDefault returns the default that the help shows for a flag, or "" if there is none.
func (k *Key) flagDefault(builtInValues File) string {
	switch k.Path {
	case "advertise_addr":
		return "the -bind address, or the host's private address if that is 0.0.0.0"
	case "advertise_addr_wan":
		return "the -advertise address"
	case "serf_lan", "serf_wan":
		return "the -bind address"
	}
	if s, ok := builtInValues[k.Path]; ok {
		return strings.TrimSuffix(fmt.Sprint(s.value), ".") // the domain ends in a dot
	}
	return ""
}

// spellings returns the accepted names of a flag: name itself and, if it contains underscores, the
// variant with dashes.
func spellings(name string) []string {
	if dashed := strings.ReplaceAll(name, "_", "-"); dashed != name {
		return []string{name, dashed}
	}
	return []string{name}
}

// Sources returns the sources that the command line and the environment specify.
func (f *Flags) Sources() Sources {
	s := Sources{Dev: f.dev, Flags: f.values, emptyFlags: f.empty, Files: f.files, origins: f.named, HCL: f.hcl, Format: f.format, env: readEnvironment()}
	return s.env.image.addDirectories(s)
}

// flagValue is a flag that sets a key.
type flagValue struct {
	key  *Key
	name string
	into *Flags
}

// String implements [flag.Value]. [RegisterFlags] sets the default that the help shows.
func (v *flagValue) String() string { return "" }

// IsBoolFlag tells the flag package whether the flag may be given without a value.
func (v *flagValue) IsBoolFlag() bool { return v.key != nil && v.key.Type == Bool }

// HelpGroup returns the heading under which the help lists this flag by name only. It returns ""
// for a flag that the help describes in full.
func (v *flagValue) HelpGroup() string {
	switch {
	case v.key.Support != Works:
		return "Ignored or unsupported flags of Consul"
	case v.key.New != "" || strings.Contains(v.name, "_"):
		return "Aliases"
	}
	return ""
}

// Set implements [flag.Value]. It parses and validates the flag's value, and stores it as a
// setting.
func (v *flagValue) Set(text string) error {
	if (text == "" && v.key.ignoresEmpty()) || v.key.ignoresElement(text) {
		v.into.empty = append(v.into.empty, v)
		return nil
	}
	value, err := v.parse(text)
	if err != nil {
		return err
	}
	if fault := v.key.fault(value); fault != "" {
		return fmt.Errorf("it %s", fault)
	}
	place := Pos{File: "flag -" + v.name}
	s := setting{pos: place, written: v.key.Path, value: value}
	switch value := value.(type) {
	case []string:
		s.elements = []Pos{place}
	case map[string]string:
		s.entries = map[string]Pos{}
		for name := range value {
			s.entries[name] = place
		}
	}
	v.into.values.add(v.key, s)
	return nil
}

func (v *flagValue) parse(text string) (any, error) {
	switch v.key.Type {
	case Bool:
		yes, err := strconv.ParseBool(text)
		if err != nil {
			return nil, fmt.Errorf("it must be true or false")
		}
		return yes, nil
	case Int:
		i, err := strconv.Atoi(text)
		if err != nil {
			return nil, fmt.Errorf("it must be an integer")
		}
		return i, nil
	case Duration:
		d, err := time.ParseDuration(text)
		if err != nil || d < 0 {
			return nil, fmt.Errorf("it must be a duration such as 90s or 1h30m")
		}
		return d, nil
	case Strings:
		return []string{text}, nil
	case StringMap:
		key, value, ok := strings.Cut(text, ":")
		if !ok {
			return nil, fmt.Errorf("it must have the form key:value")
		}
		return map[string]string{key: value}, nil
	default:
		return text, nil
	}
}
