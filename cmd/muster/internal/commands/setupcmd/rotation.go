package setupcmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/muster-sd/muster/agent/certs/issue"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/keyfiles"
	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

// rotationFile records the progress of a CA rotation. After the last phase, it contains no keys.
const rotationFile = "ca-rotation.json"

// rotation is the content of rotationFile. It holds both CAs, so that each phase can be repeated
// wherever it was interrupted.
type rotation struct {
	Done     string // the last complete phase
	Begun    string `json:",omitempty"` // the last phase that has started
	Old, New issue.Pair

	dir, domain string
}

func readRotation(dir, domain string) (*rotation, error) {
	r, path := &rotation{dir: dir, domain: domain}, filepath.Join(dir, rotationFile)
	text, err := readConfig(path)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(text, r); err != nil {
		return nil, fmt.Errorf("%s is invalid: %w", path, err)
	}
	return r, nil
}

func (r *rotation) save(done string) error {
	r.Done = done
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return atomicfile.Replace(filepath.Join(r.dir, rotationFile), unfinishedFile, text, 0o600)
}

// begin creates and saves the new CA, unless an interrupted earlier run has already done so.
func (r *rotation) begin() error {
	if r.New.Key != nil {
		return nil
	}
	old, err := keyfiles.ForCA(r.domain).In(r.dir).CA()
	if err != nil {
		return err
	}
	next, err := issue.NewAuthority(issue.AuthorityOptions{Domain: r.domain})
	if err != nil {
		return err
	}
	r.Old, r.New = old.Pair, next.Pair
	return r.save("")
}

func (r *rotation) trust() error {
	if err := r.begin(); err != nil {
		return err
	}
	next := parseBundle(r.New.Certificate)
	if err := r.changeTrust(func(b bundle) bundle { return slices.Concat(b.without(next), next) }); err != nil {
		return err
	}
	return r.save("trust")
}

func (r *rotation) issue(streams cli.Streams, days int) error {
	old, oldErr := issue.ReadAuthority(r.Old)
	next, err := issue.ReadAuthority(r.New)
	if err = errors.Join(oldErr, err); err != nil {
		return fmt.Errorf("%s is invalid: %w", filepath.Join(r.dir, rotationFile), err)
	}
	own := keyfiles.ForCA(r.domain)
	if err := renewAll(streams, r.dir, own, func(certificate []byte) (issue.Pair, error) { return next.Reissue(certificate, old, days) }); err != nil {
		return err
	}
	keyfiles.WarnIfShortened(streams, next, days)
	// Put the new CA first, because the first certificate in the CA's file is used for signing.
	// Keep the old CA too, because the CLI trusts every certificate in that file.
	both := slices.Concat(parseBundle(r.New.Certificate), parseBundle(r.Old.Certificate))
	if err := replacePair(own.In(r.dir), issue.Pair{Certificate: both.text(), Key: r.New.Key}); err != nil {
		return err
	}
	return r.save("issue")
}

func (r *rotation) finish() error {
	old := parseBundle(r.Old.Certificate)
	if err := r.changeTrust(func(b bundle) bundle { return b.without(old) }); err != nil {
		return err
	}
	r.Begun, r.Old, r.New = "", issue.Pair{}, issue.Pair{}
	return r.save("finish")
}

// changeTrust applies change to the list of trusted CA certificates in the CA file of each agent
// and of the CLI.
func (r *rotation) changeTrust(change func(bundle) bundle) error {
	entries, err := os.ReadDir(r.dir)
	if err != nil {
		return err
	}
	paths := []string{keyfiles.ForCA(r.domain).In(r.dir).Certificate}
	for _, entry := range entries {
		if _, err := os.Stat(filepath.Join(r.dir, entry.Name(), "tls.hcl")); err == nil && filepath.Ext(entry.Name()) == "" {
			paths = append(paths, filepath.Join(r.dir, entry.Name(), "tls", entry.Name()+caSuffix))
		}
	}
	for _, path := range paths {
		if err := rewrite(path, func(text []byte) []byte { return change(parseBundle(text)).text() }); err != nil {
			return err
		}
	}
	return recordRevision(r.dir)
}
