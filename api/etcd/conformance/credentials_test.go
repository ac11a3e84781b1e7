package conformance

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"
)

const (
	denyByDefault = `acl { enabled = true default_policy = "deny" tokens { initial_management = "` + managementToken + `" agent = "` + managementToken + `" } }`
	accessorID    = "b3a9e2c4-6f17-4d08-8a5b-21c7d9e04f66"
)

// createToken creates the token accessorID, which may write the etcd keys with a prefix, and returns its secret.
func createToken(t *testing.T, server *node, prefix string) string {
	policy := fmt.Sprintf(`{"Name": "etcd", "Rules": "etcd_key_prefix \"%s\" { policy = \"write\" }"}`, prefix)
	check(t, request(testContext(t), http.DefaultClient, "PUT", server.api+"/v1/acl/policy", policy, nil))
	var token struct{ SecretID string }
	body := fmt.Sprintf(`{"AccessorID": %q, "Policies": [{"Name": "etcd"}]}`, accessorID)
	check(t, request(testContext(t), http.DefaultClient, "PUT", server.api+"/v1/acl/token", body, &token))
	return token.SecretID
}

// selfSigned writes a certificate for 127.0.0.1 and its key, and returns a pool that trusts it.
func selfSigned(t *testing.T, commonName string) (certFile, keyFile string, pool *x509.CertPool) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(t, err)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: commonName}, IPAddresses: []net.IP{{127, 0, 0, 1}},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0), IsCA: true, BasicConstraintsValid: true,
	}
	certDER, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	check(t, err)
	keyDER, err := x509.MarshalECPrivateKey(key)
	check(t, err)
	cert, pool := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER}), x509.NewCertPool()
	pool.AppendCertsFromPEM(cert)
	return writeFile(t, "cert.pem", cert), writeFile(t, "key.pem", pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: keyDER})), pool
}
