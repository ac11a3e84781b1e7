package cli

import (
	"crypto/tls"
	"crypto/x509"
	"errors"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/certs"
)

// tlsConfig returns the TLS configuration for connections to the agent. It reads certificates and
// keys with the agent's functions, which accept more text encodings than the client library does.
func (c *Connection) tlsConfig(verify bool) (*tls.Config, error) {
	config, err := api.SetupTLSConfig(&api.TLSConfig{Address: c.flagOrEnv(c.tlsServerName, "TLS_SERVER_NAME"), InsecureSkipVerify: !verify})
	if err != nil {
		return nil, err
	}
	if file, dir := c.flagOrEnv(c.caFile, "CACERT"), c.flagOrEnv(c.caPath, "CAPATH"); file != "" || dir != "" {
		cas, err := certs.ReadAuthorities(file, dir)
		if err != nil {
			return nil, err
		}
		config.RootCAs = x509.NewCertPool()
		for _, ca := range cas {
			config.RootCAs.AddCert(ca)
		}
	}
	certFile, keyFile := c.flagOrEnv(c.clientCert, "CLIENT_CERT"), c.flagOrEnv(c.clientKey, "CLIENT_KEY")
	if (certFile == "") != (keyFile == "") {
		return nil, errors.New("the client certificate and its key must be specified together")
	}
	if certFile != "" {
		pair, err := certs.ReadCertificate(certFile, keyFile)
		if err != nil {
			return nil, err
		}
		config.Certificates = []tls.Certificate{*pair}
	}
	return config, nil
}
