package api

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"io"
	"iter"
	"slices"
)

// Responses are encoded incrementally with encoding/json/v2, using options that produce the same
// output as encoding/json. The older package holds a whole document in memory, and a response can
// be far larger than the state behind it. For example, a node's checks are repeated for each of its
// instances, and a transaction may read one key prefix many times.
var (
	compactJSON = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsontext.EscapeForHTML(false)) // htmlEscaper does the escaping instead
	prettyJSON  = jsonv2.JoinOptions(compactJSON, jsontext.WithIndent("    "))
)

// encodeJSON writes value to w as compact JSON.
func encodeJSON(w io.Writer, value any) error {
	if list, ok := value.(entries); ok {
		return list.writeJSON(w)
	}
	return jsonv2.MarshalWrite(htmlEscaper{w}, value, compactJSON)
}

// encode writes value to w, indented if the request or the configuration asks for that.
func (c *call) encode(w io.Writer, value any) error {
	if !c.h.Config.Pretty && !c.has("pretty") {
		return encodeJSON(w, value)
	}
	if list, ok := value.(entries); ok {
		value = lazily(list, newEntry, nil)
	}
	if err := jsonv2.MarshalWrite(htmlEscaper{w}, value, prettyJSON); err != nil {
		return err
	}
	_, err := io.WriteString(w, "\n")
	return err
}

// htmlEscaper escapes <, > and & in a JSON stream. The encoder's own escaping is not used, because
// it buffers each escaped string as a whole. For one megabyte of these characters, it would
// allocate 30 MB.
type htmlEscaper struct{ out io.Writer }

func (w htmlEscaper) Write(p []byte) (written int, err error) {
	if bytes.IndexByte(p, '<') < 0 && bytes.IndexByte(p, '>') < 0 && bytes.IndexByte(p, '&') < 0 {
		return w.out.Write(p)
	}
	var escaped bytes.Buffer
	for piece := range slices.Chunk(p, 8<<10) {
		json.HTMLEscape(&escaped, piece)
		if _, err := escaped.WriteTo(w.out); err != nil {
			return written, err
		}
		written += len(piece)
	}
	return written, nil
}

// lazyList is a JSON array whose elements are built one at a time while it is encoded.
type lazyList[T any] iter.Seq[T]

// lazily returns a list that converts each row when the row is needed, and includes the result only
// if keep accepts it. A nil keep accepts every element.
func lazily[Row, T any](rows []Row, convert func(Row) T, keep func(T) bool) lazyList[T] {
	return func(yield func(T) bool) {
		for _, row := range rows {
			if element := convert(row); (keep == nil || keep(element)) && !yield(element) {
				return
			}
		}
	}
}

// MarshalJSONTo writes the array, or null for a nil list.
func (list lazyList[T]) MarshalJSONTo(e *jsontext.Encoder) error {
	if list == nil {
		return e.WriteToken(jsontext.Null)
	}
	if err := e.WriteToken(jsontext.BeginArray); err != nil {
		return err
	}
	for element := range list {
		if err := jsonv2.MarshalEncode(e, element); err != nil {
			return err
		}
	}
	return e.WriteToken(jsontext.EndArray)
}

// errBufferFull stops an encoding that has outgrown the memory allowed for it.
var errBufferFull = errors.New("the encoded value exceeds the buffer limit")

// limitedWriter passes at most left bytes to out. A write that would exceed that limit fails with
// errBufferFull.
type limitedWriter struct {
	out  io.Writer
	left int
}

func (w *limitedWriter) Write(p []byte) (int, error) {
	w.left -= len(p)
	if w.left < 0 {
		return 0, errBufferFull
	}
	return w.out.Write(p)
}
