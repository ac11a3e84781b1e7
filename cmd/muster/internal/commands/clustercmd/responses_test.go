package clustercmd

import (
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/fieldtest"
)

func TestResponseTypesHaveTheServersFields(t *testing.T) {
	server := func(name string) fieldtest.Fields { return fieldtest.DeclaredFields(t, "../../../../../api", name) }
	// The Consul client's types have some fields of Consul Enterprise.
	fieldtest.SameFields[autopilotReport](t, server("autopilotReport").With("Servers.", server("autopilotServer")),
		"ReadReplicas", "RedundancyZones", "Upgrade", "Servers.RedundancyZone", "Servers.UpgradeVersion")
	fieldtest.SameFields[api.AutopilotConfiguration](t, server("autopilotConfig"))
	fieldtest.SameFields[api.AgentMember](t, server("member"))
	fieldtest.SameFields[api.KeyringResponse](t, server("keyPool"), "Partition")
	fieldtest.SameFields[api.RaftServer](t, server("raftServer"))
	fieldtest.SameFields[api.ServiceUsage](t, server("usage"), "PartitionNamespaceServices", "PartitionNamespaceServiceInstances",
		"PartitionNamespaceBillableServiceInstances", "PartitionNamespaceConnectServiceInstances")
}
