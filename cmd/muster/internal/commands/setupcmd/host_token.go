package setupcmd

import (
	"bytes"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// replacement holds the old and the new secret of a token that is being rotated.
type replacement struct{ old, next string }

func readReplacement(path string) (replacement, error) {
	text, err := readConfig(path)
	if err != nil {
		return replacement{}, err
	}
	secrets := strings.Fields(string(text))
	if len(secrets) != 2 || len(secrets[0]) != secretLength || len(secrets[1]) != secretLength {
		return replacement{}, fmt.Errorf("%s must contain the old and the new secret, of %d characters each", path, secretLength)
	}
	return replacement{secrets[0], secrets[1]}, nil
}

func (r replacement) apply(text []byte) []byte {
	return bytes.ReplaceAll(text, []byte(r.old), []byte(r.next))
}

// replaceToken replaces the old secret with the new secret in the host's configuration files. It
// returns an error if the agent's data directory also contains the old secret. The agent received
// that copy through its API, so only another API call can replace it.
func (in installation) replaceToken(streams cli.Streams, r replacement, data string) error {
	configs, err := readFiles(in.dir, "*.hcl", "*.json")
	if err != nil {
		return err
	}
	for _, f := range configs {
		if !bytes.Contains(f.content, []byte(r.old)) {
			continue
		}
		path, err := filepath.EvalSymlinks(filepath.Join(in.dir, f.name))
		if err == nil {
			err = in.replace(map[string][]byte{path: r.apply(f.content)})
		}
		if err != nil {
			return err
		}
		fmt.Fprintf(streams.Out, "==> Replaced the token in %s\n", path)
	}
	stored, err := readFiles(data, "acl-tokens.json", "services/*", "checks/*")
	for _, f := range stored {
		if bytes.Contains(f.content, []byte(r.old)) {
			return cli.WithAdvice(fmt.Errorf("the agent still uses the old token, which it received through its API and stores in %s", filepath.Join(data, f.name)),
				"Repeat that registration, or \"muster acl set-agent-token\", with the new token.\n")
		}
	}
	return err
}
