package api

import (
	"encoding/base64"
	"encoding/json"
	"io"
	"slices"
	"strconv"

	"github.com/muster-sd/muster/kv"
)

const (
	// entryOverhead is the typical encoded size of an entry without its key and value.
	entryOverhead = 120
	// entryBatch is how many bytes of entries are collected for one write.
	entryBatch = 4 << 10
)

// entries is a list of KV entries in a response. Clients read thousands of entries at once, so the
// type has its own JSON encoder. The standard library takes about twice as long (see
// BenchmarkListKeys).
type entries []*kv.Entry

func (list entries) writeJSON(w io.Writer) error {
	b := append(make([]byte, 0, 2*entryOverhead), '[')
	for i, e := range list {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendEntry(slices.Grow(b, entryOverhead+len(e.Key)+base64.StdEncoding.EncodedLen(len(e.Value))), e)
		if len(b) >= entryBatch {
			if _, err := w.Write(b); err != nil {
				return err
			}
			b = b[:0]
		}
	}
	_, err := w.Write(append(b, ']'))
	return err
}

// appendEntry appends the JSON form of e to b. The output is the same as encoding/json produces for
// newEntry(e).
func appendEntry(b []byte, e *kv.Entry) []byte {
	b = strconv.AppendUint(append(b, `{"LockIndex":`...), e.LockIndex, 10)
	b = appendText(append(b, `,"Key":`...), e.Key)
	b = strconv.AppendUint(append(b, `,"Flags":`...), e.Flags, 10)
	b = append(b, `,"Value":`...)
	if len(e.Value) == 0 {
		b = append(b, "null"...)
	} else {
		b = append(base64.StdEncoding.AppendEncode(append(b, '"'), e.Value), '"')
	}
	if e.Session != "" {
		b = appendText(append(b, `,"Session":`...), e.Session)
	}
	b = strconv.AppendUint(append(b, `,"CreateIndex":`...), e.CreateIndex, 10)
	b = strconv.AppendUint(append(b, `,"ModifyIndex":`...), e.ModifyIndex, 10)
	return append(b, '}')
}

// appendText appends s to b as a JSON string. It uses encoding/json only for the rare strings that
// need escaping.
func appendText(b []byte, s string) []byte {
	for _, c := range []byte(s) {
		if c < ' ' || c > '~' || c == '"' || c == '\\' || c == '<' || c == '>' || c == '&' {
			quoted, _ := json.Marshal(s) // a string can always be encoded
			return append(b, quoted...)
		}
	}
	return append(append(append(b, '"'), s...), '"')
}

// entryWithTTL is an entry of a list with ?show-ttl. Other lists lack the field, because some clients
// of Consul reject a field that they do not know.
type entryWithTTL struct {
	entry
	TTL string `json:",omitempty"`
}

func newEntryWithTTL(e *kv.Entry) entryWithTTL {
	out := entryWithTTL{entry: newEntry(e)}
	if e.TTL != 0 {
		out.TTL = e.TTL.String()
	}
	return out
}
