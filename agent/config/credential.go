package config

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

const credentialRemedy = `Give all agents the same encrypt setting from "muster keygen". In a running cluster, first set encrypt_verify_incoming = false ` +
	"on the servers, and then see docs/operations/encryption.md#enabling-encryption-in-a-running-cluster"

// ErrNoServerCredential says why a server with default deny does not work with other servers.
var ErrNoServerCredential = errors.New("ACLs deny by default, but without a gossip key or verify_outgoing any host could join as a server and get all tokens, " +
	"so this server works with no other server. " + credentialRemedy)

// NeedsServerCredential reports whether this is a server that may work with other servers only if
// it has a gossip key or verifies certificates. Every server gets all data, whatever its own ACL
// settings are.
func (c *Config) NeedsServerCredential() bool {
	return c.Server && c.ACL.Enabled && !c.ACL.Open && c.EncryptVerifyIncoming && !c.BindAddr.Unmap().IsLoopback()
}

// VerifiesServers reports whether this agent verifies the certificates of servers. verify_incoming
// does not suffice, because the leader opens the connections over which it sends the data.
func (c *Config) VerifiesServers() bool { return c.TLS.Internal.VerifyOutgoing }

// serverCredential warns of a server that lacks a credential. It is no error, because a reload must
// work while the running server has other settings. The agent decides when it knows its Raft peers.
func (r *resolver) serverCredential() {
	if lacks, _ := r.out.lacksServerCredential(); lacks {
		r.note("acl.default_policy", ": %v", ErrNoServerCredential)
	}
}

// CheckServerCredential returns an error if a server would refuse to start, because it lacks a
// credential and needs other servers.
func (c *Config) CheckServerCredential() error {
	if lacks, needsOthers := c.lacksServerCredential(); lacks && needsOthers {
		return ErrNoServerCredential
	}
	return nil
}

func (c *Config) lacksServerCredential() (lacks, needsOthers bool) {
	if !c.NeedsServerCredential() || c.VerifiesServers() || c.Encrypt != nil {
		return false, false
	}
	// A file that the user may not read counts as present.
	mayHave := func(name string) bool {
		_, err := os.Stat(filepath.Join(c.DataDir, name))
		return c.DataDir != "" && !errors.Is(err, fs.ErrNotExist)
	}
	mayHaveKey, mayHaveRaft := mayHave("serf/local.keyring") || mayHave("serf/lone.keyring"), mayHave("raft")
	return !mayHaveKey || c.DisableKeyringFile, c.BootstrapExpect > 1 || (!c.Bootstrap && !mayHaveRaft)
}
