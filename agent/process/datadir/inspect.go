package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// Names of the files with gossip keys in [Dir.Gossip].
const (
	// KeyringFile has the gossip keys. Once it exists, it takes precedence over the encrypt setting.
	KeyringFile = "local.keyring"
	// LoneKeyFile has the key of a server that has not met another agent yet.
	LoneKeyFile = "lone.keyring"
)

// Contents describes a data directory to a command that does not run its agent.
type Contents struct {
	// Used is set if an agent has run in the directory, and Server if a server has.
	Used, Server bool
	// GossipKeys are the keys that the agent has saved.
	GossipKeys [][]byte
}

// Inspect reads a data directory without locking or changing it. The directory need not exist.
func Inspect(path string) (Contents, error) {
	if _, err := os.Stat(filepath.Join(path, nodeIDFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Contents{}, err
	}
	d := Dir{path: path, shared: isConsulClient(path)}
	c := Contents{Server: d.HasServer()}
	c.Used = c.Server || exists(path, nodeIDFile)
	for _, name := range []string{KeyringFile, LoneKeyFile} {
		file := filepath.Join(d.Gossip(), name)
		keys, err := readKeyring(file)
		if err != nil {
			return c, fmt.Errorf("cannot read the gossip keys in %s: %w", file, err)
		}
		c.GossipKeys = append(c.GossipKeys, keys...)
	}
	return c, nil
}
