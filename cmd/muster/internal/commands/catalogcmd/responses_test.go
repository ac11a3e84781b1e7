package catalogcmd

import (
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/fieldtest"
	"github.com/muster-sd/muster/api/apitype"
)

func TestResponseTypesHaveTheServersFields(t *testing.T) {
	fieldtest.SameFields[dnsResponse](t, fieldtest.FieldsOf[apitype.DNSReasons]())
}
