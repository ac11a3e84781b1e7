package api

import (
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/fieldtest"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

// Package client has its own copies of the response types. A field that a copy lacks would also be
// missing from the JSON output of the commands.
func TestClientTypesHaveTheServersFields(t *testing.T) {
	fieldtest.SameFields[client.Consumers](t, fieldtest.FieldsOf[consumer.Result]())
	fieldtest.SameFields[client.Diagnosis](t, fieldtest.FieldsOf[apitype.Diagnosis]())
	fieldtest.SameFields[client.DrainChecks](t, fieldtest.FieldsOf[check.Findings]())
	fieldtest.SameFields[client.DrainEffect](t, fieldtest.FieldsOf[drainEffect]())
	fieldtest.SameFields[client.DrainStatus](t, fieldtest.FieldsOf[listedDrain]())
	// The client uses one type for current and for removed instances.
	fieldtest.SameFields[client.Explanation](t, fieldtest.FieldsOf[apitype.ServiceReasons]().With("Removed.", fieldtest.FieldsOf[apitype.InstanceReasons]()))
	fieldtest.SameFields[client.KVBatchLimits](t, fieldtest.FieldsOf[batchLimits]())
	fieldtest.SameFields[client.KVBatchOp](t, fieldtest.FieldsOf[batchOp]())
	fieldtest.SameFields[client.Overview](t, fieldtest.FieldsOf[apitype.Overview](), "Verdict") // the client never requests it
	fieldtest.SameFields[client.Shares](t, fieldtest.FieldsOf[serviceShares]())
	fieldtest.SameFields[client.TrafficPolicy](t, fieldtest.FieldsOf[health.TrafficPolicy]())
	fieldtest.SameFields[client.TrafficPreview](t, fieldtest.FieldsOf[trafficPreview]())
}
