package e2e

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/agent/certs/certstest"
)

// secondarySettings make a server replicate the ACLs of the recorded server.
const secondarySettings = `
primary_datacenter = "dc1"
acl { enable_token_replication = true tokens { replication = "fixture-management" } }
`

// serverFlags enable the WAN pool and auto_encrypt on a server of a datacenter.
func serverFlags(t *testing.T, s *proctest.Config, ca *certstest.Pair, datacenter string) []string {
	t.Helper()
	own := ca.Issue(t, "server."+datacenter+".consul")
	return []string{"-datacenter=" + datacenter, fmt.Sprintf(`-hcl=
ports { serf_wan = %d }
auto_encrypt { allow_tls = true }
tls {
  defaults { ca_file = %q cert_file = %q key_file = %q }
  internal_rpc { verify_incoming = true verify_outgoing = true verify_server_hostname = true }
}`, s.Ports.WAN, ca.Cert, own.Cert, own.Key)}
}

// secondaryFlags returns the command-line flags of the recorded server in the secondary datacenter.
func secondaryFlags(t *testing.T, s *proctest.Config, ca *certstest.Pair) []string {
	t.Helper()
	return append(serverFlags(t, s, ca, "dc2"), "-hcl="+recordedACLs, "-hcl="+secondarySettings)
}

// awaitAuthorizedRead waits until a server can resolve its default token. Waiting for a leader is
// not enough: a server reports itself as the leader before it has applied its Raft log, and a
// request waits only one second for the log to be applied.
func awaitAuthorizedRead(t *testing.T, p *proctest.Agent) {
	t.Helper()
	eventually(t, settleLimit, "the server authorizes a read", func(ctx context.Context) error {
		_, err := getAnswer(ctx, p, "/v1/acl/policies?consistent")
		return err
	})
}

// joinWAN makes the primary datacenter's server join the secondary's WAN pool. The request goes to
// the primary, because the secondary may not yet have the tokens to authorize it.
func joinWAN(t *testing.T, primary, secondary *proctest.Agent) {
	t.Helper()
	awaitAuthorizedRead(t, primary)
	if err := primary.Client.Agent().Join(fmt.Sprintf("127.0.0.1:%d", secondary.Ports.WAN), true); err != nil {
		t.Fatal(err)
	}
}

// awaitReplication creates a token in the primary, and waits until the secondary has it in its own state.
func awaitReplication(t *testing.T, primary, secondary *proctest.Agent) {
	t.Helper()
	token, _, err := primary.Client.ACL().TokenCreate(&api.ACLToken{Description: "replicated"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, settleLimit, "the secondary replicates a token", func(ctx context.Context) error {
		status, _, err := secondary.Client.ACL().Replication((&api.QueryOptions{}).WithContext(ctx))
		if err == nil && (!status.Running || status.ReplicatedTokenIndex < token.CreateIndex) {
			err = fmt.Errorf("its status is %+v", status)
		}
		return err
	})
}

// openSecondary checks that a secondary serves its replicated ACLs alone, and resumes replication once
// the primary is back.
func openSecondary(t *testing.T, folder string, want recorded) {
	ca := certstest.NewAuthority(t, "fixture")
	s := unpackedSettings(t, filepath.Join(folder, "secondary.tar.gz"), recordedSecondary, true)
	p := startServer(t, s, secondaryFlags(t, s, ca)...)
	expectAnswers(t, p, want.Secondary, want.NodeIDs[recordedSecondary], nil)
	for _, set := range want.Objects {
		token := &api.QueryOptions{Token: set.Secret}
		if _, _, err := p.Client.KV().Get(set.Name+"/key", token); err != nil {
			t.Errorf("a replicated token cannot read below %s: %v", set.Name, err)
		}
		if _, _, err := p.Client.KV().Get("other", token); err == nil {
			t.Errorf("the token of %s reads other keys", set.Name)
		}
	}

	s = unpackedSettings(t, filepath.Join(folder, "server.tar.gz"), recordedServer, true)
	primary := startServer(t, s, append(serverFlags(t, s, ca, "dc1"), "-hcl="+recordedACLs)...)
	joinWAN(t, primary, p)
	awaitReplication(t, primary, p)
	after := maps.Clone(want.Secondary)
	delete(after, "/v1/acl/tokens") // has the new token
	expectAnswers(t, p, after, "", nil)
}

// checkAutoEncrypt checks that a server still has the private key of its auto_encrypt CA.
func checkAutoEncrypt(t *testing.T, server *proctest.Agent, ca *certstest.Pair) {
	t.Helper()
	s := recordedSettings(t, "encrypted", false)
	launch(t, s, "-hcl="+recordedACLs, fmt.Sprintf("-retry-join=127.0.0.1:%d", server.Ports.LAN), fmt.Sprintf(`-hcl=
acl { tokens { agent = "fixture-management" } }
auto_encrypt { tls = true }
tls { defaults { ca_file = %q } internal_rpc { verify_server_hostname = true } }`, ca.Cert))
	var issued []byte
	eventually(t, readyLimit, "a client agent gets a certificate", func(context.Context) (err error) {
		issued, err = os.ReadFile(filepath.Join(s.DataDir(), "auto-encrypt.pem"))
		return err
	})
	list, _, err := server.Client.Connect().CARoots(nil)
	if err != nil || len(list.Roots) != 1 {
		t.Fatalf("the roots are %+v, %v", list, err)
	}
	root, err := firstCertificate([]byte(list.Roots[0].RootCertPEM))
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := firstCertificate(issued)
	if err != nil {
		t.Fatal(err)
	}
	if err := leaf.CheckSignatureFrom(root); err != nil || leaf.IsCA {
		t.Errorf("the recorded CA did not issue the certificate of %s: %v", leaf.Subject, err)
	}
}

func firstCertificate(text []byte) (*x509.Certificate, error) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			return x509.ParseCertificate(block.Bytes)
		}
	}
	return nil, errors.New("no PEM certificate found")
}
