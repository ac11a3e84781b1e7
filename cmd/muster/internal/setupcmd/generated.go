package setupcmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/charset"
)

// generatedFile has a line for each token secret, with its digest and the time of its generation. The time of
// the secret's own file would change when the directory is copied.
const generatedFile = "cluster.generated"

// recordGenerated records that a secret of the cluster directory dir is new. A record that a crash loses or
// truncates only makes a recovery ask for -restore.
func recordGenerated(dir, secret string) error {
	file, err := os.OpenFile(filepath.Join(dir, generatedFile), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(file, secretDigest(secret), time.Now().UTC().Format(time.RFC3339Nano))
	return errors.Join(err, file.Close())
}

// readGenerated returns the times by digest. Releases before 0.8 recorded none.
func readGenerated(dir string) (map[string]time.Time, error) {
	text, err := os.ReadFile(filepath.Join(dir, generatedFile))
	if err == nil {
		text, err = charset.Decode(text)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("cannot read %s: %w", generatedFile, err)
	}
	times := map[string]time.Time{}
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) == 2 {
			times[fields[0]], _ = time.Parse(time.RFC3339Nano, fields[1])
		}
	}
	return times, nil
}
