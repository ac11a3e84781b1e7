package state

import (
	"testing"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/migration"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/mvcc"
)

var somePorts = catalog.Ports{{Name: "http", Port: 80, Default: true}, {Name: "grpc", Port: 90}}

func registerWithPorts(id string, ports catalog.Ports) *health.Register {
	return &health.Register{
		Node:    catalog.Node{Name: "n1", Address: "10.0.0.1"},
		Service: &catalog.Service{Node: "n1", ID: id, Name: "web", Port: 80, Ports: ports}}
}

func TestEveryWriteOfPortsNeedsProtocol13(t *testing.T) {
	for _, ports := range []catalog.Ports{nil, somePorts} {
		register := registerWithPorts("web", ports)
		for _, cmd := range []any{
			register,
			&shared.Register{Service: register.Service},
			&shared.Move{Register: shared.Register{Service: register.Service}},
			&health.Transaction{Ops: []health.TxnOp{{}, {Service: &catalog.ServiceOp{Service: *register.Service}}}},
			&migration.Import{Register: []health.Register{{}, *register}},
			&Restore{NamedPorts: ports != nil},
		} {
			entry, err := Encode(cmd, today, mvcc.Origin{})
			if err != nil {
				t.Fatal(err)
			}
			if version, err := Needs(nil).Of(entry); err != nil || (version == portsVersion) != (ports != nil) {
				t.Errorf("a %T with the ports %q needs protocol %d, %v", cmd, ports, version, err)
			}
		}
	}
}

func TestFirstPortsRecordTheProtocol(t *testing.T) {
	l := newLogged(t, today)
	l.do(&RecordProtocol{Version: BaseVersion})
	l.do(registerWithPorts("plain", nil))
	plain := l.View()
	if needed, _ := l.MinProtocol(); needed != BaseVersion || plain.HasNamedPorts() {
		t.Errorf("without ports, the log needs protocol %d", needed)
	}
	for _, id := range []string{"first", "second"} {
		l.do(registerWithPorts(id, somePorts))
	}
	l.do(registerWithPorts("later", nil))
	l.checkRestarts()
	saved := l.View().Portable()
	if needed, _ := saved.MinProtocol(); l.View().Protocol() != portsVersion || needed != portsVersion || !saved.HasNamedPorts() {
		t.Errorf("with ports, protocol %d is recorded, and a snapshot needs %d", l.View().Protocol(), needed)
	}

	for view, want := range map[*View]int{plain: BaseVersion, saved: portsVersion} {
		if got := view.RecoveringAt(1, time.UnixMilli(today)).Protocol(); got != want {
			t.Errorf("a recovery records protocol %d, want %d", got, want)
		}
		restored := newLogged(t, today)
		restored.do(&RecordProtocol{Version: BaseVersion})
		restore := restored.upload("u", view)
		restore.NamedPorts = view.HasNamedPorts()
		if result := restored.do(restore); !result.OK || restored.View().Protocol() != want || restored.View().HasNamedPorts() != restore.NamedPorts {
			t.Errorf("a restore records protocol %d, want %d: %+v", restored.View().Protocol(), want, result)
		}
		restored.checkRestarts()
	}
}
