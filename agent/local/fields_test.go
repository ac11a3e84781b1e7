package local

import (
	"encoding/json"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/fieldtest"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/registration"
)

func TestServiceRecordIsComplete(t *testing.T) {
	fieldtest.RoundTrip(t, func(r check.Registration) check.Registration {
		return viaJSON[serviceRecord](t, newServiceRecord(&r.Service, r.Token)).registration()
	}, "Service.Node", "Service.CreateIndex", "Service.ModifyIndex", "Checks") // checks have their own records
}

func TestCheckRecordIsComplete(t *testing.T) {
	fieldtest.RoundTrip(t, func(d check.Definition) check.Definition {
		return viaJSON[checkRecord](t, newCheckRecord(registration.CheckRow("node", &d, false), &d)).definition()
	})
}

// Earlier releases ignore ExpectStatus and ExpectBody. The persisted URL of such a check must
// therefore be one that they cannot request, or they could pass a check that should fail.
func TestEarlierReleaseCannotPassACheckWithExpectations(t *testing.T) {
	for _, d := range []check.Definition{{}, {ExpectStatus: []int{404}}, {ExpectBody: "UP"}} {
		d.HTTP = "http://web/health"
		record := newCheckRecord(registration.CheckRow("node", &d, false), &d)
		earlier := check.Definition{HTTP: record.ChkType.HTTP}
		if _, fault := earlier.TargetFault(); (fault == "") != (d.ExpectStatus == nil && d.ExpectBody == "") {
			t.Errorf("%+v is persisted with the URL %q", d, earlier.HTTP)
		}
		if got := viaJSON[checkRecord](t, record).definition().HTTP; got != d.HTTP {
			t.Errorf("%+v is restored with the URL %q", d, got)
		}
	}
}

// viaJSON encodes a value and decodes it as a T.
func viaJSON[T any](t *testing.T, value any) *T {
	t.Helper()
	var decoded T
	text, err := json.Marshal(value)
	if err == nil {
		err = json.Unmarshal(text, &decoded)
	}
	if err != nil {
		t.Fatalf("cannot convert %s to %T: %v", text, decoded, err)
	}
	return &decoded
}
