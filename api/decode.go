package api

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/text/jsonfault"
)

// readLimited is like readBody, for a limit that can be configured. If the body is too large, the
// error message names key, the configuration key that sets the limit.
func (c *call) readLimited(limit int64, key string) ([]byte, error) {
	data, err := c.readBody(limit)
	if errors.Is(err, errBodyTooLarge) {
		return nil, tooLarge("Request body(%s bytes) too large, max size: %d bytes. See %s.", c.bodySize(limit), limit, key)
	}
	return data, err
}

// bodySize describes the size of a request body that exceeds limit, for an error message.
func (c *call) bodySize(limit int64) string {
	if c.r.ContentLength > 0 {
		return strconv.FormatInt(c.r.ContentLength, 10)
	}
	return "more than " + strconv.FormatInt(limit, 10)
}

// decode reads a JSON body into v. Field names are case-insensitive, unknown fields are errors,
// and anything after the first value is ignored.
func (c *call) decode(v any) error { return c.decodeAs(textDecodeFailed, v) }

// decodeAs is like decode, but begins its error messages with the prefix failed.
func (c *call) decodeAs(failed string, v any) error {
	text, err := c.jsonBody()
	if err != nil {
		return err
	}
	return c.decodeJSON(failed, text, v)
}

// decodeObject is like decode, but stricter: it rejects a body that is null or has data after the
// first JSON value. The Consul-compatible endpoints accept both.
func (c *call) decodeObject(v any) error {
	text, err := c.jsonBody()
	if err != nil {
		return err
	}
	if err := c.decodeJSON(textDecodeFailed, text, v); err != nil {
		return err
	}
	switch text = bytes.TrimSpace(bytes.TrimPrefix(text, []byte("\ufeff"))); {
	case !json.Valid(text):
		return badRequest("%sthe body has data after its first JSON value", textDecodeFailed)
	case string(text) == "null":
		return badRequest("%sthe body must be a JSON object, got null", textDecodeFailed)
	}
	return nil
}

// jsonBody reads a body of up to maxBody bytes.
func (c *call) jsonBody() ([]byte, error) {
	text, err := c.readBody(maxBody)
	if errors.Is(err, errBodyTooLarge) {
		return nil, tooLarge("Request body too large, max size: %d bytes", maxBody)
	}
	return text, err
}

// decodeJSON decodes text into v, and limits the memory that decoding takes. Every JSON request
// body, except that of a batch (see [decodeBatch]), must be decoded by this function. failed is the
// prefix for error messages.
//
// It uses encoding/json, although responses are encoded with encoding/json/v2, because clients
// compare the error messages of the older package.
func (c *call) decodeJSON(failed string, text []byte, v any) error {
	text, err := asUTF8(failed, text)
	if err != nil {
		return err
	}
	length, decoded, err := checkElements(text)
	if _, txn := v.(*TxnOps); txn && length > maxTxnOps {
		return tooLarge("Transaction contains too many operations (%d > %d)", length, maxTxnOps)
	}
	if err == nil && decoded > int64(max(memory.RequestCopies*len(text), memory.Small)) {
		err = c.claim(memory.Claim{Bytes: memory.RequestCopies*len(text) + int(decoded), Request: true, Received: len(text)})
	}
	if err != nil {
		return err
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return badRequest("%s%v", failed, jsonfault.Explain(err, text))
	}
	return nil
}

// asUTF8 returns a body without its byte-order mark. failed begins the error for UTF-16.
func asUTF8(failed string, text []byte) ([]byte, error) {
	if bytes.HasPrefix(text, []byte("\xff\xfe")) || bytes.HasPrefix(text, []byte("\xfe\xff")) {
		return nil, badRequest("%sthe body is encoded as UTF-16; send it as UTF-8", failed)
	}
	return bytes.TrimPrefix(text, []byte("\ufeff")), nil
}

// hintTenancy rewrites the error for an unknown Namespace or Partition field to name the
// unsupported feature.
func hintTenancy(err error) error {
	r, ok := errors.AsType[*statusError](err)
	if !ok {
		return err
	}
	for field, text := range map[string]string{"Namespace": textNoNamespaces, "Partition": textNoPartitions} {
		if strings.Contains(r.text, `unknown field "`+field+`"`) {
			return badRequest("Invalid request body: %q - %s", field, text)
		}
	}
	return err
}

// duration is a duration in a request body: a string with a unit, or integer nanoseconds.
type duration time.Duration

// UnmarshalJSONFrom accepts a string with a unit, or integer nanoseconds. Null and the empty string
// leave d unchanged.
func (d *duration) UnmarshalJSONFrom(in *jsontext.Decoder) error {
	if in.PeekKind() != jsontext.KindString {
		return jsonv2.UnmarshalDecode(in, (*int64)(d))
	}
	var text string
	if err := jsonv2.UnmarshalDecode(in, &text); err != nil || text == "" {
		return err
	}
	span, err := time.ParseDuration(text)
	*d = duration(span)
	return err
}

// durationText formats a duration for a response. Zero is the empty string.
func durationText(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return d.String()
}

// proxy is the service mesh configuration of an instance. Muster only stores and returns it. The
// value is either empty or a compact JSON object with sorted field names.
type proxy []byte

// noProxy is the JSON that responses contain for an empty proxy configuration.
const noProxy = `{"Mode":"","MeshGateway":{},"Expose":{}}`

// UnmarshalJSONFrom stores the object unless it has only default values.
func (p *proxy) UnmarshalJSONFrom(in *jsontext.Decoder) error {
	var given map[string]json.RawMessage
	if err := jsonv2.UnmarshalDecode(in, &given); err != nil {
		return err
	}
	full := map[string]json.RawMessage{"Mode": []byte(`""`), "MeshGateway": []byte(`{}`), "Expose": []byte(`{}`)}
	hasSettings := false
	for name, value := range given {
		var compact bytes.Buffer
		if err := json.Compact(&compact, value); err != nil {
			return err
		}
		if text := compact.String(); text != "null" && text != string(full[name]) {
			full[name], hasSettings = compact.Bytes(), true
		}
	}
	*p = nil
	if !hasSettings {
		return nil
	}
	kept, err := json.Marshal(full)
	*p = kept
	return err
}

// MarshalJSON returns the stored object, or noProxy.
func (p proxy) MarshalJSON() ([]byte, error) {
	if len(p) == 0 {
		return []byte(noProxy), nil
	}
	return p, nil
}

func tooLarge(format string, args ...any) error {
	return refuse(http.StatusRequestEntityTooLarge, format, args...)
}

// UnmarshalJSONFrom decodes the definition, and ignores unknown fields.
func (b *definitionBody) UnmarshalJSONFrom(in *jsontext.Decoder) error {
	type lax definitionBody // a type without this method, to avoid recursion
	return jsonv2.UnmarshalDecode(in, (*lax)(b), jsonv2.RejectUnknownMembers(false))
}
