package config

import (
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/muster-sd/muster/internal/incident"
)

// image is the root directory of Muster's container image, or "" if the agent does not run in that
// image. In the image, the agent uses by default the configuration and data directories that
// deployments written for Consul's image expect.
type image string

func (i image) path(name string) string { return filepath.Join(string(i), name) }

// addDirectories puts the image's configuration directories before the paths of the command line.
func (i image) addDirectories(s Sources) Sources {
	if i == "" {
		return s
	}
	add := func(dir string, replaces func(path, dir string) bool) {
		replaced := slices.ContainsFunc(s.Files, func(path string) bool { return replaces(absolutePath(path), dir) })
		if !replaced && pathExists(dir) {
			s.Files = append([]string{dir}, s.Files...)
			s.origins = append([]string{"-config-dir"}, s.origins...)
		}
	}
	// Skip /config if the command line names a path inside it. Several agents can then share that
	// directory, and each load only its own file.
	add(i.path("config"), isWithin)
	add(i.path("consul/config"), func(path, dir string) bool { return path == dir })
	return s
}

// distinct removes duplicate files from inputs, keeping the last occurrence of each. A file is read
// twice if a flag names it and it is also in one of the image's configuration directories.
func (i image) distinct(inputs []input) []input {
	if i == "" {
		return inputs
	}
	var kept []input
	seen := map[string]bool{}
	for _, in := range slices.Backward(inputs) {
		if path := absolutePath(in.path); !seen[path] {
			seen[path] = true
			kept = append(kept, in)
		}
	}
	slices.Reverse(kept)
	return kept
}

// dataSettings returns the data_dir setting for an agent that runs in the container image. It
// returns nil outside the image, or if -data-dir or -dev is given.
func (i image) dataSettings(s Sources, all File, errs *problems) File {
	const key = "data_dir"
	if _, flagged := s.Flags[key]; i == "" || s.Dev || flagged {
		return nil
	}
	configured, _ := all[key].value.(string)
	dir := i.dataDir(configured)
	if configured != "" && absolutePath(configured) != dir {
		errs.warnAs(incident.ConfigIgnored, all[key].pos, "data_dir = %q is ignored in favor of the container's volume %s; use the flag -data-dir to select another directory", configured, dir)
	}
	return File{key: setting{pos: Pos{File: "the container image"}, written: key, value: dir}}
}

// dataDir chooses among the configured directory, /data and /consul/data. It prefers a directory
// that already holds an agent's data, then one on a mounted volume, and falls back to /data. A
// container that is upgraded to a new image therefore never starts without its old state.
func (i image) dataDir(configured string) string {
	var first []string
	if configured != "" {
		first = []string{absolutePath(configured)}
	}
	own, consul := i.path("data"), i.path("consul/data")
	for _, dir := range append(first, own, consul) {
		if pathExists(filepath.Join(dir, "format")) || pathExists(filepath.Join(dir, "node-id")) {
			return dir
		}
	}
	for _, dir := range append(first, consul) {
		if i.onVolume(dir) {
			return dir
		}
	}
	return own
}

// onVolume reports whether a path is on a mount other than the container's root.
func (i image) onVolume(path string) bool {
	mounts, _ := os.ReadFile(i.path("proc/self/mounts"))
	for line := range strings.Lines(string(mounts)) {
		fields := strings.Fields(line)
		if len(fields) > 1 && fields[1] != "/" && isWithin(path, i.path(strings.ReplaceAll(fields[1], `\040`, " "))) {
			return true
		}
	}
	return false
}

// chooseAddress lets a server with bootstrap_expect = 1 start in a container that has several
// private addresses, by advertising the first. All other agents still need an explicit address,
// because a wrong guess could split the cluster.
func (i image) chooseAddress(r *resolver) {
	if expected, _ := r.in["bootstrap_expect"].value.(int); i == "" || expected != 1 {
		return
	}
	addresses := r.host.addresses
	r.host.addresses = func() ([]netip.Addr, error) {
		all, err := addresses()
		private := unique(all, privateIPv4)
		if len(private) < 2 || r.isUserSet("advertise_addr") || r.out.BindAddr != netip.IPv4Unspecified() {
			return all, err
		}
		r.note("advertise_addr", " is not set; advertising the first of this container's addresses (%s)", names(private))
		return private[:1], err
	}
}

func absolutePath(path string) string {
	if absolute, err := filepath.Abs(path); err == nil {
		return absolute
	}
	return path
}

func isWithin(path, dir string) bool {
	return path == dir || strings.HasPrefix(path, dir+string(filepath.Separator))
}

func pathExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
