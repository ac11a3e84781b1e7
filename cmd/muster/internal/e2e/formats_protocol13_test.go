package e2e

// This file creates and checks the data that release 0.15 added: instances with named ports.

import (
	"fmt"
	"path/filepath"
	"syscall"
	"testing"
)

// registerNamedPorts registers two services with named ports: name at the agent, and name-external
// directly in the catalog.
func registerNamedPorts(name string) []recordedChange {
	const ports = `"Ports": [{"Name": "http", "Port": 8080, "Default": true}, {"Name": "grpc", "Port": 9090}]`
	return []recordedChange{
		{"/v1/agent/service/register", fmt.Sprintf(`{"Name": %q, %s}`, name, ports)},
		{"/v1/catalog/register", fmt.Sprintf(`{"Node": "external", "Address": "192.0.2.1", "Service": {"Service": "%s-external", %s}}`, name, ports)},
	}
}

func recordNamedPorts(t *testing.T, binary, folder string) {
	t.Helper()
	settings := recordedSettings(t, recordedServer, true)
	p := launchBinary(t, binary, settings)
	p.AwaitLeader(t)
	sendChanges(t, p, registerNamedPorts("in-snapshot"))
	expectPorts(t, p, "in-snapshot.service.grpc.port.consul.", 9090)
	awaitStoredSnapshot(t, p)
	p.Stop(t, syscall.SIGTERM)
	p = launchBinary(t, binary, settings, "-hcl="+logOnly)
	p.AwaitLeader(t)
	sendChanges(t, p, registerNamedPorts("in-log"))
	expectPorts(t, p, "in-log.service.grpc.port.consul.", 9090)
	packData(t, p, filepath.Join(folder, "ports.tar.gz"))
}

func openNamedPorts(t *testing.T, folder string) {
	p := startServer(t, unpackedSettings(t, filepath.Join(folder, "ports.tar.gz"), recordedServer, true))
	for _, name := range []string{"in-snapshot", "in-snapshot-external", "in-log", "in-log-external"} {
		expectPorts(t, p, name+".service.consul.", 8080)
		expectPorts(t, p, name+".service.grpc.port.consul.", 9090)
	}
	for _, id := range []string{"in-snapshot", "in-log"} {
		var instance struct{ Ports []struct{ Name string } }
		if err := p.Get(t.Context(), "/v1/agent/service/"+id, &instance); err != nil || len(instance.Ports) != 2 {
			t.Errorf("the agent's instance %s has the ports %v, %v", id, instance.Ports, err)
		}
	}
}
