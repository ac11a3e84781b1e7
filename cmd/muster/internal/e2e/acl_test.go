package e2e

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv"
)

// A user exchanges a JWT for an ACL token, gets the permissions that the binding rule grants, and
// logs out.
func TestE2ELogin(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	p := startServer(t, proctest.NewConfig(t, `acl { enabled = true default_policy = "deny" }`))
	muster(t, p, "kv", "put", "a", "b").Check(t, clitest.Want{Err: "MUSTER_HTTP_TOKEN_FILE", Code: 1})
	folder := t.TempDir()
	root, proof, sink := filepath.Join(folder, "root"), filepath.Join(folder, "jwt"), filepath.Join(folder, "token")
	first := clitest.DecodeJSON[api.ACLToken](t, muster(t, p, "acl", "bootstrap", "-format=json").Out)
	write := func(path, text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(root, first.SecretID)
	manage := func(args ...string) {
		t.Helper()
		if got := muster(t, p, append(args, "-token-file="+root)...); got.Code != 0 || got.Err != "" {
			t.Fatalf("%s: exit code %d, %s", strings.Join(args, " "), got.Code, got.Err)
		}
	}

	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		t.Fatal(err)
	}
	config, _ := json.Marshal(map[string]any{
		"JWTValidationPubKeys": []string{string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public}))},
		"ClaimMappings":        map[string]string{"project": "project"},
	})
	manage("acl", "auth-method", "create", "-name=ci", "-type=jwt", "-max-token-ttl=1h", "-config="+string(config))
	manage("acl", "binding-rule", "create", "-method=ci", "-bind-type=service", "-bind-name=${value.project}", `-selector=value.project != ""`)
	signed, err := jwt.NewWithClaims(jwt.SigningMethodES256, jwt.MapClaims{"exp": time.Now().Unix() + 600, "project": "web"}).SignedString(key)
	if err != nil {
		t.Fatal(err)
	}

	login := []string{"login", "-method=ci", "-bearer-token-file=" + proof, "-token-sink-file=" + sink}
	write(proof, signed+"x")
	muster(t, p, login...).Check(t, clitest.Want{Err: "cannot log in with the auth method", Code: 1})
	write(proof, signed)
	muster(t, p, login...).Check(t, clitest.Want{})
	if got := muster(t, p, "acl", "explain", "-token-file="+sink, "service", "db", "write"); got.Code != 1 || !strings.HasPrefix(got.Out, "denied: service:write") {
		t.Errorf("exit code %d, %s%s", got.Code, got.Out, got.Err)
	}
	muster(t, p, "services", "register", "-token-file="+sink, "-name=web").Check(t, clitest.Want{Out: "Registered service: web\n"})
	muster(t, p, "services", "register", "-token-file="+sink, "-name=db").Check(t, clitest.Want{Err: "lacks permission 'service:write' on \"db\"", Code: 1})

	muster(t, p, "logout", "-token-file="+root).Check(t, clitest.Want{Err: "token wasn't created via login", Code: 1})
	muster(t, p, "logout", "-token-file="+sink).Check(t, clitest.Want{})
	muster(t, p, "services", "register", "-token-file="+sink, "-name=web").Check(t, clitest.Want{Err: "ACL not found", Code: 1})
	if log := p.Output(); strings.Contains(log, signed) || strings.Contains(log, first.SecretID) {
		t.Error("the log has a secret")
	}
}
