package zookeeper

import (
	"strings"
	"testing"
)

// The values are those of the example in RFC 2831, section 4.
const (
	exampleNonce    = "OA6MG9tEQGm2hh"
	exampleResponse = `charset=utf-8,username="chris",realm="elwood.innosoft.com",nonce="OA6MG9tEQGm2hh",nc=00000001,cnonce="OA6MHXh6VqTrRk",` +
		`digest-uri="imap/elwood.innosoft.com",response=d388dad90d4bbd760a152321f2143af7,qop=auth`
)

// onePassword is the password of every user.
type onePassword string

func (p onePassword) SASLPassword(string) string { return string(p) }

func connWithPassword(password string) *conn {
	return &conn{server: &Server{config: Config{Users: onePassword(password)}}}
}

func TestVerifyDigest(t *testing.T) {
	user, proof, err := connWithPassword("secret").verifyDigest(exampleNonce, []byte(exampleResponse))
	if user != "chris" || proof != "ea40f60335c427b5527b84dbabcdfffd" || err != nil {
		t.Errorf("got %q, %q, %v", user, proof, err)
	}
	for _, c := range []struct{ password, nonce, extra, want string }{
		{"other", exampleNonce, "", "password is wrong"},
		{"", exampleNonce, "", "not in zookeeper.sasl_users"},
		{"secret", "new", "", "does not match"},
		{"secret", exampleNonce, `,authzid="root"`, "another user"},
		{"secret", "", "", "Kerberos"},
	} {
		if _, _, err := connWithPassword(c.password).verifyDigest(c.nonce, []byte(exampleResponse+c.extra)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func FuzzDigestResponse(f *testing.F) {
	f.Add(exampleResponse)
	f.Add(`a="\`)
	f.Fuzz(func(t *testing.T, response string) {
		if _, _, err := connWithPassword("other").verifyDigest(exampleNonce, []byte(response)); err == nil {
			t.Error("accepted without the password")
		}
	})
}
