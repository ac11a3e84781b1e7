package setupcmd

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/muster-sd/muster/internal/text/syntax"
)

// edits holds the new contents of files, by path. Commands compute all edits in memory first, so
// that a file that cannot be edited is reported before the cluster is changed.
type edits map[string][]byte

// prepare changes one file of each named agent in memory. The error names every file that cannot be changed.
func (e edits) prepare(d *deployment, names []string, file string, change func([]byte) ([]byte, error)) error {
	var failures []error
	for _, name := range names {
		path := d.path(name, file)
		text, err := readConfig(path)
		if err == nil {
			e[path], err = change(text)
		}
		if err != nil {
			failures = append(failures, fmt.Errorf("cannot update %s: %w", path, err))
		}
	}
	return errors.Join(failures...)
}

func (e edits) save() error {
	for path, text := range e {
		if err := rewrite(path, func([]byte) []byte { return text }); err != nil {
			return fmt.Errorf("cannot update %s: %w", path, err)
		}
	}
	return nil
}

// setting is an assignment of a scalar or a flat list in an HCL file.
type setting syntax.Assignment

var errNotSet = errors.New("is not set")

// findSetting returns the only assignment to key in the named block, or at the top level if block is empty.
func findSetting(text []byte, block, key string) (setting, error) {
	content := bytes.TrimPrefix(text, []byte("\ufeff"))
	var found []syntax.Pos
	err := syntax.WalkHCL(content, maxNesting, func(path []syntax.Value) error {
		if n := len(path); n > 1 && path[n-1].Key == key && path[n-2].Key == block {
			found = append(found, path[n-1].KeyPos)
		}
		return nil
	})
	switch {
	case err != nil:
		return setting{}, err
	case len(found) == 0:
		return setting{}, fmt.Errorf("%s %w", key, errNotSet)
	case len(found) > 1:
		return setting{}, fmt.Errorf("%s is set %d times", key, len(found))
	}
	if s, ok := syntax.ScanAssignment(content, found[0], len(text)-len(content)); ok {
		return setting(s), nil
	}
	return setting{}, fmt.Errorf("%s must be a string or a list of strings", key)
}

func (s setting) assign(text []byte, value string) []byte {
	return slices.Concat(text[:s.Value], []byte(value), text[s.End:])
}

// stringSetting returns the value of a top-level key, or "".
func stringSetting(text []byte, key string) string {
	s, _ := findSetting(text, "", key)
	return strings.Join(s.Strings, "")
}

// withoutSetting removes an assignment, if it exists.
func withoutSetting(text []byte, block, key string) ([]byte, error) {
	s, err := findSetting(text, block, key)
	if errors.Is(err, errNotSet) {
		return text, nil
	}
	before, after := text[:s.Start], bytes.TrimLeft(text[s.End:], " \t,")
	if line := bytes.TrimRight(before, " \t"); bytes.HasSuffix(line, []byte("\n")) && bytes.HasPrefix(after, []byte("\n")) {
		before, after = line, after[1:]
	}
	return slices.Concat(before, after), err
}

// withServers returns the configuration text with retry_join updated to list the cluster's servers,
// except the server named retired. It preserves comments, host names and ports in the existing
// list.
func (c *cluster) withServers(text []byte, retired string) ([]byte, error) {
	s, err := findSetting(text, "", "retry_join")
	if err != nil {
		return nil, err
	}
	var entries []string
	covered := map[netip.Addr]bool{c.Servers[retired]: true}
	for _, entry := range s.Strings {
		host, _, err := net.SplitHostPort(entry)
		if err != nil {
			host = entry
		}
		if ip, _ := netip.ParseAddr(host); host != retired && !(ip.IsValid() && (host == entry || ip == c.Servers[retired])) {
			entries, covered[ip] = append(entries, strconv.Quote(entry)), true
		}
	}
	for _, ip := range c.addresses() {
		if !covered[ip] {
			entries = append(entries, strconv.Quote(ip.String()))
		}
	}
	list := strings.Join(entries, ", ")
	if s.Comments != nil {
		list = "\n  " + strings.Join(append(s.Comments, list), "\n  ") + "\n"
	}
	text = s.assign(text, "["+list+"]")
	// Parse the result again, because Go quotes some strings differently from HCL.
	_, err = findSetting(text, "", "retry_join")
	return text, err
}
