package api

import (
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"

	"github.com/muster-sd/muster/internal/limit/memory"
)

// checkElements rejects JSON that would be expensive to decode. A limit on the size in bytes is not
// enough, because the three bytes "{}," can decode to a struct of 700 bytes. checkElements only
// counts elements and nesting levels, and builds no values. The count does not depend on Go types,
// so it also covers fields that are added later.
//
// length is the number of elements in the outermost array or object, or zero if the scan stopped
// before its end. decoded estimates the bytes that decoding needs in addition to the text.
// checkElements does not report syntax errors. It leaves them to the decoder, which validates the
// text before it allocates memory.
func checkElements(text []byte) (length, decoded int64, err error) {
	d := jsontext.NewDecoder(bytes.NewBuffer(text), json.DefaultOptionsV1())
	var total int64
	for {
		kind, count := d.StackIndex(d.StackDepth())
		token, err := d.ReadToken()
		if err != nil {
			return 0, 0, nil
		}
		if d.StackDepth() > maxBodyDepth {
			return 0, 0, tooLarge("Request body is nested too deeply: more than %d levels", maxBodyDepth)
		}
		if k := token.Kind(); k == ']' || k == '}' {
			if kind == '{' {
				count /= 2 // the decoder counts both the names and the values
				decoded += memory.OperationBytes
			}
			if d.StackDepth() == 0 {
				length = count
			}
			if total += count; count > maxListElements {
				return length, 0, tooLarge("Request body has too many elements in %.100q: %d, max: %d",
					cmp.Or(d.StackPointer(), "/"), count, maxListElements)
			}
		}
		if d.StackDepth() == 0 {
			break
		}
	}
	if total > maxBodyElements {
		return length, 0, tooLarge("Request body has too many elements in total: %d, max: %d", total, maxBodyElements)
	}
	return length, decoded + total*elementBytes, nil
}
