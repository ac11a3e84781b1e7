package bootstrap

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
)

// manualServers is a set of bootstrapping servers, each of which acts only when the test tells it
// to.
type manualServers struct {
	*testCluster
	run  map[string]*server
	down map[string]bool
	// lost reports whether the network drops the request c to a server.
	lost func(to string, c request) bool
}

func newManualServers(t *testing.T, servers, expects int) *manualServers {
	y := &manualServers{testCluster: newTestCluster(t, 1, servers, expects), run: map[string]*server{}, down: map[string]bool{}}
	for id, s := range y.servers {
		y.run[id] = &server{
			id: id, expects: expects, woken: make(chan struct{}, 1),
			node: testNode{s, func() bool { return true }}, logBootstrap: func(string) {},
			visibleServers: func() visible { return visible{expecting: s.sees} },
			ask: func(_ context.Context, to string, c request) (response, error) {
				if y.down[to] || y.lost != nil && y.lost(to, c) {
					return response{}, errors.New("no answer")
				}
				return y.run[to].answer(c)
			},
		}
	}
	return y
}

// see makes the given servers see exactly each other.
func (y *manualServers) see(ids ...string) {
	for _, id := range ids {
		y.servers[id].sees = ids
	}
}

// wipe erases a server's data directory. The server keeps its ID.
func (y *manualServers) wipe(id string) {
	s := y.servers[id]
	s.voters, s.promise, s.disk = nil, nil, s.disk+1
}

// loses drops the requests with the operation op to one server, until y.lost is reset.
func (y *manualServers) loses(id, op string) {
	y.lost = func(to string, c request) bool { return to == id && c.Op == op }
}

// try makes one bootstrap attempt on each server, in order, and returns the last error.
func (y *manualServers) try(ids ...string) (err error) {
	for _, id := range ids {
		err = y.run[id].try(y.t.Context())
		y.t.Logf("%s tries: %v; it has %v", id, err, y.servers[id].voters)
	}
	return err
}

// oneMade checks that the servers have installed the initial configuration want, and no other.
func (y *manualServers) oneMade(want string) {
	y.t.Helper()
	if made := y.made(); len(made) != 1 || made[want] == 0 {
		y.t.Errorf("the first configurations are %v, not just %q", made, want)
	}
}

// propose makes the servers accept a configuration, without any of them installing it.
func (y *manualServers) propose(round uint64, servers ...string) {
	y.t.Helper()
	call := request{Op: opAccept, Ballot: ballot{round, servers[0]}, Servers: servers}
	for _, id := range servers {
		call.Nonces = append(call.Nonces, y.run[id].node.Nonce())
	}
	for _, id := range servers {
		if a, err := y.run[id].answer(call); err != nil || a.Refused != "" {
			y.t.Fatal(id, a.Refused, err)
		}
	}
}

// A server that has promised a configuration with others does not bootstrap alone, even in
// bootstrap mode, because the others may rely on the promise.
func TestAPromiseOutlastsBootstrapMode(t *testing.T) {
	y := newManualServers(t, 3, 3)
	y.see("s0", "s1", "s2")
	y.propose(1, "s0", "s1", "s2")
	y.down["s0"] = true
	y.see("s1", "s2")
	if err := y.run["s0"].bootstrapAlone(); !errors.Is(err, errPromised) || !strings.Contains(err.Error(), "s1, s2") {
		t.Errorf("it begins alone: %v", err)
	}
	_ = y.try("s1", "s2")
	y.oneMade("s0 s1 s2")
	// Once s0 has a Raft configuration, bootstrap mode is no longer an error, despite its promise.
	y.servers["s0"].voters = []string{"s0", "s1", "s2"}
	if err := y.run["s0"].bootstrapAlone(); err != nil {
		t.Error(err)
	}
}

// A server may bootstrap alone if it has only promised to reject lower ballots, and has accepted no
// proposed configuration.
func TestBootstrapModeBeginsAfterAQuestion(t *testing.T) {
	y := newManualServers(t, 2, 2)
	if _, err := y.run["s0"].answer(request{Op: opPrepare, Ballot: ballot{1, "s1"}}); err != nil {
		t.Fatal(err)
	}
	if err := y.run["s0"].bootstrapAlone(); err != nil {
		t.Fatal(err)
	}
	y.oneMade("s0")
}

