// Package tokens stores the agent's own ACL tokens, which it uses for internal operations and
// for requests that do not supply a token.
package tokens

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

// Kinds of tokens. The values are the keys in acl.tokens and in the file of saved tokens.
const (
	kindDefault     = "default"
	kindAgent       = "agent"
	kindRecovery    = "agent_recovery"
	kindFiles       = "config_file_service_registration"
	kindDNS         = "dns"
	kindReplication = "replication"
)

// kinds maps each name that [Tokens.Set] accepts, including aliases, to its kind of token.
var kinds = map[string]string{
	kindDefault: kindDefault, "acl_token": kindDefault,
	kindAgent: kindAgent, "acl_agent_token": kindAgent,
	kindRecovery: kindRecovery, "recovery": kindRecovery, "agent_master": kindRecovery, "master": kindRecovery, "acl_agent_master_token": kindRecovery,
	kindReplication: kindReplication, "acl_replication_token": kindReplication,
	kindFiles: kindFiles,
	kindDNS:   kindDNS,
}

const (
	fileName   = "acl-tokens.json"
	tempSuffix = ".tmp-*"
	maxFile    = 64 << 10
	maxSecret  = 1024
)

// Config configures [Tokens].
type Config struct {
	// Configured holds the token secrets from the agent's configuration, by kind.
	Configured map[string]string
	// Folder is the directory in which tokens that are set at run time are saved. If it is empty,
	// they are not saved.
	Folder string
	// Changed is called after each change.
	Changed func()
	Logger  *slog.Logger
}

// Tokens are the agent's own tokens. Their methods are safe for concurrent use. An agent without
// ACLs has a nil *Tokens, whose tokens are all empty.
type Tokens struct {
	cfg       Config
	effective atomic.Pointer[map[string]string] // the tokens in use; the map is never modified

	mu         sync.Mutex
	configured map[string]string
	set        map[string]string // the tokens that were set at run time
}

// New returns the agent's tokens. It loads the tokens that an earlier run has saved, which take
// precedence over the configured ones.
func New(cfg Config) (*Tokens, error) {
	t := &Tokens{cfg: cfg, configured: cfg.Configured, set: map[string]string{}}
	if err := t.read(); err != nil {
		return nil, err
	}
	t.updateEffective()
	return t, nil
}

// Default returns the token for requests that carry no token of their own.
func (t *Tokens) Default() string { return t.first(kindDefault) }

// Agent returns the token for the agent's own requests, or else the default token.
func (t *Tokens) Agent() string { return t.first(kindAgent, kindDefault) }

// Files returns the token for registering the services and checks from configuration files that
// have no token of their own, or else the default token.
func (t *Tokens) Files() string { return t.first(kindFiles, kindDefault) }

// DNS returns the token for DNS queries, or else the default token.
func (t *Tokens) DNS() string { return t.first(kindDNS, kindDefault) }

// Replication returns the token for reading ACLs from the primary datacenter.
func (t *Tokens) Replication() string { return t.first(kindReplication) }

// Recovery returns the recovery token, which gives access only to this agent's local endpoints. It
// returns "" if there is none.
func (t *Tokens) Recovery() string { return t.first(kindRecovery) }

// RejectRecovery returns a denial if token is the agent's recovery token. That token is valid only
// for local endpoints, and must never be sent to other agents.
func (t *Tokens) RejectRecovery(token string) error {
	if secret := t.Recovery(); secret != "" && acl.Secret(secret).Equal(acl.Secret(token)) {
		return &mvcc.Error{Code: mvcc.Denied, Text: "Permission denied: the recovery token is valid only for this agent's local endpoints"}
	}
	return nil
}

func (t *Tokens) first(kinds ...string) string {
	if t == nil {
		return ""
	}
	use := *t.effective.Load()
	for _, kind := range kinds {
		if secret := use[kind]; secret != "" {
			return secret
		}
	}
	return ""
}

// Set sets the token of the named kind. An empty secret clears that token. When Set returns, the
// new token is in use, and has been saved if [Config.Folder] is set.
func (t *Tokens) Set(name, secret string) error {
	kind, ok := kinds[name]
	if !ok {
		return &mvcc.Error{Code: mvcc.Unknown, Text: fmt.Sprintf("Token %q is unknown", name)}
	}
	if len(secret) > maxSecret {
		return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf("the token has %d bytes, exceeding the %d-byte limit", len(secret), maxSecret)}
	}
	if err := t.change(kind, secret); err != nil {
		return err
	}
	t.cfg.Changed()
	return nil
}

func (t *Tokens) change(kind, secret string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	next := maps.Clone(t.set)
	next[kind] = secret
	if err := t.write(next); err != nil {
		return fmt.Errorf("cannot save the token: %w", err)
	}
	t.set = next
	t.updateEffective()
	return nil
}

// Configure replaces the configured tokens after a reload. Tokens that were set at run time still
// take precedence.
func (t *Tokens) Configure(configured map[string]string) {
	t.mu.Lock()
	changed := !maps.Equal(t.configured, configured)
	t.configured = configured
	t.updateEffective()
	t.mu.Unlock()
	if changed {
		t.cfg.Changed()
	}
}

// updateEffective merges the configured tokens with those that were set at run time. The caller
// must hold t.mu, unless t is not shared yet.
func (t *Tokens) updateEffective() {
	use := map[string]string{}
	maps.Copy(use, t.configured)
	maps.Copy(use, t.set)
	t.effective.Store(&use)
}

func (t *Tokens) path() string { return filepath.Join(t.cfg.Folder, fileName) }

// read loads the file of saved tokens, if there is one. Its errors never quote the file, which
// contains secrets.
func (t *Tokens) read() error {
	if t.cfg.Folder == "" {
		return nil
	}
	about, err := os.Stat(t.path())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && about.Size() > maxFile {
		err = fmt.Errorf("the file has %d bytes, exceeding the %d-byte limit", about.Size(), maxFile)
	}
	var content []byte
	if err == nil {
		content, err = os.ReadFile(t.path())
	}
	if err != nil {
		return fmt.Errorf("cannot read the agent's tokens in %s: %w", t.path(), err)
	}
	kept := map[string]string{}
	if json.Unmarshal(content, &kept) != nil {
		return fmt.Errorf("the agent's tokens in %s are not a JSON object of strings: repair the file, or remove it and set the tokens again", t.path())
	}
	var hidden []string
	for kind, secret := range kept {
		if t.configured[kind] != "" && t.configured[kind] != secret {
			hidden = append(hidden, "acl.tokens."+kind)
		}
	}
	t.set = kept
	if len(hidden) > 0 {
		slices.Sort(hidden)
		t.cfg.Logger.Warn("Tokens that were set through the API override those in the configuration", "keys", strings.Join(hidden, " "), "file", t.path())
	}
	return nil
}

// write saves the tokens in set. It does nothing if no directory is configured.
func (t *Tokens) write(set map[string]string) error {
	if t.cfg.Folder == "" {
		return nil
	}
	content, err := json.MarshalIndent(set, "", "  ")
	if err != nil {
		return err
	}
	return atomicfile.Replace(t.path(), tempSuffix, append(content, '\n'), 0o600)
}
