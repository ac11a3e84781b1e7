package audit

import (
	"crypto/tls"
	"encoding/json"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/muster-sd/muster/internal/text/wording"
)

// Result is the outcome of an operation.
type Result string

// The possible results of an operation.
const (
	OK     Result = "ok"
	Denied Result = "denied"
	// Failed means that the operation had no effect, for a reason other than permissions.
	Failed Result = "failed"
	// Unknown means that a write may still take effect, as after a timeout.
	Unknown Result = "unknown"
)

// Record describes one operation. No field may hold a secret, a value or an error message, which could quote one.
type Record struct {
	// Agent is the node name, which [Log.Add] sets.
	Agent    string `json:"agent"`
	Protocol string `json:"protocol"`
	// Source is the client's address.
	Source string `json:"source"`
	// Accessor is empty if ACLs are disabled or the token is unknown.
	Accessor string `json:"accessor_id"`
	// User is the identity with which the client authenticated other than by a token, such as a
	// SASL user or a [CertificateName].
	User string `json:"user,omitempty"`
	// Datacenter is set if the request names one.
	Datacenter string `json:"datacenter,omitempty"`
	Operation  string `json:"operation"`
	// Action is "create" or "update" for a write of an ACL object.
	Action string `json:"action,omitempty"`
	// Objects holds the names or IDs that the operation concerns.
	Objects []string `json:"objects"`
	// Grants holds the permissions that an ACL object has after a write.
	Grants []string `json:"grants,omitempty"`
	Result Result   `json:"result"`
	// Routine marks a periodic write, such as a renewal.
	Routine bool `json:"-"`

	// token holds the client's token if [Log.Identify] found no accessor ID for it. slow is true if
	// that lookup timed out.
	token *string
	slow  bool
}

// CertificateName returns the common name of a verified client certificate, or else its first URI or DNS name.
// It returns "" if there is none, or if the connection is nil.
func CertificateName(connection *tls.ConnectionState) string {
	if connection == nil || len(connection.VerifiedChains) == 0 {
		return ""
	}
	switch c := connection.VerifiedChains[0][0]; {
	case c.Subject.CommonName != "":
		return c.Subject.CommonName
	case len(c.URIs) > 0:
		return c.URIs[0].Redacted()
	case len(c.DNSNames) > 0:
		return c.DNSNames[0]
	}
	return ""
}

// line is one line of the audit log file.
type line struct {
	Time time.Time `json:"time"`
	Record
	// Lost is the number of lines that are missing before this one.
	Lost uint64 `json:"lost,omitempty"`
}

// appendTo appends the record to b as JSON. It uses several lines if the record has more than
// maxObjects objects or grants.
func (r Record) appendTo(b []byte, now time.Time) []byte {
	for len(r.Grants) > maxObjects { // each line repeats the record's other fields
		part := r
		part.Grants, r.Grants = r.Grants[:maxObjects], r.Grants[maxObjects:]
		b = line{Time: now, Record: part}.appendTo(b)
	}
	for rest := r.Objects; ; {
		n := min(len(rest), maxObjects)
		r.Objects, rest = rest[:n], rest[n:]
		if b = (line{Time: now, Record: r}).appendTo(b); len(rest) == 0 {
			return b
		}
	}
}

// appendTo appends the line to b, encoded as encoding/json would encode it. It is written by hand
// because reflection took half of the audit log's CPU time.
func (l line) appendTo(b []byte) []byte {
	b = l.Time.UTC().AppendFormat(append(b, `{"time":"`...), time.RFC3339Nano)
	b = appendString(append(b, `","agent":`...), l.Agent)
	b = appendString(append(b, `,"protocol":`...), l.Protocol)
	b = appendString(append(b, `,"source":`...), l.Source)
	b = appendString(append(b, `,"accessor_id":`...), l.Accessor)
	if l.User != "" {
		b = appendString(append(b, `,"user":`...), l.User)
	}
	if l.Datacenter != "" {
		b = appendString(append(b, `,"datacenter":`...), l.Datacenter)
	}
	b = appendString(append(b, `,"operation":`...), l.Operation)
	if l.Action != "" {
		b = appendString(append(b, `,"action":`...), l.Action)
	}
	b = appendList(append(b, `,"objects":`...), l.Objects)
	if len(l.Grants) > 0 {
		b = appendList(append(b, `,"grants":`...), l.Grants)
	}
	b = appendString(append(b, `,"result":`...), string(l.Result))
	if l.Lost > 0 {
		b = strconv.AppendUint(append(b, `,"lost":`...), l.Lost, 10)
	}
	return append(b, "}\n"...)
}

func appendList(b []byte, list []string) []byte {
	b = append(b, '[')
	for i, s := range list {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendString(b, s)
	}
	return append(b, ']')
}

func appendString(b []byte, s string) []byte {
	s = printable(s)
	for i := range len(s) {
		if c := s[i]; c < ' ' || c > '~' || c == '"' || c == '\\' {
			quoted, _ := json.Marshal(s) // a string always encodes
			return append(b, quoted...)
		}
	}
	return append(append(append(b, '"'), s...), '"')
}

// printable truncates a long name. It quotes a name that is not valid UTF-8, because JSON encoding
// would replace the invalid bytes.
func printable(name string) string {
	if !utf8.ValidString(name) {
		return strconv.QuoteToASCII(wording.Cut(name, maxNameBytes, "..."))
	}
	return wording.ShortenBytes(name, maxNameBytes, "...")
}
