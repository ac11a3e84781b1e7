package rpc

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io"
)

// These are the protocols that a connection to the server port can request. The numbers are part of
// the wire format, and must never be changed or reused.
const (
	// ProtocolRaft carries Raft's requests between servers.
	ProtocolRaft byte = 1
	// ProtocolCalls carries the Apply and Query calls of agents, over gRPC. The service is declared
	// by hand, without Protocol Buffers.
	ProtocolCalls byte = 2
	// The number 3 must not be reused: the first release had it as an alternative to gRPC.

	// protocolRemote is ProtocolCalls for a server of another datacenter. The caller belongs to
	// another cluster, and never counts as a server of this one.
	protocolRemote byte = 4
	// protocolSign carries one auto_encrypt certificate request. It is the only protocol that needs
	// no client certificate under verify_incoming.
	protocolSign byte = 5
	// ProtocolEtcd and ProtocolZooKeeper carry one connection that a client agent relays.
	ProtocolEtcd      byte = 6
	ProtocolZooKeeper byte = 7
	// protocolRenew carries one request of a [Renewer].
	protocolRenew byte = 8
)

// These are the formats of a hello and of the data after it. The numbers are part of the wire
// format, and must never be changed or reused.
const (
	// FormatPlain is the hello that the package comment describes, followed by the protocol's data
	// without further framing.
	FormatPlain byte = 1
	// formKeyed is FormatPlain with a [keyProof] after the hello, and another after its acceptance.
	formKeyed byte = 2
)

// Status is a server's response to a hello. The numbers are part of the wire format, and must never
// be changed or reused.
type Status byte

const (
	// StatusAccepted means that the connection now carries the requested protocol.
	StatusAccepted Status = 1
	// StatusWrongCluster means that the server belongs to another cluster.
	StatusWrongCluster Status = 2
	// StatusWrongTarget means that the server does not have the node ID that the dialer requested.
	StatusWrongTarget Status = 3
	// StatusUnknownProtocol means that the server does not know the requested protocol.
	StatusUnknownProtocol Status = 4
	// StatusUnknownFormat means that the server does not know the format of the hello.
	StatusUnknownFormat Status = 5
	// StatusNotServed means that the server knows the protocol, but does not currently serve it.
	StatusNotServed Status = 6
	// StatusBusy means that the server has too many new connections to handle.
	StatusBusy Status = 7
	// StatusMalformed means that the server could not read the hello.
	StatusMalformed Status = 8
	// StatusTooMany means that the server has reached its limit of open connections, either for the
	// dialer's address or in total.
	StatusTooMany Status = 9
	// StatusNoTLS means that the dialer uses TLS, but the server has no certificate.
	StatusNoTLS Status = 10
	// StatusTLSOnly means that the server accepts only TLS connections.
	StatusTLSOnly Status = 11
	// StatusNoServer means that the requested protocol needs a server certificate, which the dialer
	// does not have.
	StatusNoServer Status = 12
	// StatusNoKey means that the dialer has not proven one of the server's gossip keys.
	StatusNoKey Status = 13
)

// String describes the status for messages.
func (s Status) String() string {
	switch s {
	case StatusAccepted:
		return "accepted"
	case StatusWrongCluster:
		return "wrong cluster"
	case StatusWrongTarget:
		return "wrong target"
	case StatusUnknownProtocol:
		return "unknown protocol"
	case StatusUnknownFormat:
		return "unknown handshake format"
	case StatusNotServed:
		return "protocol not served"
	case StatusBusy:
		return "busy"
	case StatusMalformed:
		return "malformed handshake"
	case StatusTooMany:
		return "too many connections from this address (limits.rpc_max_conns_per_client) or in total"
	case StatusNoTLS:
		return "the server has no TLS certificate (cert_file), but the calling agent sets verify_outgoing"
	case StatusTLSOnly:
		return "the server requires TLS (verify_incoming), but the calling agent does not set verify_outgoing"
	case StatusNoServer:
		return "the certificate is not a server certificate (verify_server_hostname), or is missing (verify_outgoing)"
	case StatusNoKey:
		return "the calling agent has not proven that it has one of the server's gossip keys (encrypt)"
	}
	return fmt.Sprintf("unknown status %d", byte(s))
}

// hello is the first message of a connection. The dialer sends it to request a protocol, and to
// name the cluster and the node that it expects.
type hello struct {
	protocol byte
	form     byte
	cluster  [16]byte
	target   string
	proof    keyProof // only in formKeyed
}

