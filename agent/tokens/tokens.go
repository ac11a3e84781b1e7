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

	"github.com/muster-sd/muster/agent/files"
	"github.com/muster-sd/muster/kv/mvcc"
)

// Kinds of tokens, as the configuration and the file name them.
const (
	kindDefault     = "default"
	kindAgent       = "agent"
	kindRecovery    = "agent_recovery"
	kindFiles       = "config_file_service_registration"
	kindDNS         = "dns"
	kindReplication = "replication"
)

// kinds are the names by which a kind can be set.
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

// Config is what [Tokens] are made of.
type Config struct {
	// Configured are the tokens of the configuration, by kind.
	Configured map[string]string
	// Folder is where tokens that are set at run time are kept; empty keeps none.
	Folder string
	// Changed is called after each change. It may be nil.
	Changed func()
	Logger  *slog.Logger
}

// Tokens are the agent's own tokens. Their methods are safe for concurrent use.
type Tokens struct {
	cfg       Config
	effective atomic.Pointer[map[string]string] // what counts; never modified

	mu         sync.Mutex
	configured map[string]string
	set        map[string]string // at run time
}

// New reads the tokens that were kept, which count before those of the configuration.
func New(cfg Config) (*Tokens, error) {
	t := &Tokens{cfg: cfg, configured: cfg.Configured, set: map[string]string{}}
	if err := t.read(); err != nil {
		return nil, err
	}
	t.updateEffective()
	return t, nil
}

// Default is used for a request that carries none.
func (t *Tokens) Default() string { return t.first(kindDefault) }

// Agent is used for what the agent does by itself.
func (t *Tokens) Agent() string { return t.first(kindAgent, kindDefault) }

// Files is used for services and checks of the configuration that have no token.
func (t *Tokens) Files() string { return t.first(kindFiles, kindDefault) }

// DNS is used for questions over DNS.
func (t *Tokens) DNS() string { return t.first(kindDNS, kindDefault) }

// Replication is used to read ACLs from the primary datacenter.
func (t *Tokens) Replication() string { return t.first(kindReplication) }

// Recovery gives access to this agent alone, or is empty.
func (t *Tokens) Recovery() string { return t.first(kindRecovery) }

func (t *Tokens) first(kinds ...string) string {
	use := *t.effective.Load()
	for _, kind := range kinds {
		if secret := use[kind]; secret != "" {
			return secret
		}
	}
	return ""
}

// Set takes a token for a kind of use, or none if the secret is empty. It is in use, and
// kept if it is to be, when Set returns.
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
	if t.cfg.Changed != nil {
		t.cfg.Changed()
	}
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

// Configure takes the tokens of a new configuration. Those that were set at run time still
// count before them.
func (t *Tokens) Configure(configured map[string]string) {
	t.mu.Lock()
	changed := !maps.Equal(t.configured, configured)
	t.configured = configured
	t.updateEffective()
	t.mu.Unlock()
	if changed && t.cfg.Changed != nil {
		t.cfg.Changed()
	}
}

// updateEffective works out what counts. The lock is held, or nobody else knows t.
func (t *Tokens) updateEffective() {
	use := map[string]string{}
	maps.Copy(use, t.configured)
	maps.Copy(use, t.set)
	t.effective.Store(&use)
}

func (t *Tokens) path() string { return filepath.Join(t.cfg.Folder, fileName) }

// read reads the file of tokens, if there is one. Its error never has a part of the file.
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

// write keeps tokens, if any are to be kept.
func (t *Tokens) write(set map[string]string) error {
	if t.cfg.Folder == "" {
		return nil
	}
	content, err := json.MarshalIndent(set, "", "  ")
	if err != nil {
		return err
	}
	return files.Replace(t.path(), tempSuffix, append(content, '\n'), 0o600)
}
