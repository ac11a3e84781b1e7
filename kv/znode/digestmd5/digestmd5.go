// Package digestmd5 computes the messages of the SASL mechanism DIGEST-MD5 (RFC 2831), as ZooKeeper uses it.
package digestmd5

import (
	"crypto/md5"
	"fmt"
	"strings"
)

// Realm is the realm and the server name that ZooKeeper clients use.
const Realm = "zk-sasl-md5"

// Directives holds the name=value pairs of a challenge or a response. The names are in lower case.
type Directives map[string]string

// Digests computes the two digests by which the client and the server prove that they know the
// password. d must hold the directives of the client's response. encode converts the user name,
// realm and password before they are hashed; pass [Latin1] to follow the RFC.
func (d Directives) Digests(password string, encode func(string) string) (client, server string) {
	secret := md5.Sum([]byte(encode(d["username"]) + ":" + encode(d["realm"]) + ":" + encode(password)))
	a1 := string(secret[:]) + ":" + d["nonce"] + ":" + d["cnonce"]
	if d["authzid"] != "" {
		a1 += ":" + d["authzid"]
	}
	digest := func(method string) string {
		a2 := md5.Sum([]byte(method + ":" + d["digest-uri"]))
		return fmt.Sprintf("%x", md5.Sum(fmt.Appendf(nil, "%x:%s:%s:%s:auth:%x", md5.Sum([]byte(a1)), d["nonce"], d["nc"], d["cnonce"], a2)))
	}
	return digest("AUTHENTICATE"), digest("")
}

// Latin1 converts text to ISO 8859-1. If text has a character outside that character set, Latin1
// returns text unchanged.
func Latin1(text string) string {
	var out []byte
	for _, r := range text {
		if r > 0xff {
			return text
		}
		out = append(out, byte(r))
	}
	return string(out)
}

// Parse parses a list of NAME=VALUE pairs whose values may be quoted.
func Parse(text string) Directives {
	directives := Directives{}
	for text != "" {
		name, rest, _ := strings.Cut(text, "=")
		var value []byte
		quoted, i := false, 0
		for ; i < len(rest) && (quoted || rest[i] != ','); i++ {
			switch {
			case rest[i] == '"':
				quoted = !quoted
			case quoted && rest[i] == '\\' && i+1 < len(rest):
				i++
				value = append(value, rest[i])
			case quoted || rest[i] != ' ':
				value = append(value, rest[i])
			}
		}
		directives[strings.ToLower(strings.Trim(name, " ,"))], text = string(value), rest[i:]
	}
	return directives
}
