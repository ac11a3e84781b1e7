package state

import "testing"

func TestRecordedProtocol(t *testing.T) {
	l := newLogged(t, today)
	backup := l.View()
	l.do(&RecordProtocol{Version: recordVersion + 1})
	l.do(&RecordProtocol{Version: recordVersion})
	l.do(l.upload("u", backup))
	v := l.View()
	if needed, _ := v.MinProtocol(); v.ProvenVersion() != recordVersion+1 || needed != recordVersion+1 {
		t.Errorf("after a lower version and a restore, the state proves %d and needs %d", v.ProvenVersion(), needed)
	}
	if needed, cause := v.Portable().MinProtocol(); needed != ReleasedVersion {
		t.Errorf("a snapshot file needs version %d for %s", needed, cause)
	}
	l.checkRestarts()
}