// A server that lost its data directory cannot show that it never made a promise. Here s0 and s2
// have formed a cluster, and s1 must keep its promise to that cluster.
func TestAWipedServerDeniesNoPromise(t *testing.T) {
	y := newManualServers(t, 3, 2)
	y.see("s0", "s1", "s2")
	_ = y.try("s0", "s2")
	y.down["s0"] = true
	y.wipe("s2")
	y.see("s1", "s2")
	if err := y.try("s1"); err == nil || !strings.Contains(err.Error(), "waiting for the servers s0, s2") {
		t.Errorf("it does not say what it waits for: %v", err)
	}
	_ = y.try("s2")
	y.oneMade("s0 s1 s2")
	y.down["s0"] = false
	y.see("s0", "s1", "s2")
	_ = y.try("s1", "s2")
	if made := y.made(); made["s0 s1 s2"] != 3 {
		t.Errorf("they do not come together: %v", made)
	}
}

// If all servers respond and none has installed the promised configuration, they bootstrap again,
// however many data directories were lost.
func TestWipedServersBeginAnew(t *testing.T) {
	y := newManualServers(t, 4, 3)
	y.see("s0", "s1", "s2")
	y.propose(1, "s0", "s1", "s2")
	y.wipe("s0")
	y.wipe("s2")
	y.see("s0", "s1", "s2", "s3")
	_ = y.try("s0", "s1", "s2", "s3")
	if made := y.made(); made["s0 s1 s2 s3"] != 4 {
		t.Errorf("they made %v", made)
	}
}

// A server rejects a proposal that has the nonce of its previous data directory.
func TestAWipedServerIsAskedAnew(t *testing.T) {
	y := newManualServers(t, 2, 2)
	y.see("s0", "s1")
	call := request{Op: opAccept, Ballot: ballot{1, "s0"}, Servers: []string{"s0", "s1"}, Nonces: []string{"s0-0", "s1-0"}}
	y.wipe("s1")
	if a, err := y.run["s1"].answer(call); err != nil || a.Refused == "" || len(a.Promise.Servers) > 0 {
		t.Errorf("it accepts: %+v %v", a, err)
	}
}

// A cluster whose voters have changed still counts as the promised cluster. Here s1 was replaced in
// that cluster, and has not learned of it through gossip yet.
func TestAGrownClusterIsNoOther(t *testing.T) {
	y := newManualServers(t, 6, 3)
	y.see("s0", "s1", "s2")
	_ = y.try("s0", "s2")
	for _, id := range []string{"s0", "s2"} {
		y.servers[id].voters = []string{"s0", "s2", "s3"}
	}
	y.see("s1", "s4", "s5")
	if err := y.try("s1"); err == nil || !strings.Contains(err.Error(), "a cluster already exists") {
		t.Errorf("it does not wait: %v", err)
	}
	y.oneMade("s0 s2 s3")
}

// A proposed configuration can still form a cluster after one of its servers has abandoned it. Here
// s1 abandons a configuration that s0, s2 and s3 can bootstrap without it.
func TestGivingUpAloneIsNoDenial(t *testing.T) {
	y := newManualServers(t, 7, 3)
	y.see("s0", "s1", "s2", "s3", "s4")
	_ = y.try("s0")
	y.down["s0"], y.down["s4"] = true, true
	y.see("s1", "s2", "s3")
	y.lost = func(to string, c request) bool { return (to == "s2" || to == "s3") && c.Op == opAccept }
	_ = y.try("s1")
	y.lost = nil
	y.down["s4"] = false
	y.see("s4", "s5", "s6")
	if err := y.try("s4"); err == nil {
		t.Error("it begins another")
	}
	y.down["s0"] = false
	y.see("s0", "s2", "s3")
	_ = y.try("s2", "s3", "s4", "s5")
	y.oneMade("s0 s1 s2 s3 s4")
}

