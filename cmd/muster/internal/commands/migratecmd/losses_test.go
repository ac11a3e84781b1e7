package migratecmd

import (
	"fmt"
	"testing"

	"github.com/muster-sd/muster/internal/testenv"
)

func TestInstancesOnConsulServers(t *testing.T) {
	t.Parallel()
	source, target := startAgent(t, "old"), startAgent(t, "new", encrypted)
	p := newPair(t, source.HTTP, target.HTTP)
	call(t, source, `PUT agent/service/register {"Name":"vault","ID":"v1"}`, 200)
	for _, flags := range []string{"-dry-run", "", "-verify"} {
		p.expect(flags, 0, "Warning: these instances must move before -finish", "instance old/v1 (service vault", "!old/consul")
	}
	p.expect("-finish", 1, "cannot finish", "instance old/v1 (service vault")
	call(t, target, "GET health/service/vault", 200, "v1")

	call(t, target, `PUT agent/service/register {"Name":"vault","ID":"v2"}`, 200)
	call(t, source, "PUT agent/service/deregister/v1", 200)
	p.expect("-finish", 0, "Consul can be stopped", "!Warning")
	call(t, target, "GET health/service/vault", 200, "v2", "!v1")
}

func TestFinishNamesInstancesOfDeadAgents(t *testing.T) {
	t.Parallel()
	recorded := recordings(t, "management")
	members, keys := recorded["agent/members"], recorded["kv/?recurse"]
	members.Body = []byte(`[{"Name":"consul-server","Status":1,"Tags":{"role":"consul","id":"1","dc":"dc1","acls":"1","build":"1.21.4"}},{"Name":"host1","Status":4}]`)
	keys.Body = []byte("[]") // without locks
	recorded["agent/members"], recorded["kv/?recurse"] = members, keys
	target := startAgent(t, "new", withACLs, encrypted)
	newPair(t, replay(t, recorded), target.HTTP).expect("-finish", 2, "conflict dns-token", "delete node host1", "delete instance host1/", "(service web, with its node)")
}

func TestDNSToken(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	source, target := startAgent(t, "old", withACLs, `domain = "corp"`), startAgent(t, "new", withACLs, encrypted)
	p := newPair(t, source.HTTP, target.HTTP)
	useToken := func(n int, links string) {
		secret := fmt.Sprint(secretPrefix, n)
		call(t, source, `PUT acl/token {"SecretID":"`+secret+`",`+links+`}`, 200)
		p.expect("", 0)
		call(t, target, `PUT agent/token/dns {"Token":"`+secret+`"}`, 200)
	}
	p.expect("", 0)
	p.expect("-verify", 2, "conflict dns-token new", "set-agent-token dns", "1 conflict", `Consul serves the DNS domain "corp`)

	call(t, source, registration("a", 1, "passing"), 200)
	call(t, source, registration("b", 1, "critical"), 200)
	useToken(100, `"NodeIdentities":[{"NodeName":"new","Datacenter":"dc1"}]`)
	p.expect("-verify", 2, "conflict dns-token new")
	useToken(101, `"NodeIdentities":[{"NodeName":"a","Datacenter":"dc1"}]`)
	p.expect("-verify", 0, "cannot read some instances of these services:\n  service web")
	useToken(102, `"TemplatedPolicies":[{"TemplateName":"builtin/dns"}]`)
	p.expect("-verify", 0, "!DNS token", "0 conflict")

	call(t, target, `PUT agent/token/dns {"Token":"deleted"}`, 200)
	p.expect("-verify", 2, "conflict dns-token new")
	p.expect("-finish", 2, "conflict dns-token new", "unresolved conflicts: 1")
}
