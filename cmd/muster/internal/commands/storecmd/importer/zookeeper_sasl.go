package importer

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/muster-sd/muster/kv/znode/digestmd5"
)

// loggedIn is a connection whose ZooKeeper session is already open and authenticated with SASL. The
// client library supports no SASL, and expects to open the session itself. loggedIn therefore
// discards the library's handshake request, and replays the response to the real handshake.
type loggedIn struct {
	net.Conn
	reader  io.Reader
	greeted bool // the library's handshake has been dropped
}

func (c *loggedIn) Read(p []byte) (int, error) { return c.reader.Read(p) }

func (c *loggedIn) Write(p []byte) (int, error) {
	if !c.greeted {
		c.greeted = true
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// logIn opens a session, and authenticates it with DIGEST-MD5. credential is USER:PASSWORD.
func logIn(conn net.Conn, credential string) (net.Conn, error) {
	_ = conn.SetDeadline(time.Now().Add(sourceTimeout))
	defer func() { _ = conn.SetDeadline(time.Time{}) }()
	// Build the connect request: the protocol version, the last zxid, the session timeout, the
	// session ID and the session password. All but the timeout are zero.
	hello := binary.BigEndian.AppendUint32(make([]byte, 4+8), uint32(sourceTimeout.Milliseconds()))
	greeting, err := exchange(conn, withLength(append(hello, make([]byte, 8)...), make([]byte, 16)))
	if err != nil {
		return nil, err
	}
	challenge, err := saslStep(conn, "")
	if err != nil {
		return nil, err
	}
	user, password, _ := strings.Cut(credential, ":")
	d := digestmd5.Parse(challenge)
	d["username"], d["cnonce"], d["nc"], d["digest-uri"], d["authzid"] = user, rand.Text(), "00000001", "zookeeper/"+digestmd5.Realm, ""
	proof, want := d.Digests(password, digestmd5.Latin1)
	quote := strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace
	reply, err := saslStep(conn, fmt.Sprintf(`charset=utf-8,username="%s",realm="%s",nonce="%s",nc=%s,cnonce="%s",digest-uri="%s",response=%s,qop=auth`,
		quote(user), quote(d["realm"]), quote(d["nonce"]), d["nc"], d["cnonce"], d["digest-uri"], proof))
	if err != nil {
		return nil, err
	}
	if digestmd5.Parse(reply)["rspauth"] != want {
		return nil, errSASL
	}
	return &loggedIn{Conn: conn, reader: io.MultiReader(bytes.NewReader(withLength(nil, greeting)), conn)}, nil
}

var errSASL = errors.New("SASL authentication failed; check the user and password in -from-sasl-file, and that the server offers DIGEST-MD5")

// saslStep sends a SASL token, and returns the token in the server's reply.
func saslStep(conn net.Conn, token string) (string, error) {
	const opSASL, header = 102, 16 // a reply's header has the xid, zxid and error code
	reply, err := exchange(conn, withLength([]byte{0, 0, 0, 1, 0, 0, 0, opSASL}, []byte(token)))
	switch {
	case err != nil && !errors.Is(err, io.EOF): // after a wrong password, a server may just close the connection
		return "", err
	case len(reply) <= header+4 || binary.BigEndian.Uint32(reply[header-4:]) != 0:
		return "", errSASL
	}
	return string(reply[header+4:]), nil
}

// exchange sends request as a length-prefixed frame, and returns the body of the next frame from
// the server.
func exchange(conn net.Conn, request []byte) ([]byte, error) {
	if _, err := conn.Write(withLength(nil, request)); err != nil {
		return nil, err
	}
	var length uint32
	if err := binary.Read(conn, binary.BigEndian, &length); err != nil {
		return nil, err
	}
	if length > maxAuthFile {
		return nil, fmt.Errorf("this may not be a ZooKeeper client port: a response claims %d bytes, and the limit is %d", length, maxAuthFile)
	}
	reply := make([]byte, length)
	_, err := io.ReadFull(conn, reply)
	return reply, err
}

func withLength(to, b []byte) []byte {
	return append(binary.BigEndian.AppendUint32(to, uint32(len(b))), b...)
}
