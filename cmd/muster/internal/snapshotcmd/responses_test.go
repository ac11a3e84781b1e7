package snapshotcmd

import (
	"testing"

	"github.com/muster-sd/muster/agent/fieldtest"
	"github.com/muster-sd/muster/api"
)

func TestResponseTypesHaveTheServersFields(t *testing.T) {
	fieldtest.SameFields[restoreReport](t, fieldtest.FieldsOf[api.RestoreReport]())
}
