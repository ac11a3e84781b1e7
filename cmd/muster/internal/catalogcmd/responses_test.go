package catalogcmd

import (
	"testing"

	"github.com/muster-sd/muster/agent/fieldtest"
	"github.com/muster-sd/muster/api"
)

func TestResponseTypesHaveTheServersFields(t *testing.T) {
	fieldtest.SameFields[dnsResponse](t, fieldtest.FieldsOf[api.DNSReasons]())
}
