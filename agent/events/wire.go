package events

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/muster-sd/muster/agent/datadir"
	"github.com/muster-sd/muster/api"
)

// form is the first byte of an event as agents send it to each other:
//
//	[form 1][ID 16] and name, payload, node, service and tag filter, each as [length][bytes]
const form = 1

// encode returns the bytes of an event.
func encode(id datadir.UUID, e *api.Event) []byte {
	b := append([]byte{form}, id[:]...)
	for _, part := range []string{e.Name, string(e.Payload), e.NodeFilter, e.ServiceFilter, e.TagFilter} {
		b = binary.AppendUvarint(b, uint64(len(part)))
		b = append(b, part...)
	}
	return b
}

// decode reads what encode wrote.
func decode(b []byte) (*api.Event, error) {
	if len(b) == 0 || b[0] != form {
		return nil, fmt.Errorf("unsupported event format: % x", b[:min(1, len(b))])
	}
	var id datadir.UUID
	if len(b) < 1+len(id) {
		return nil, errTruncated
	}
	b = b[1+copy(id[:], b[1:]):]
	e := &api.Event{ID: id.String()}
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
