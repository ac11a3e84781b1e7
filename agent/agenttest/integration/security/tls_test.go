package security_test

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/agent/transport/rpc/rpctest"
	"github.com/muster-sd/muster/internal/testenv"
)

// secured starts an agent that uses TLS and requires client certificates. It returns the agent and
// the address of its HTTPS API.
func secured(t *testing.T, ca *certstest.Pair, log io.Writer) (*agenttest.Agent, string) {
	t.Helper()
	own, port := ca.Issue(t, "server.dc1.consul"), agenttest.Ports(t, 1)[0]
	a := agenttest.Start(t, agenttest.Log(log), agenttest.HCL(fmt.Sprintf(`
ports { https = %d }
tls {
  defaults { ca_file = %q, cert_file = %q, key_file = %q, verify_incoming = true }
  internal_rpc { verify_server_hostname = true }
}`, port, ca.Cert, own.Cert, own.Key)))
	return a, fmt.Sprintf("127.0.0.1:%d", port)
}

func TestHTTPS(t *testing.T) {
	t.Parallel()
	ca := certstest.NewAuthority(t, "ca")
	_, address := secured(t, ca, t.Output())
	for _, version := range []int{1, 2} {
		transport := &http.Transport{TLSClientConfig: integration.ClientTLS(t, ca, ca.Issue(t, "cli.dc1.consul")), Protocols: new(http.Protocols)}
		transport.Protocols.SetHTTP1(version == 1)
		transport.Protocols.SetHTTP2(version == 2)
		response, err := (&http.Client{Transport: transport}).Get("https://" + address + "/v1/agent/self")
		if err != nil {
			t.Fatal(err)
		}
		_ = response.Body.Close()
		transport.CloseIdleConnections()
		if response.StatusCode != http.StatusOK || response.ProtoMajor != version {
			t.Errorf("with HTTP/%d: %s by %s", version, response.Status, response.Proto)
		}
	}
}

// A client agent's certificate must not grant access to the RPCs that are meant for servers, such
// as the transfer of the whole state.
func TestOnlyServersAskForTheState(t *testing.T) {
	t.Parallel()
	ca := certstest.NewAuthority(t, "ca")
	a, _ := secured(t, ca, t.Output())
	for name, want := range map[string]string{"client.dc1.consul": "requires a server certificate", "server.dc1.consul": ""} {
		security := integration.ClientTLS(t, ca, ca.Issue(t, name))
		client := rpctest.Client(rpctest.Dialer(name, a.ServerAddr(), security))
		size := 0
		err := client.Query(t.Context(), a.NodeID(), &rpc.QueryRequest{Query: []byte{method.State.Number}}, func(r rpc.Reply) error {
			size += len(r.Body)
			return nil
		})
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) || (size > 0) != (err == nil) {
			t.Errorf("%s gets %d bytes and %v", name, size, err)
		}
		if err := client.Close(); err != nil {
			t.Error(err)
		}
	}
}

// A client whose TLS connection is refused must learn the reason, and the agent must log the same
// reason.
func TestTLSRefusals(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	ca, foreign := certstest.NewAuthority(t, "ca"), certstest.NewAuthority(t, "foreign")
	var log agenttest.Buffer
	a, https := secured(t, ca, &log)
	client, server := ca.Issue(t, "client.dc1.consul"), ca.Issue(t, "server.dc1.consul")
	old := integration.ClientTLS(t, ca, client)
	old.MaxVersion = tls.VersionTLS11
	wrongName := integration.ClientTLS(t, ca, client)
	wrongName.ServerName = "server.dc2.consul"
	for _, c := range []struct {
		name string
		tls  *tls.Config
		// raft makes the client open the connection as another server would for Raft.
		raft       bool
		says, logs string
	}{
		{"a client", integration.ClientTLS(t, ca, client), false, "", ""},
		{"a server", integration.ClientTLS(t, ca, server), true, "", ""},
		{"a client as a server", integration.ClientTLS(t, ca, client), true, "the certificate is not a server certificate (verify_server_hostname)", "the certificate is not a server certificate"},
		{"no certificate", integration.ClientTLS(t, ca, nil), false, "the peer requires a client certificate (verify_incoming)", "the client presented no certificate, but verify_incoming requires one"},
		{"an expired one", integration.ClientTLS(t, ca, ca.Issue(t, "late", certstest.Expired)), false, "the peer rejected the certificate as expired", `the certificate of \"late\", issued by \"ca\", is refused: it expired on`},
		{"one of another authority", integration.ClientTLS(t, ca, foreign.Issue(t, "other")), false, "does not trust its CA", `the certificate of \"other\", issued by \"foreign\", is refused: it is not signed by a trusted CA`},
		{"one that signs itself", integration.ClientTLS(t, ca, certstest.SelfSigned(t, "self")), false, "does not trust its CA", `\"self\", is refused: it is self-signed`},
		{"another name expected", wrongName, false, "is refused: certificate is valid for server.dc1.consul, localhost, not server.dc2.consul", "the peer rejected the certificate"},
		{"TLS 1.1", old, false, "the peer rejected the TLS version (tls_min_version)", "only TLS versions older than tls_min_version"},
		{"no TLS", nil, false, "the server requires TLS (verify_incoming), but the calling agent does not set verify_outgoing", "the server requires TLS"},
	} {
		t.Run(c.name, func(t *testing.T) {
			check := func(where string, err error) {
				t.Helper()
				if (err == nil) != (c.says == "") || err != nil && !strings.Contains(certs.Explain(err).Error(), c.says) {
					t.Errorf("%s says %v\nwant %s", where, err, c.says)
				}
				agenttest.Eventually(t, "the log of "+where, func() error {
					if text := log.String(); !strings.Contains(text, c.logs) {
						return fmt.Errorf("no %s in\n%s", c.logs, text[max(0, len(text)-2000):])
					}
					return nil
				})
				log.Reset()
			}
			protocol := rpc.ProtocolCalls
			if c.raft {
				protocol = rpc.ProtocolRaft
			}
			conn, err := rpctest.Dialer("test", a.ServerAddr(), c.tls).Dial(t.Context(), protocol, a.NodeID(), 0)
			if err == nil {
				_ = conn.Close()
			}
			check("the server port", err)
			if c.raft || c.tls == nil {
				return
			}
			transport := &http.Transport{TLSClientConfig: c.tls, ForceAttemptHTTP2: true}
			agenttest.Eventually(t, "an answer", func() error {
				var response *http.Response
				if response, err = (&http.Client{Transport: transport}).Get("https://" + https + "/v1/status/leader"); err == nil {
					_ = response.Body.Close()
					transport.CloseIdleConnections()
				} else if strings.Contains(err.Error(), "client conn could not be established") {
					return err // the client lost the connection before it read why
				}
				return nil
			})
			check("HTTPS", err)
		})
	}
	response, err := http.Get("http://" + https + "/v1/status/leader")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if body, err := io.ReadAll(response.Body); err != nil || response.StatusCode != http.StatusBadRequest || !bytes.Contains(body, []byte("the URL must begin with https://")) {
		t.Errorf("HTTP at the port of HTTPS: %s %s %v", response.Status, body, err)
	}
}
