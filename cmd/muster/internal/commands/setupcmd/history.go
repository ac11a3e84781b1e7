package setupcmd

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

const (
	// historyFile lists the revisions of a cluster directory.
	historyFile = "cluster.history"
	// agentHistory is the path of the copy of historyFile in an agent's directory and on the
	// agent's host.
	agentHistory = "setup/history"
)

// history lists the revisions of a cluster directory, oldest first. Each revision is a digest of
// all agents' files. The history is empty for files generated before release 0.6.
//
// A host keeps the history that it last received, and accepts only files whose history continues
// it.
type history []string

func readHistory(path string) (history, error) {
	text, err := readOptional(path)
	return strings.Fields(string(text)), err
}

// includes reports whether other is a prefix of h, or equal to h.
func (h history) includes(other history) bool {
	return len(h) >= len(other) && slices.Equal(h[:len(other)], other)
}

// related reports whether two histories come from copies of one cluster directory, which is the
// case if they begin with the same revision.
func (h history) related(other history) bool {
	return len(h) > 0 && len(other) > 0 && h[0] == other[0]
}

func (h history) save(path string) error {
	if saved, err := readHistory(path); err != nil || slices.Equal(saved, h) {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return atomicfile.Replace(path, unfinishedFile, []byte(strings.Join(h, "\n")+"\n"), 0o600)
}

// recordRevision appends a revision to the history of the cluster directory dir if the agents'
// files have changed. It does nothing for a directory without server addresses, which has no
// history.
func recordRevision(dir string) error {
	d, err := openDeployment(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	h, err := readHistory(d.path(historyFile))
	if err != nil {
		return err
	}
	current, err := d.digest()
	if err != nil {
		return err
	}
	if len(h) == 0 || h[len(h)-1] != current {
		h = append(h, current)
	}
	err = h.save(d.path(historyFile))
	for _, name := range d.agents {
		if err == nil {
			err = h.save(d.path(name, agentHistory))
		}
	}
	return err
}

// digest returns a hash of all agents' files and of the service tokens. The service tokens count
// because they are also installed on hosts.
func (d *deployment) digest() (string, error) {
	all, err := readFiles(d.dir, serviceTokensDir+"/*.token", serviceTokensDir+"/*"+nextSuffix)
	if err != nil {
		return "", err
	}
	for _, name := range d.agents {
		generated, err := readAgentFiles(d.path(name))
		if err != nil {
			return "", err
		}
		all = append(all, generated...)
	}
	digest := sha256.New()
	for _, f := range all {
		if f.name != agentHistory {
			fmt.Fprintf(digest, "%q %d %s", f.name, len(f.content), f.content)
		}
	}
	return fmt.Sprintf("%.8x", digest.Sum(nil)), nil
}
