package client_test

import (
	"context"
	"log"
	"os"
	"slices"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/internal/testenv"
)

// TestMain starts the agent that the examples find through the environment.
func TestMain(m *testing.M) {
	testenv.Isolate()
	p := new(process)
	a := agenttest.Start(p)
	os.Setenv("CONSUL_HTTP_ADDR", a.HTTP)
	for _, fields := range []string{
		`"Service": {"Service": "web", "ID": "web-1"}`,
		`"Service": {"Service": "web", "ID": "web-2", "Tags": ["canary"]}`,
		`"Service": {"Service": "db", "ID": "db-1"}, "Check": {"Name": "disk", "ServiceID": "db-1", "Status": "critical", "Output": "full"}`,
	} {
		a.Put(p, "/v1/catalog/register", `{"Node": "app-1", "Address": "192.0.2.1", `+fields+`}`)
	}
	m.Run()
	for _, cleanup := range slices.Backward(p.cleanups) {
		cleanup()
	}
}

// process implements testing.TB for TestMain, because examples have no testing.T with which to
// start an agent.
type process struct {
	testing.TB
	cleanups []func()
}

func (p *process) Cleanup(f func())                { p.cleanups = append(p.cleanups, f) }
func (*process) Helper()                           {}
func (*process) Context() context.Context          { return context.Background() }
func (*process) Fatal(args ...any)                 { log.Fatal(args...) }
func (*process) Fatalf(format string, args ...any) { log.Fatalf(format, args...) }
func (*process) Errorf(format string, args ...any) { log.Fatalf(format, args...) }
