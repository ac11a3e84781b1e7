package setupcmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"uuid"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

const (
	// tokensDir is the directory that holds the agent tokens. Its name cannot collide with an
	// agent's directory, because agent names contain no dots.
	tokensDir = "agent.tokens"
	// rootToken holds the secret of the initial management token.
	rootToken = "root.token"
	// dnsToken is the file with the DNS token's secret, which all agents share. backupToken is the
	// file with the backup token's secret, which all servers share.
	dnsToken    = "dns.token"
	backupToken = "backup.token"
	// backupEnvironment is the EnvironmentFile of muster-backup.service. It is in a subdirectory,
	// because an agent warns about unknown files in its configuration directory.
	backupEnvironment = "backup/environment"
)

// agentTokens is the directory of agent token secrets, with one file per agent.
type agentTokens string

// createSecrets generates the missing secrets for the agents and for the management token file
// root. Call it before writing the servers' configurations, because those list the agents' secrets.
func (f agentTokens) createSecrets(agents []newAgent, root string) error {
	for _, agent := range agents {
		if _, err := f.secretOf(agent.name); err != nil {
			return err
		}
	}
	_, err := secretIn(filepath.Dir(root), root)
	return err
}

func (f agentTokens) file(name string) string { return filepath.Join(string(f), name+".token") }

// secretOf returns an agent's secret, creating it if necessary.
func (f agentTokens) secretOf(name string) (string, error) {
	if err := os.MkdirAll(string(f), 0o700); err != nil {
		return "", err
	}
	return secretIn(filepath.Dir(string(f)), f.file(name))
}

// secretIn returns the secret in the file at path, which is inside the cluster directory dir. If
// the file does not exist, secretIn generates and saves a secret, and creates an unusedSuffix file
// to record that its token has not been created yet.
func secretIn(dir, path string) (string, error) {
	if secret, err := cli.ReadToken(path); !errors.Is(err, fs.ErrNotExist) {
		return secret, err
	}
	if err := os.WriteFile(path+unusedSuffix, nil, 0o600); err != nil {
		return "", err
	}
	secret := uuid.NewV4().String()
	if err := recordGenerated(dir, secret); err != nil {
		return "", err
	}
	return secret, saveSecret(path, secret)
}

// saveSecret writes a secret atomically and durably, because the cluster may depend on it right afterwards.
func saveSecret(path, secret string) error {
	return atomicfile.Replace(path, unfinishedFile, []byte(secret+"\n"), 0o600)
}

// names returns the agents that have a secret.
func (f agentTokens) names() ([]string, error) {
	files, err := os.ReadDir(string(f))
	var names []string
	for _, file := range files {
		if name, ok := strings.CutSuffix(file.Name(), ".token"); ok {
			names = append(names, name)
		}
	}
	return names, err
}

// all returns one HCL line of the form "NAME" = "SECRET" for each agent, in sorted order.
func (f agentTokens) all() (string, error) {
	names, err := f.names()
	if err != nil {
		return "", err
	}
	var lines []string
	for _, name := range names {
		secret, err := cli.ReadToken(f.file(name))
		if err != nil {
			return "", err
		}
		lines = append(lines, fmt.Sprintf("      %q = %q\n", name, secret))
	}
	slices.Sort(lines)
	return strings.Join(lines, ""), nil
}

// aclFiles returns the files that contain an agent's tokens. If shared is true, the files also
// contain the DNS token and, for a server, the backup token. Those two tokens work only after
// "muster setup acl" has created them.
func aclFiles(dir string, agent newAgent, shared bool) ([]file, error) {
	var files []file
	var dns string
	if shared {
		secret, err := secretIn(dir, filepath.Join(dir, dnsToken))
		if err != nil {
			return nil, err
		}
		dns = fmt.Sprintf("    dns   = %q\n", secret)
	}
	if shared && agent.server {
		secret, err := secretIn(dir, filepath.Join(dir, backupToken))
		if err != nil {
			return nil, err
		}
		files = append(files, backupTokenFile(secret))
	}
	settings, err := agentTokens(filepath.Join(dir, tokensDir)).settings(agent.name, agent.server, dns)
	return append(files, file{aclConfig, []byte(settings)}), err
}

// settings returns an agent's ACL configuration in HCL. The lines in more are added to its tokens
// block.
func (f agentTokens) settings(name string, server bool, more string) (string, error) {
	secret, err := f.secretOf(name)
	if err != nil {
		return "", err
	}
	if server {
		all, err := f.all()
		if err != nil {
			return "", err
		}
		more += "\n    # The first leader of the cluster creates these tokens.\n    initial_agents {\n" + all + "    }\n"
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
`, name, secret, more), nil
}
