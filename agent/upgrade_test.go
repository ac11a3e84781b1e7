package agent_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/cluster/membership"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// kindOf returns the byte that identifies a command's type in the Raft log.
func kindOf(t *testing.T, cmd any) byte {
	t.Helper()
	entry, err := state.Encode(cmd, 1, mvcc.Origin{})
	if err != nil {
		t.Fatal(err)
	}
	return entry[0]
}

// A command or field that needs a later protocol version is refused at every agent while one server
// has the earlier version, and is accepted once that server is upgraded. The test pretends that
// tree deletion and the flags of a key are such additions.
func TestNewCommandsWaitForTheLastServerToBeUpgraded(t *testing.T) {
	agenttest.Virtual(t, testNewCommandsWaitForTheLastServerToBeUpgraded)
}

func testNewCommandsWaitForTheLastServerToBeUpgraded(t *testing.T) {
	const later = state.ProtocolVersion + 1
	needs := state.Needs{}
	needs[kindOf(t, &kv.DeleteTree{})] = state.Need{Version: later}
	needs[kindOf(t, &kv.Set{})] = state.Need{Version: 1, Fields: func(cmd any) int {
		if cmd.(*kv.Set).Flags != 0 {
			return later
		}
		return 1
	}}
	c := agenttest.StartCluster(t, 3, 1, agenttest.Needs(needs))
	old := c.Followers()[0]
	for _, s := range c.Servers {
		if s != old {
			if err := s.ReadsLog(later); err != nil {
				t.Fatal(err)
			}
		}
	}
	// try makes every agent write a key, and then set the key's flags and delete it as a tree.
	// Those two operations need the later protocol version.
	try := func(check func(status int, body string) error) error {
		var errs []error
		for _, a := range c.Agents() {
			if err := integration.WriteKey(t, a, "tree/"+a.Name, "1"); err != nil {
				errs = append(errs, err)
				continue
			}
			for _, change := range [][2]string{{http.MethodPut, "?flags=7"}, {http.MethodDelete, "?recurse"}} {
				status, body, err := a.Do(t.Context(), change[0], "/v1/kv/tree/"+a.Name+change[1], strings.NewReader("2"))
				if err == nil {
					err = check(status, body)
				}
				if err != nil {
					errs = append(errs, fmt.Errorf("%s%s at %s: %w", change[0], change[1], a.Name, err))
				}
			}
			if value, err := integration.ReadKey(t, a, "tree/"+a.Name, ""); err == nil && value == "2" {
				errs = append(errs, fmt.Errorf("%s changed the key all the same", a.Name))
			}
		}
		return errors.Join(errs...)
	}
	want := fmt.Sprintf("the upgrade of the cluster is not finished: this operation requires log format %d, which these servers do not support yet: %s", later, old.Name)
	c.Eventually("all refuse what "+old.Name+" cannot apply", func() error {
		return try(func(status int, body string) error {
			if status != http.StatusInternalServerError || !strings.HasSuffix(body, want) {
				return fmt.Errorf("answers %d %s, want %q", status, body, want)
			}
			return nil
		})
	})
	if err := old.ReadsLog(later); err != nil {
		t.Fatal(err)
	}
	c.Eventually("all take it after the upgrade", func() error {
		return try(func(status int, body string) error {
			if status != http.StatusOK {
				return fmt.Errorf("answers %d %s", status, body)
			}
			return nil
		})
	})
}

func TestServerThatCannotReadTheLogIsNotAdded(t *testing.T) {
	agenttest.Virtual(t, testServerThatCannotReadTheLogIsNotAdded)
}

func testServerThatCannotReadTheLogIsNotAdded(t *testing.T) {
	log := &agenttest.Buffer{}
	c := agenttest.StartCluster(t, 1, 0, agenttest.Log(log))
	leader, joiner := c.Leader(), c.AddServer("old")
	if err := joiner.ReadsLog(state.BaseVersion - 1); err != nil {
		t.Fatal(err)
	}
	c.Eventually("the leader refuses to add it again", func() error {
		if strings.Contains(log.String(), fmt.Sprint("but the cluster's data requires format ", state.BaseVersion)) {
			return nil
		}
		_, _, _ = leader.Do(t.Context(), http.MethodDelete, "/v1/operator/raft/peer?id="+joiner.NodeID(), nil)
		return errors.Join(errors.New("it has not"), joiner.ReadsLog(state.BaseVersion-1), joiner.ReadsLog(state.BaseVersion-2))
	})
}

// The Web UI sends cas with every save, so such a write must work during an upgrade, and must not
// end rollbacks afterwards.
func TestConditionalWritesNeedNoNewProtocol(t *testing.T) {
	agenttest.Virtual(t, testConditionalWritesNeedNoNewProtocol)
}

func testConditionalWritesNeedNoNewProtocol(t *testing.T) {
	c := agenttest.StartCluster(t, 3, 0, append(integration.DefaultDeny(), agenttest.Faults(consensus.Faults{Apply: func(entries []*raft.Log) {
		for _, e := range entries {
			if version, _ := state.Needs(nil).Of(e.Data); e.Type == raft.LogCommand && version > state.PreviousVersion {
				t.Errorf("a log entry of kind %d needs protocol %d", e.Data[0], version)
			}
		}
	}}))...)
	a, path := c.Followers()[0], "/v1/acl/token/"+integration.Grant(t, c.Leader(), 1, "")
	for _, version := range []int{state.PreviousVersion, state.ProtocolVersion} {
		if err := a.ReadsLog(version); err != nil {
			t.Fatal(err)
		}
		c.Eventually("the leader knows the follower's protocol", func() error {
			var members []struct{ Tags map[string]string }
			err := c.Leader().GetJSON(t.Context(), "/v1/agent/members?filter=Name=="+a.Name, &members)
			known := len(members) == 1 && members[0].Tags[membership.VersionTag] == fmt.Sprint(version)
			return errors.Join(err, integration.Check(known, "it lists %v", members))
		})
		var token struct{ ModifyIndex uint64 }
		if err := a.GetJSON(t.Context(), path, &token); err != nil {
			t.Fatal(err)
		}
		for target, body := range map[string]string{
			fmt.Sprint(path, "?cas=", token.ModifyIndex): fmt.Sprintf(`{"Description":"%d"}`, version),
			"/v1/drains?cas=0":                           fmt.Sprintf(`{"Node":"n%d","Force":true}`, version),
		} {
			for _, want := range []int{http.StatusOK, http.StatusPreconditionFailed} {
				if status, text, err := a.Do(t.Context(), http.MethodPut, target, strings.NewReader(body)); status != want {
					t.Errorf("protocol %d: %s: got %d %s and %v, want %d", version, target, status, text, err, want)
				}
			}
		}
	}
}
