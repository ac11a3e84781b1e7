package state_test

import (
	"reflect"
	"slices"
	"testing"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/state/statetest"
)

// Tests in other packages would silently skip a type that package statetest omits.
func TestStatetestListsEveryDeclaration(t *testing.T) {
	expect := func(listed, declared []any) {
		for _, op := range declared {
			if !slices.ContainsFunc(listed, func(l any) bool { return reflect.DeepEqual(l, op) }) {
				t.Errorf("no zero %T is listed", op)
			}
		}
	}
	expect(statetest.Commands(), state.Commands())
	expect(statetest.Queries(), state.Queries())
}
