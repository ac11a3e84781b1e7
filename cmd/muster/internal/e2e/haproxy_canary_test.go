package e2e

import (
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"
)

// HAProxy follows a traffic policy without a failed request. For these shares, shareTolerance
// allows at most 1.5 percentage points.
func TestE2EHAProxyCanary(t *testing.T) {
	t.Parallel()
	program := findProgram(t, "haproxy")
	s := newSettings(t, "")
	agent := startServer(t, s)
	for id, tag := range map[string]string{"old-1": "stable", "old-2": "stable", "new": "canary"} {
		r := &api.AgentServiceRegistration{ID: id, Name: "web", Tags: []string{tag}, Address: "127.0.0.1", Port: newInstance(t, id).port}
		if err := agent.client.Agent().ServiceRegister(r); err != nil {
			t.Fatal(err)
		}
	}
	set := func(flags string) {
		if got := agent.muster(t, strings.Fields("traffic set "+flags+" web")...); got.Code != 0 {
			t.Fatalf("%s: %+v", flags, got)
		}
	}
	set("-tag=stable -weight=4864") // HAProxy divides by 256
	set("-tag=canary -weight=512")
	proxy := startHAProxy(t, program, s.ports.dns)
	proxy.reaches(t, weights{"old-1": 475, "old-2": 475, "new": 50})
	proxy.follows(t, "a canary at 50%", weights{"old-1": 250, "old-2": 250, "new": 500}, func() { set("-tag=canary -weight=9728") })
	proxy.follows(t, "a drain", weights{"old-1": 500, "old-2": 500}, func() { set("-id=new -weight=0") })
}
