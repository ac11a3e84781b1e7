package audit

import (
	"encoding/json"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"
)

// Result is the outcome of an operation.
type Result string

// The results.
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
	Protocol string `json:"protocol"`
	// Source is the client's address.
	Source string `json:"source"`
	// Accessor is empty if ACLs are disabled or the token is unknown.
	Accessor string `json:"accessor_id"`
	// User is an identity that the client has proved without a token, such as a SASL user.
	User string `json:"user,omitempty"`
	// Datacenter is set if the request names one.
	Datacenter string `json:"datacenter,omitempty"`
	Operation  string `json:"operation"`
	// Objects holds the names or IDs that the operation concerns.
	Objects []string `json:"objects"`
	Result  Result   `json:"result"`
	// Routine marks a periodic write, such as a renewal.
	Routine bool `json:"-"`

	// token is set by [Log.Identify] if it has found no accessor ID, and slow if that was for lack of time.
	token *string
	slow  bool
}

// line is the format of the file.
type line struct {
	Time time.Time `json:"time"`
	Record
	// Lost is the number of lines that are missing before this one.
	Lost uint64 `json:"lost,omitempty"`
}

// encode returns the lines of a record.
func (r Record) encode(now time.Time) []byte {
	names := make([]string, len(r.Objects))
	for i, name := range r.Objects {
		names[i] = printable(name)
	}
	r.Datacenter = printable(r.Datacenter)
	if r.Objects = names; len(names) <= maxObjects {
		return line{Time: now, Record: r}.encode()
	}
	var out []byte
	for r.Objects = range slices.Chunk(names, maxObjects) {
		out = append(out, line{Time: now, Record: r}.encode()...)
	}
	return out
}

func (l line) encode() []byte {
	l.Time = l.Time.UTC()
	text, _ := json.Marshal(l) // strings and the current time always encode
	return append(text, '\n')
}

// printable cuts a long name, and quotes a binary one, whose bytes JSON would replace.
func printable(name string) string {
	valid := utf8.ValidString(name)
	if len(name) > maxNameBytes {
		end := maxNameBytes
		for valid && !utf8.RuneStart(name[end]) {
			end--
		}
		name = name[:end] + "..."
	}
	if !valid {
		return strconv.QuoteToASCII(name)
	}
	return name
}