// errUnknownForm is returned by readHello for a hello in an unknown format.
var errUnknownForm = errors.New("unknown handshake format")

// append adds the bytes of h to b.
func (h hello) append(b []byte) []byte {
	b = append(b, h.protocol, h.form)
	b = appendIdentity(b, h.cluster, h.target)
	if h.form == formKeyed {
		b = append(b, h.proof[:]...)
	}
	return b
}

// refusal returns the error for a refusal of h that the server at address has not sent in the usual
// format, and that therefore lacks the server's identity.
func (h hello) refusal(status Status, address string) *HandshakeError {
	return &HandshakeError{Status: status, Address: address, Protocol: h.protocol, Format: h.form, WantCluster: h.cluster, WantID: h.target, HaveID: h.target}
}

// readHello reads exactly one hello from r, without reading ahead. If the format is unknown, it
// reads only the protocol and format bytes, and returns errUnknownForm.
func readHello(r io.Reader) (hello, error) {
	var head [2]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return hello{}, fmt.Errorf("cannot read the handshake: %w", err)
	}
	h := hello{protocol: head[0], form: head[1]}
	if h.form != FormatPlain && h.form != formKeyed {
		return h, errUnknownForm
	}
	var err error
	h.cluster, h.target, err = readIdentity(r)
	if err == nil && h.form == formKeyed {
		_, err = io.ReadFull(r, h.proof[:])
	}
	if err != nil {
		return h, fmt.Errorf("cannot read the handshake: %w", err)
	}
	return h, nil
}

// appendIdentity appends a cluster ID and a node ID to b. A hello and a refusal both use this
// encoding.
func appendIdentity(b []byte, cluster [16]byte, id string) []byte {
	b = append(b, cluster[:]...)
	b = append(b, byte(len(id)))
	return append(b, id...)
}

// readIdentity reads what appendIdentity wrote.
func readIdentity(r io.Reader) (cluster [16]byte, id string, err error) {
	var fixed [17]byte
	if _, err := io.ReadFull(r, fixed[:]); err != nil {
		return cluster, "", err
	}
	copy(cluster[:], fixed[:16])
	length := int(fixed[16])
	if length == 0 {
		return cluster, "", errors.New("the node ID is empty")
	}
	text := make([]byte, length)
	if _, err := io.ReadFull(r, text); err != nil {
		return cluster, "", err
	}
	return cluster, string(text), nil
}

// sameCluster reports whether two cluster IDs may belong to the same cluster: they are equal, or
// one is all zeros, which means that it is not known yet.
func sameCluster(a, b [16]byte) bool {
	return a == b || a == [16]byte{} || b == [16]byte{}
}

// clusterText formats a cluster ID for messages.
func clusterText(id [16]byte) string {
	if id == [16]byte{} {
		return "(not known yet)"
	}
	return hex.EncodeToString(id[:])
}

// HandshakeError is the error of a dial whose hello the server has rejected. It holds the values that both
// sides sent.
type HandshakeError struct {
	// Status is the reason for the rejection.
	Status Status
	// Address is the address that was dialed.
	Address string
	// Protocol and Format are the protocol and the hello format that the dialer requested.
	Protocol, Format byte
	// WantCluster is the dialer's cluster ID, and WantID is the node ID that it tried to reach.
	WantCluster [16]byte
	WantID      string
	// HaveCluster and HaveID are the cluster ID and the node ID of the server that responded.
	HaveCluster [16]byte
	HaveID      string
}

// Error gives the reason for the rejection, with the relevant values of both sides.
func (r *HandshakeError) Error() string {
	text := fmt.Sprintf("server %q at %s refused the connection: %s", r.HaveID, r.Address, r.Status)
	switch r.Status {
	case StatusWrongCluster:
		return fmt.Sprintf("%s: it belongs to cluster %s, this agent to %s", text, clusterText(r.HaveCluster), clusterText(r.WantCluster))
	case StatusWrongTarget:
		return fmt.Sprintf("%s: it is node %q, expected node %q", text, r.HaveID, r.WantID)
	case StatusUnknownProtocol, StatusNotServed:
		return fmt.Sprintf("%s: protocol %d was requested", text, r.Protocol)
	case StatusUnknownFormat:
		return fmt.Sprintf("%s: format %d was used", text, r.Format)
	}
	return text
}

// Is reports whether target is a HandshakeError of the same status, so that callers
// can write errors.Is(err, &HandshakeError{Status: StatusWrongCluster}).
func (r *HandshakeError) Is(target error) bool {
	other, ok := target.(*HandshakeError)
	return ok && other.Status == r.Status
}
