package api

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"testing"

	"github.com/muster-sd/muster/api/apitype"
)

// keyholders implements Keyring for a fixed list of members.
type keyholders []apitype.KeyHolder

func (k keyholders) Keys() apitype.KeyHolder { return k[0] }

func (k keyholders) ChangeKeys(_ context.Context, change apitype.KeyChange, key []byte) []apitype.KeyHolder {
	if change == apitype.UseKey && bytes.Equal(key, []byte("new")) {
		k[1].Err = errors.New("no answer")
	}
	return k
}

func TestKeyring(t *testing.T) {
	first, second := []byte("first"), []byte("second")
	a, b := base64.StdEncoding.EncodeToString(first), base64.StdEncoding.EncodeToString(second)
	for _, test := range []struct {
		method, target, body string
		status               int
		want                 string
	}{
		{"GET", "", "", 200, `[{"WAN":true,"Datacenter":"dc1","Segment":"","Keys":{"` + a + `":1,"` + b + `":1},"PrimaryKeys":{"` + a + `":1},"NumNodes":1},` +
			`{"WAN":false,"Datacenter":"dc1","Segment":"","Keys":{"` + a + `":2,"` + b + `":1},"PrimaryKeys":{"` + a + `":2},"NumNodes":2}]`},
		{"GET", "?local-only=true", "", 200, `[{"WAN":false,"Datacenter":"dc1","Segment":"","Keys":{"` + a + `":2,"` + b + `":1},"PrimaryKeys":{"` + a + `":2},"NumNodes":2}]`},
		{"GET", "?relay-factor=6", "", 400, "Invalid relay-factor: Relay factor must be in range: [0, 5]"},
		{"POST", "", `{"Key": "` + b + `"}`, 200, ""},
		{"POST", "", `{"Key": "short"}`, 500, "2 errors occurred:\n\t* WAN error: illegal base64 data at input byte 4\n\t* dc1 (LAN) error: illegal base64 data at input byte 4\n\n"},
		{"POST", "", `{"Key"`, 400, "Request decode failed: unexpected EOF"},
		{"PUT", "?local-only=true", `{"Key": ""}`, 400, "Invalid use of local-only: local-only can only be set for list requests"},
		{"PUT", "", `{"Key": "bmV3"}`, 500, "2 errors occurred:\n\t* dc1 (LAN) error: 1/2 nodes reported failure\n\t* web: no answer\n\n"},
	} {
		m := newMocks()
		m.keyring = keyholders{{Node: "one", Server: true, Keys: [][]byte{first, second}}, {Node: "web", Keys: [][]byte{first}}}
		r := do(t, m.handler(t), test.method+" /v1/operator/keyring"+test.target, test.body)
		if r.Code != test.status || r.Body.String() != test.want {
			t.Errorf("%s %s %s: %d %s\nwant %d %s", test.method, test.target, test.body, r.Code, r.Body, test.status, test.want)
		}
	}
}
