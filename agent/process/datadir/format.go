package datadir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// These are the contents of the format file, which identifies the layout of the data directory. A
// server's directory changes to serverFormat when its Raft log moves from raft.db to separate
// files. Older releases refuse that format, which matters because they would find no log in raft.db
// and start with an empty one.
const (
	diskFormat   = "muster 1\n"
	serverFormat = "muster 2\n"
)

// sharedFormat is the content of the format file in a data directory that was taken over from a
// Consul client. Earlier Muster releases reject this format. Without that, they would use the
// gossip keys that Consul has left in the directory.
const sharedFormat = "muster 1 consul-client\n"

const consulAdvice = `only a client agent can take over a Consul client's directory. ` +
	`Give a server a separate data directory, and copy the data with "muster migrate consul"`

// checkFormat returns an error unless this release can use the directory. A directory without a
// format file may contain unrelated files, but not the state of another program.
func checkFormat(path string) error {
	b, err := os.ReadFile(filepath.Join(path, formatFile))
	if err == nil {
		if string(b) == diskFormat || string(b) == serverFormat {
			return nil
		}
		if string(b) == sharedFormat {
			return fmt.Errorf("the data directory %s was taken over from Consul: %s", path, consulAdvice)
		}
		return fmt.Errorf("the data directory %s has the format %q, but this version supports %q and %q: use the Muster version that wrote it, or another data directory",
			path, strings.TrimSpace(string(b)), strings.TrimSpace(diskFormat), strings.TrimSpace(serverFormat))
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cannot read the data directory: %w", err)
	}
	program, sign := findForeignState(path)
	if sign == "" {
		return nil
	}
	if own := findMusterFile(path); own != "" && program == "Consul" && sign != consulOnlyFile {
		return fmt.Errorf("the data directory %s belongs to Muster (it has %q), but its file %q is missing, so its format is unknown. "+
			"If this version or an older one wrote it, restore the file: echo %s > %q",
			path, own, formatFile, strings.TrimSpace(serverFormat), filepath.Join(path, formatFile))
	}
	if wasEmptied(path) {
		return fmt.Errorf("the data directory %s was deleted or unmounted while Muster ran: it has only the files that the agent wrote afterwards. "+
			"Mount it again, or, if its contents are lost, empty it to start as a new member. A server then gets the data from the leader; "+
			"if the other servers cannot elect one, see \"muster operator raft recover -h\", and if there are none, restore a snapshot", path)
	}
	advice := "use a separate data directory and migrate the data through the API"
	switch program {
	case "Consul":
		advice = consulAdvice
	case "ZooKeeper":
		advice = `use a separate data directory, and copy the znodes with "muster zookeeper import" before you start the applications`
	}
	return fmt.Errorf("the data directory %s belongs to %s (it has %q, but no file %q); Muster cannot read it and has not modified it: %s",
		path, program, sign, formatFile, advice)
}

// foreignMarkers lists the paths, relative to a data directory, at which other programs keep their
// state. Logs, certificates and other files that operators keep there are deliberately not listed.
var foreignMarkers = []struct{ program, path string }{
	{"Vault", "vault.db"}, // checked before Consul, because both have a raft directory
	{"Consul", consulOnlyFile},
	{"Consul", "server_metadata.json"},
	{"Consul", "raft"},
	{"Consul", "serf"},
	{"Nomad", "server/raft"},
	{"Nomad", "client/state.db"},
	{"etcd", "member/wal"},
	{"ZooKeeper", "version-2"},
}

// consulOnlyFile is a file that Consul writes and Muster does not. The other names in Consul's
// directory are also used by Muster.
const consulOnlyFile = "checkpoint-signature"

// findMusterFile returns the relative path of a file in the directory that only Muster writes, or
// "" if there is none.
func findMusterFile(path string) string {
	for _, sign := range []string{lockFile, "raft/wal/segments"} {
		if about, err := os.Stat(filepath.Join(path, filepath.FromSlash(sign))); err == nil && about.Mode().IsRegular() {
			return sign
		}
	}
	return ""
}

// wasEmptied reports whether a directory without a format file was deleted or unmounted while
// Muster was running. Such a directory has no node ID, but has Muster's list of gossip members,
// which the running agent wrote again.
func wasEmptied(path string) bool {
	const magic = "muster gossip "
	file, err := os.Open(filepath.Join(path, serfDir, "local.snapshot"))
	if err != nil {
		return false
	}
	defer file.Close()
	head, _ := io.ReadAll(io.LimitReader(file, int64(len(magic))))
	return string(head) == magic && !exists(path, consulOnlyFile) && !exists(path, nodeIDFile)
}

// findForeignState returns the name of another program that has state in the directory, and the
// path that shows this. Both are empty if there is no such state.
func findForeignState(path string) (program, sign string) {
	for _, s := range foreignMarkers {
		at := filepath.Join(path, filepath.FromSlash(s.path))
		about, err := os.Stat(at)
		if err != nil {
			continue
		}
		if about.IsDir() && !holdsAnything(at) {
			continue
		}
		return s.program, s.path
	}
	return "", ""
}