// An abandoned proposal binds a server again if the newer proposal fails. Here s0 and s2 install
// the configuration that s1 has abandoned. s1 must then not bootstrap with servers that never knew
// of that configuration.
func TestWhatWasGivenUpInVainBinds(t *testing.T) {
	y := newManualServers(t, 5, 3)
	y.see("s0", "s1", "s2")
	_ = y.try("s0")
	y.down["s0"] = true
	y.see("s1", "s2", "s3")
	// Let s2 prepare for a higher ballot, as if another proposal had failed earlier. s1 then cannot
	// tell that all servers have accepted the first configuration.
	if _, err := y.run["s2"].answer(request{Op: opPrepare, Ballot: ballot{2, "s1"}}); err != nil {
		t.Fatal(err)
	}
	y.loses("s2", opAccept)
	_ = y.try("s1") // s1 and s3 accept the second configuration
	y.lost = nil
	y.down["s0"] = false
	y.see("s0", "s2")
	_ = y.try("s2") // s2 installs the first configuration, which includes s0
	y.oneMade("s0 s1 s2")
	y.down["s0"], y.down["s2"] = true, true
	y.see("s1", "s3", "s4")
	if err := y.try("s1"); err == nil || !strings.Contains(err.Error(), "waiting for the servers s0, s2") {
		t.Errorf("it does not wait: %v", err)
	}
	_ = y.try("s3", "s4")
	y.oneMade("s0 s1 s2")
}

// If two initial configurations exist and neither can elect a leader, the error tells the operator
// what to do, and that remedy works.
func TestStuckBetweenTwoConfigurations(t *testing.T) {
	y := newManualServers(t, 5, 3)
	y.see("s0", "s1", "s2", "s3", "s4")
	_ = y.try("s0")                         // s0 installs the configuration, which all its servers have promised
	y.down["s0"], y.down["s4"] = true, true // s4 never returns
	y.see("s1", "s2", "s3")
	y.loses("s3", opAccept)
	_ = y.try("s1")
	y.lost = nil
	y.down["s0"] = false // s0 restarts
	y.see("s0", "s1", "s2", "s3")
	_ = y.try("s3", "s2", "s0")
	err := y.try("s1")
	if !errors.Is(err, errStuck) || !strings.Contains(err.Error(), "join: s4.") || !strings.Contains(err.Error(), "(s0, s1, s2, s3)") {
		t.Errorf("it does not say what to do: %v", err)
	}
	for _, id := range []string{"s0", "s1", "s2", "s3"} {
		y.wipe(id)
	}
	_ = y.try("s0", "s1", "s2", "s3")
	if list, _ := y.clusters(); len(list) != 1 {
		t.Errorf("that does not help: %v", y.made())
	}
}

// Here s4 has no bootstrap_expect, so it is left out of new proposals once s2 and s3 have joined.
// It could still form a cluster with s1, so the others must wait.
func TestPromiseOfAServerThatNoLongerCounts(t *testing.T) {
	y := newManualServers(t, 5, 3)
	y.see("s0", "s1", "s4")
	y.propose(1, "s0", "s1", "s4")
	y.down["s1"] = true
	y.see("s0", "s2", "s3")
	err := y.try("s0")
	if !errors.Is(err, errLeftOut) || !strings.Contains(err.Error(), ": s4.") || levelOf(err) != slog.LevelWarn {
		t.Errorf("got %v, want a warning that names only s4", err)
	}
	if made := y.made(); len(made) > 0 {
		t.Fatalf("got the configurations %v, want none", made)
	}
	y.see("s0", "s2", "s3", "s4") // what the servers see once the operator has followed the error's advice
	_ = y.try("s0", "s2", "s3", "s4")
	y.oneMade("s0 s2 s3 s4")
}

// A server does not install a configuration that was promised under another node ID.
func TestAPromiseUnderAnotherID(t *testing.T) {
	y := newManualServers(t, 3, 2)
	y.see("s0", "s1")
	y.propose(1, "s0", "s1")
	y.servers["s2"].promise = y.servers["s1"].promise
	y.servers["s0"].voters = []string{"s0", "s1"}
	y.see("s0", "s1", "s2")
	_ = y.try("s2")
	if made := y.servers["s2"].voters; made != nil {
		t.Errorf("it makes %v", made)
	}
}
