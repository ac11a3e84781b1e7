package tlscmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/datadir"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

const (
	// tokensDir holds the agent tokens. It cannot collide with an agent name, which has no dot.
	tokensDir = "agent.tokens"
	// rootToken holds the secret of the initial management token.
	rootToken = "root.token"
)

// agentTokens is the directory of agent token secrets, with one file per agent.
type agentTokens string

// make creates missing secrets. It must run before the server configurations that list them are
// written.
func (f agentTokens) make(agents []newAgent, root string) error {
	for _, agent := range agents {
		if _, err := f.of(agent.name); err != nil {
			return err
		}
	}
	_, err := secretIn(root)
	return err
}

func (f agentTokens) file(name string) string { return filepath.Join(string(f), name+".token") }

// of returns an agent's secret, creating it if necessary.
func (f agentTokens) of(name string) (string, error) {
	if err := os.MkdirAll(string(f), 0o700); err != nil {
		return "", err
	}
	return secretIn(f.file(name))
}

// secretIn reads a secret from a file, creating the file if necessary.
func secretIn(path string) (string, error) {
	secret := datadir.NewUUID().String()
	err := saveNew(path, []byte(secret+"\n"), 0o600)
	if errors.Is(err, fs.ErrExist) {
		return cli.ReadToken(path)
	}
	return secret, err
}

// all returns the secrets of all agents as lines of a configuration.
func (f agentTokens) all() (string, error) {
	files, err := os.ReadDir(string(f))
	if err != nil {
		return "", err
	}
	var lines []string
	for _, file := range files {
		name, ok := strings.CutSuffix(file.Name(), ".token")
		if !ok {
			continue
		}
		secret, err := cli.ReadToken(f.file(name))
		if err != nil {
			return "", err
		}
		lines = append(lines, fmt.Sprintf("      %q = %q\n", name, secret))
	}
	slices.Sort(lines)
	return strings.Join(lines, ""), nil
}

// settings returns an agent's ACL configuration.
func (f agentTokens) settings(name string, server bool) (string, error) {
	secret, err := f.of(name)
	if err != nil {
		return "", err
	}
	first := ""
	if server {
		all, err := f.all()
		if err != nil {
			return "", err
		}
		first = "\n    # The first leader of the cluster creates these tokens.\n    initial_agents {\n" + all + "    }\n"
	}
	return fmt.Sprintf(`# Access control for the agent %s, with the token of its node.

acl {
  enabled                  = true
  default_policy           = "deny"
  enable_token_persistence = true

  tokens {
    agent = %q
%s  }
}
`, name, secret, first), nil
}
