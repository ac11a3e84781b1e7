package snapshotcmd

import (
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/fieldtest"
	"github.com/muster-sd/muster/api/apitype"
)

func TestResponseTypesHaveTheServersFields(t *testing.T) {
	fieldtest.SameFields[restoreReport](t, fieldtest.FieldsOf[apitype.RestoreReport]())
}
