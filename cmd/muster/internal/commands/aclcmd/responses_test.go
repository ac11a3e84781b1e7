package aclcmd

import (
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/fieldtest"
)

func TestResponseTypesHaveTheServersFields(t *testing.T) {
	fieldtest.SameFields[explanation](t, fieldtest.DeclaredFields(t, "../../../../../api", "explanation"))
}
