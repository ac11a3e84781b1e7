package events

import (
	"encoding/binary"
	"errors"
	"fmt"
	"uuid"

	"github.com/muster-sd/muster/api/apitype"
)

// formatVersion is the version of the gossip encoding of an event, and is its first byte. The
// 16-byte event ID follows. After that come the name, the payload, and the node, service and tag
// filters, each preceded by its length as a varint.
const formatVersion = 1

// encode returns the gossip encoding of an event. See [formatVersion].
func encode(id uuid.UUID, e *apitype.Event) []byte {
	b := append([]byte{formatVersion}, id[:]...)
	for _, part := range []string{e.Name, string(e.Payload), e.NodeFilter, e.ServiceFilter, e.TagFilter} {
		b = binary.AppendUvarint(b, uint64(len(part)))
		b = append(b, part...)
	}
	return b
}

// decode reads what encode wrote.
func decode(b []byte) (*apitype.Event, error) {
	if len(b) == 0 || b[0] != formatVersion {
		return nil, fmt.Errorf("unsupported event format: % x", b[:min(1, len(b))])
	}
	var id uuid.UUID
	if len(b) < 1+len(id) {
		return nil, errTruncated
	}
	b = b[1+copy(id[:], b[1:]):]
	e := &apitype.Event{ID: id.String()}
	var payload string
	for _, part := range []*string{&e.Name, &payload, &e.NodeFilter, &e.ServiceFilter, &e.TagFilter} {
		length, n := binary.Uvarint(b)
		if n <= 0 || length > uint64(len(b)-n) {
			return nil, errTruncated
		}
		*part, b = string(b[n:n+int(length)]), b[n+int(length):]
	}
	if len(b) > 0 {
		return nil, fmt.Errorf("%d trailing bytes", len(b))
	}
	if payload != "" {
		e.Payload = []byte(payload)
	}
	return e, nil
}

var errTruncated = errors.New("unexpected end of data")
