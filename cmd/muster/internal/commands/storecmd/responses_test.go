package storecmd

import (
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/fieldtest"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/kv/znode"
)

func TestResponseTypesHaveTheServersFields(t *testing.T) {
	const server = "../../../../../api"
	fieldtest.SameFields[bridgeInfo](t, fieldtest.DeclaredFields(t, server, "bridgeInfo").With("", fieldtest.FieldsOf[bridge.Status]()),
		"CreateIndex", "ModifyIndex") // the tables do not show them, and -format=json prints the response itself
	fieldtest.SameFields[etcdKey](t, fieldtest.DeclaredFields(t, server, "etcdKeyDetail"))
	fieldtest.SameFields[zooKeeperNode](t, fieldtest.DeclaredFields(t, server, "znodeDetail").With("Stat.", fieldtest.FieldsOf[znode.Stat]()))
}
