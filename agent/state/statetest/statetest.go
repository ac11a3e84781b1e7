// Package statetest lists the declared commands and queries, for tests that must cover them all.
package statetest

import (
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Commands returns a pointer to a new zero value of every command type.
func Commands() []any {
	entry, _ := state.Encode(&state.TimeDelays{}, 0, mvcc.Origin{}) // a command without fields
	return decodeAsEveryKind(entry, func(entry []byte) (any, error) {
		_, cmd, err := state.Decode(entry)
		return cmd, err
	})
}

// Queries returns a pointer to a new zero value of every query type.
func Queries() []any {
	message, _ := state.EncodeQuery(&state.Usage{}) // a query without fields
	return decodeAsEveryKind(message, state.DecodeQuery)
}

// decodeAsEveryKind decodes a message with each possible kind in its first byte.
func decodeAsEveryKind(message []byte, decode func([]byte) (any, error)) (all []any) {
	for kind := range 256 {
		message[0] = byte(kind)
		if op, err := decode(message); err == nil && op != nil {
			all = append(all, op)
		}
	}
	return all
}
