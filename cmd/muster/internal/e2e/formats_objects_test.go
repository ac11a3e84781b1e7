package e2e

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"strconv"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

const (
	// recordedACLs enables ACLs, and makes requests without a token use the management token.
	recordedACLs = `acl { enabled = true default_policy = "deny" tokens { default = "fixture-management" } }`
	// bootstrapACLs is recordedACLs for a cluster that does not have that token yet.
	bootstrapACLs = `acl { enabled = true default_policy = "deny" tokens { default = "fixture-management" initial_management = "fixture-management" } }`
)

// objectSet identifies one object of each kind that disk format 2 added: a policy, role, token,
// auth method, binding rule, session, held lock, key with a TTL and prepared query.
type objectSet struct {
	Name    string `json:"name"` // of every object, and the prefix of the keys
	Secret  string `json:"secret"`
	Session string `json:"session"`
}

// issuerKey signs the JWTs that the auth methods accept.
func issuerKey() ed25519.PrivateKey { return ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)) }

// createObjects creates an objectSet through the agent.
func createObjects(t *testing.T, p *proctest.Agent, name string) objectSet {
	t.Helper()
	public, err := x509.MarshalPKIXPublicKey(issuerKey().Public())
	if err != nil {
		t.Fatal(err)
	}
	sendChanges(t, p, []recordedChange{
		{"/v1/acl/policy", fmt.Sprintf(`{"Name":%q,"Rules":%q}`, name, `key_prefix "`+name+`/" { policy = "read" }`)},
		{"/v1/acl/role", fmt.Sprintf(`{"Name":%[1]q,"Policies":[{"Name":%[1]q}],"ServiceIdentities":[{"ServiceName":%[1]q}]}`, name)},
		{"/v1/acl/auth-method", fmt.Sprintf(`{"Name":%q,"Type":"jwt","Config":{"JWTValidationPubKeys":[%q],"JWTSupportedAlgs":["EdDSA"],
			"BoundAudiences":["muster"],"ClaimMappings":{"sub":"name"}}}`, name, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public}))},
		{"/v1/acl/binding-rule", fmt.Sprintf(`{"AuthMethod":%q,"BindType":"role","BindName":"${value.name}","Selector":"value.name != nobody"}`, name)},
		instanceOnOwnNode(name),
		{"/v1/kv/" + name + "/ttl?ttl=24h", "temporary"},
	})
	query := &api.PreparedQueryDefinition{Name: name, Service: api.ServiceQuery{Service: name, OnlyPassing: true}, DNS: api.QueryDNSOptions{TTL: "7s"}}
	if _, _, err := p.Client.PreparedQuery().Create(query, nil); err != nil {
		t.Fatal(err)
	}
	token, _, err := p.Client.ACL().TokenCreate(&api.ACLToken{Description: name, Roles: []*api.ACLLink{{Name: name}}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	session, _, err := p.Client.Session().Create(&api.SessionEntry{Name: name, Node: name, NodeChecks: []string{"up"}, TTL: "24h"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	sendChanges(t, p, []recordedChange{{"/v1/kv/" + name + "/lock?acquire=" + session, "held"}})
	set := objectSet{Name: name, Secret: token.SecretID, Session: session}
	set.login(t, p)
	return set
}

// instanceOnOwnNode registers a service and a node, both with the given name.
func instanceOnOwnNode(name string) recordedChange {
	return recordedChange{"/v1/catalog/register", fmt.Sprintf(`{"Node":%[1]q,"Address":"127.0.0.9","Service":{"Service":%[1]q,"Port":81},"Check":{"Name":"up","Status":"passing"}}`, name)}
}

// login returns the secret of a new token from the set's auth method.
func (s objectSet) login(t *testing.T, p *proctest.Agent) string {
	t.Helper()
	claims := jwt.MapClaims{"sub": s.Name, "aud": "muster", "iat": time.Now().Unix(), "exp": time.Now().Add(time.Hour).Unix()}
	bearer, err := jwt.NewWithClaims(jwt.SigningMethodEdDSA, claims).SignedString(issuerKey())
	if err != nil {
		t.Fatal(err)
	}
	token, _, err := p.Client.ACL().Login(&api.ACLLoginParams{AuthMethod: s.Name, BearerToken: bearer}, nil)
	if err != nil {
		t.Fatalf("login with %s: %v", s.Name, err)
	}
	return token.SecretID
}

// use checks that the objects still work. It ends the session.
func (s objectSet) use(t *testing.T, p *proctest.Agent) {
	t.Helper()
	keys, lock := p.Client.KV(), s.Name+"/lock"
	for _, secret := range []string{s.Secret, s.login(t, p)} {
		if got, _, err := keys.Get(lock, &api.QueryOptions{Token: secret}); err != nil || got == nil || got.Session != s.Session {
			t.Errorf("%s = %+v, %v; want it held by %s", lock, got, err, s.Session)
		}
		if _, err := keys.Delete(lock, &api.WriteOptions{Token: secret}); err == nil {
			t.Errorf("a read-only token deleted %s", lock)
		}
	}
	if _, err := p.Client.Session().Destroy(s.Session, nil); err != nil {
		t.Fatal(err)
	}
	if got, _, err := keys.Get(lock, nil); err != nil || got == nil || got.Session != "" {
		t.Errorf("%s = %+v, %v; want it released with its session", lock, got, err)
	}
	expectPorts(t, p, s.Name+".query.consul.", 81)

	response, err := http.Get("http://" + p.Address() + "/v1/kv/" + s.Name + "/ttl")
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
	if seconds, err := strconv.Atoi(response.Header.Get("X-Muster-TTL")); err != nil || seconds <= 0 {
		t.Errorf("%s/ttl: %s with a TTL of %d, %v", s.Name, response.Status, seconds, err)
	}
}
