package login

import (
	"context"
	"crypto"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/golang-jwt/jwt/v5"
)

func jwks(keys ...crypto.PublicKey) string {
	set := jose.JSONWebKeySet{}
	for _, key := range keys {
		set.Keys = append(set.Keys, jose.JSONWebKey{Key: key, Use: "sig"})
	}
	return string(must(json.Marshal(set)))
}

// answering returns an Ask function that serves answers by URL, and a pointer to the list of URLs
// that were requested.
func answering(answers map[string]string) (Ask, *[]string) {
	asked := &[]string{}
	return func(_ context.Context, q Question, _ time.Duration) ([]byte, error) {
		*asked = append(*asked, q.URL)
		if text, ok := answers[q.URL]; ok {
			return []byte(text), nil
		}
		return nil, errors.New("it answers 404 Not Found")
	}, asked
}

func TestKeysOfAnIssuer(t *testing.T) {
	const keys, provider, configuration = "https://ci.example/keys", "https://ci.example", "https://ci.example/.well-known/openid-configuration"
	direct := claims{"JWTValidationPubKeys": nil, "JWKSURL": keys}
	discovered := claims{"JWTValidationPubKeys": nil, "OIDCDiscoveryURL": provider, "BoundIssuer": ""}
	good := signed(jwt.SigningMethodES256, ecKey, nil)
	for _, c := range []struct {
		name    string
		config  claims
		answers map[string]string
		asked   []string
		err     string // contained in the error; empty if there is none
	}{
		{"a set", direct, map[string]string{keys: jwks(rsaKey.Public(), ecKey.Public())}, []string{keys}, ""},
		{"a provider", discovered, map[string]string{configuration: `{"issuer": "https://ci.example", "jwks_uri": "https://ci.example/keys"}`, keys: jwks(ecKey.Public())},
			[]string{configuration, keys}, ""},
		{"a provider of another name", discovered, map[string]string{configuration: `{"issuer": "https://evil.example", "jwks_uri": "https://ci.example/keys"}`},
			[]string{configuration}, `the discovery document has the issuer "https://evil.example"`},
		{"a provider without TLS", discovered, map[string]string{configuration: `{"issuer": "https://ci.example", "jwks_uri": "http://ci.example/keys"}`},
			[]string{configuration}, "jwks_uri must use HTTPS"},
		{"unsupported keys in the set", direct, map[string]string{keys: strings.Replace(jwks(ecKey.Public()), "[", `[{"kty":"OKP","crv":"X25519","x":"CQ"},{"kty":"EC","crv":"secp256k1"},`, 1)}, []string{keys}, ""},
		{"no answer", direct, nil, []string{keys}, "cannot fetch the issuer's signing keys: it answers 404"},
		{"no keys", direct, map[string]string{keys: `{"keys": []}`}, []string{keys}, "no key that can verify a JWT"},
		{"no JSON", direct, map[string]string{keys: `<html>`}, []string{keys}, "cannot parse the issuer's signing keys"},
		// If no key matches, the keys are fetched a second time, because the issuer may have added
		// one.
		{"keys of others", direct, map[string]string{keys: jwks(strangeKey.Public())}, []string{keys, keys}, "does not match any key of the auth method; allowed algorithms: ES256"},
	} {
		t.Run(c.name, func(t *testing.T) {
			method, err := Read(TypeJWT, config(c.config))
			if err != nil {
				t.Fatal(err)
			}
			ask, asked := answering(c.answers)
			_, err = method.Verify(t.Context(), ask, good, now)
			if (c.err == "") != (err == nil) || err != nil && !strings.Contains(err.Error(), c.err) {
				t.Errorf("got %v, want %q", err, c.err)
			}
			if !slices.Equal(*asked, c.asked) {
				t.Errorf("asked for %q, want %q", *asked, c.asked)
			}
		})
	}
}
