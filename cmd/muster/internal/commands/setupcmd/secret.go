package setupcmd

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/certs/issue"
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/autojoin"
)

// joinSecret is all that a host needs to join a cluster. "setup init" writes it, and so do other
// tools, such as the Helm chart. The manual documents its fields.
type joinSecret struct {
	Datacenter string   `json:"datacenter"`
	Domain     string   `json:"domain,omitempty"`
	Servers    []string `json:"servers"` // entries of retry_join
	GossipKey  string   `json:"gossip_key"`
	// Certificate has the certificates in PEM by which agents recognize servers.
	Certificate string `json:"certificate"`
	// Token is the secret of the join token.
	Token string `json:"token"`

	// Only the servers' secret has the private key of a certificate, and the management token.
	Key        string `json:"key,omitempty"`
	Management string `json:"management,omitempty"`
}

// parseSecret decodes and validates a secret. Its errors never quote a key or token.
func parseSecret(text []byte) (*joinSecret, error) {
	s := &joinSecret{}
	if err := json.Unmarshal(text, s, json.RejectUnknownMembers(true)); err != nil {
		return nil, describeJSONError(err)
	}
	return s, s.check()
}

func describeJSONError(err error) error {
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return fmt.Errorf("it is not valid JSON at byte %d", syntax.ByteOffset) // syntax.Err can quote the text
	}
	semantic, ok := errors.AsType[*json.SemanticError](err)
	switch {
	case !ok:
		return err
	case semantic.JSONPointer == "":
		return errors.New("it is not a JSON object")
	case errors.Is(err, json.ErrUnknownName):
		return fmt.Errorf("it has the unknown field %.64q; the fields are datacenter, domain, servers, gossip_key, certificate, token, key and management", semantic.JSONPointer.LastToken())
	}
	return fmt.Errorf("the field %s has the wrong type; servers is a list of strings, and all other fields are strings", semantic.JSONPointer[1:])
}

func (s *joinSecret) isServer() bool { return s.Key != "" }

func (s *joinSecret) domain() string {
	return cmp.Or(strings.TrimSuffix(s.Domain, "."), issue.DefaultDomain)
}

// serverName returns the name that agents require in a server's certificate.
func (s *joinSecret) serverName() string { return "server." + s.Datacenter + "." + s.domain() }

func (s *joinSecret) certificates() bundle { return parseBundle([]byte(s.Certificate)) }

// gossipKey returns the decoded key, or nil if the key is invalid.
func (s *joinSecret) gossipKey() []byte {
	key, err := base64.StdEncoding.DecodeString(s.GossipKey)
	if err != nil || !config.IsGossipKey(key) {
		return nil
	}
	return key
}

// check rejects a secret with which an agent would be unprotected, or could never join.
func (s *joinSecret) check() error {
	for _, field := range []struct {
		name    string
		missing bool
	}{
		{"datacenter", s.Datacenter == ""}, {"servers", len(s.Servers) == 0}, {"gossip_key", s.GossipKey == ""},
		{"certificate", s.Certificate == ""}, {"token", s.Token == ""},
		{"key", s.Key == "" && s.Management != ""}, {"management", s.Key != "" && s.Management == ""},
	} {
		if field.missing {
			return fmt.Errorf("the field %s is missing or empty", field.name)
		}
	}
	switch {
	case s.gossipKey() == nil:
		return errors.New(`gossip_key must be 16, 24 or 32 bytes in base64, as "muster keygen" prints them`)
	case !acl.IsUUID(s.Token):
		return errors.New("token must be the secret ID of a join token, which is a lowercase UUID")
	case s.isServer() && !acl.IsUUID(s.Management):
		return errors.New("management must be the secret ID of a management token, which is a lowercase UUID")
	case s.Token == s.Management:
		return errors.New("token and management must differ")
	}
	if err := s.checkSettings(); err != nil {
		return err
	}
	return s.checkCertificates()
}

// checkSettings validates the fields that become settings, by the agent's own rules.
func (s *joinSecret) checkSettings() error {
	// The agent only skips such entries, or warns of them.
	for _, entry := range s.Servers {
		if autojoin.IsEntry(entry) {
			if err := autojoin.Check(entry); err != nil {
				return fmt.Errorf("servers must be addresses, DNS names or cloud auto-join entries, but one has a \"=\" and is no valid entry: %w", err)
			}
		} else if len(strings.Fields(entry)) != 1 && !strings.Contains(entry, "{{") {
			return fmt.Errorf("each entry of servers must be one address, but one is %.64q", entry)
		}
	}
	text, err := json.Marshal(map[string]any{"datacenter": s.Datacenter, "domain": s.domain(), "retry_join": s.Servers})
	if err != nil {
		return err
	}
	return config.CheckFragment(string(text))
}

func (s *joinSecret) checkCertificates() error {
	all := s.certificates().certificates()
	// A cluster that was set up with a CA puts the CA's certificate into the secret of client agents.
	provesServers := func(c *x509.Certificate) bool { return c.IsCA || c.VerifyHostname(s.serverName()) == nil }
	switch {
	case len(all) == 0:
		return errors.New("certificate contains no certificate in PEM format")
	case !slices.ContainsFunc(all, provesServers):
		return fmt.Errorf("certificate is valid for %q, but this datacenter and domain require %q", all[0].DNSNames, s.serverName())
	case s.isServer():
		_, err := s.ownCertificate()
		return err
	}
	return nil
}

// ownCertificate returns the certificate that belongs to the servers' key. The secret has several
// certificates while the key is replaced, or if there are several datacenters.
func (s *joinSecret) ownCertificate() (string, error) {
	for _, certificate := range s.certificates() {
		pair, err := tls.X509KeyPair([]byte(certificate), []byte(s.Key))
		if err == nil && pair.Leaf.VerifyHostname(s.serverName()) == nil {
			return certificate, nil
		}
	}
	return "", fmt.Errorf("key is not the private key, in PEM format, of a certificate for %q in the field certificate", s.serverName())
}
