package e2e

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/agent/certs/certstest"
)

var recoveryFlag = flag.Bool("recovery", false, "run TestRecoveredPrimary")

// TestRecoveredPrimary recovers the primary of two datacenters from a snapshot, with TLS and ACLs,
// and then restarts its former servers. The former servers and one client agent run the previous
// release.
func TestRecoveredPrimary(t *testing.T) {
	if !*recoveryFlag {
		t.Skip("it takes minutes, and builds other versions: give -recovery")
	}
	f := startRecoveryFederation(t)
	leaked, _, err := f.old.Servers[0].Client.ACL().TokenCreate(&api.ACLToken{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	f.prepare(t)
	for _, s := range f.old.Servers {
		s.Kill(t)
	}
	first := f.recovered.Servers[0]
	first.Start(t)
	f.awaitInUse(t, "recovered", f.users)
	f.recovered.Servers[1].Start(t)
	f.recovered.Servers[2].Start(t)
	if _, err := first.Client.ACL().TokenDelete(leaked.AccessorID, nil); err != nil {
		t.Fatal(err)
	}
	f.awaitResponse(t, first, "/v1/operator/autopilot/health", "FailureTolerance:1")

	// The former servers return. They find that a recovery has replaced their cluster, and stop. The
	// first one returns alone, because a stopping server of release 0.16 still votes, which can keep
	// another server running. The other two have been upgraded meanwhile, and are a quorum.
	f.old.Servers[1].Binary, f.old.Servers[2].Binary = first.Binary, first.Binary
	for _, returning := range [][]*proctest.Agent{f.old.Servers[:1], f.old.Servers[1:]} {
		for _, s := range returning {
			s.Start(t)
		}
		for _, s := range returning {
			eventually(t, recoveryLimit, "a former server stops", func(context.Context) error {
				if !strings.Contains(s.Output(), "was replaced by a recovery") {
					return errors.New("it has not logged that")
				}
				return nil
			})
		}
	}
	f.awaitInUse(t, "beside-the-old", f.users)
	expectDenied(t, leaked, f.users)

	for _, a := range slices.Concat(f.recovered.Servers, f.users) {
		a.Kill(t)
	}
	for _, a := range slices.Concat(f.users, f.recovered.Servers) {
		a.Start(t)
	}
	f.awaitInUse(t, "restarted", f.users)
	expectDenied(t, leaked, f.users)
}

const recoveryLimit = 3 * time.Minute

type recoveryFederation struct {
	old, recovered *proctest.Cluster
	secondary      *proctest.Agent
	// users holds the agents that use the primary datacenter's servers: the secondary datacenter's
	// server, and the client agents.
	users []*proctest.Agent
}

func startRecoveryFederation(t *testing.T) *recoveryFederation {
	ca := certstest.NewAuthority(t, "recovery")
	f := &recoveryFederation{old: proctest.NewCluster(t, 3, 2, bootstrapACLs), recovered: proctest.NewCluster(t, 3, 0, recordedACLs)}
	f.old.Join = append(f.old.Join, f.recovered.Join...)
	f.recovered.Join = f.old.Join
	f.secondary = proctest.NewCluster(t, 1, 0, "").Servers[0]
	f.secondary.Ports = proctest.FreePorts(t)
	f.secondary.Flags = secondaryFlags(t, f.secondary.Config, ca)
	f.users = append([]*proctest.Agent{f.secondary}, f.old.Clients...)
	for i, s := range slices.Concat(f.old.Servers, f.recovered.Servers) {
		s.Name, s.Ports.WAN = fmt.Sprint("s", i+1), proctest.FreePorts(t).WAN
		s.Flags = append(serverFlags(t, s.Config, ca, "dc1"), fmt.Sprint("-retry-join-wan=127.0.0.1:", f.secondary.Ports.WAN), "-retry-interval-wan=1s")
	}
	for _, c := range f.old.Clients {
		c.HCL = fmt.Sprintf(`auto_encrypt { tls = true } tls { defaults { ca_file = %q } } service { name = %q }`, ca.Cert, c.Name)
	}
	previous := previousRelease(t).build(t)
	for _, a := range slices.Concat(f.old.Servers, f.old.Clients[1:]) {
		a.Binary = previous
	}
	f.secondary.Start(t)
	f.old.Start(t)
	awaitReplication(t, f.old.Servers[0], f.secondary)
	return f
}

// prepare gives the first new server a snapshot that has a drain and a held lock.
func (f *recoveryFederation) prepare(t *testing.T) {
	server, backup, dir := f.old.Servers[0], filepath.Join(t.TempDir(), "backup"), f.recovered.Servers[0].DataDir()
	session, _, err := server.Client.Session().CreateNoChecks(nil, nil)
	_, _, lockErr := server.Client.KV().Acquire(&api.KVPair{Key: "leader", Session: session}, nil)
	if err := errors.Join(err, lockErr, os.Mkdir(dir, 0o700)); err != nil {
		t.Fatal(err)
	}
	at, recover := " -http-addr="+server.Address(), "operator raft recover -snapshot="+backup+" "+dir
	for _, step := range [][2]string{
		{"drain -force -node=spare" + at}, {"snapshot save " + backup + at},
		{recover, `node "spare"`}, {recover, session + ` on node "s1" holds "leader"`}, {recover + " -write", "WRITTEN"},
	} {
		if got := runMuster(t, strings.Fields(step[0])...); got.Code != 0 || !strings.Contains(got.Out, step[1]) {
			t.Fatalf("%s: got %+v, want %q", step[0], got, step[1])
		}
	}
}

func (f *recoveryFederation) awaitResponse(t *testing.T, a *proctest.Agent, path, want string) {
	t.Helper()
	eventually(t, recoveryLimit, fmt.Sprintf("%s at %s has %s", path, a.Address(), want), func(ctx context.Context) error {
		var got any
		if err := a.Get(ctx, path, &got); err != nil || !strings.Contains(fmt.Sprint(got), want) {
			return fmt.Errorf("got %v, %v", got, err)
		}
		return nil
	})
}

// awaitInUse registers a new instance in the recovered cluster, and waits until the given agents
// find it. It also waits until the cluster lists the instances of the client agents among them, and
// until the secondary datacenter replicates the cluster's ACLs.
func (f *recoveryFederation) awaitInUse(t *testing.T, name string, agents []*proctest.Agent) {
	t.Helper()
	server := f.recovered.Servers[0]
	eventually(t, recoveryLimit, "the recovered cluster accepts a write", func(context.Context) error {
		_, err := server.Client.Catalog().Register(&api.CatalogRegistration{Node: name, Address: "192.0.2.1", Service: &api.AgentService{Service: "web"}}, nil)
		return err
	})
	for _, a := range agents {
		f.awaitResponse(t, a, "/v1/health/service/web?dc=dc1&stale", name)
		if !a.Server {
			f.awaitResponse(t, server, "/v1/health/service/"+a.Name+"?passing", a.Name)
		}
	}
	awaitReplication(t, server, f.secondary)
}

func expectDenied(t *testing.T, token *api.ACLToken, agents []*proctest.Agent) {
	t.Helper()
	for _, a := range agents {
		_, _, err := a.Client.Health().Service("web", "", false, &api.QueryOptions{Token: token.SecretID, AllowStale: true})
		if status, _ := errors.AsType[api.StatusError](err); status.Code != 403 {
			t.Errorf("a deleted token at %s: got %v", a.Address(), err)
		}
	}
}
