package kvcmd

import (
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/fieldtest"
)

func TestResponseTypesHaveTheServersFields(t *testing.T) {
	fieldtest.SameFields[keyChange](t, fieldtest.DeclaredFields(t, "../../../../../api", "keyChange"))
}
