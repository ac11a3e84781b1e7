package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// While a server is storing its vote for a candidate, it must not acknowledge a heartbeat of the
// old leader. Otherwise the old and the new leader would both rely on that server.
func TestWhoVotesAnswersNoHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, leader := trio(t)
		defer m.stop()
		voter, candidate := m.others(leader)[0], m.others(leader)[1]
		term := voter.raft.CurrentTerm()

		// Put the voter into the state that it has after an election timeout without contact: it
		// knows no leader, but has not started an election itself.
		for _, other := range m.others(voter) {
			m.net.Cut(voter.cfg.ID, other.cfg.ID)
			m.net.Cut(other.cfg.ID, voter.cfg.ID)
		}
		voter.transport.lastContact.Store(int64(never))
		voter.transport.forgetLeader(term)
		release := voter.disk.block()

		wire := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: newStreamLayer(m.net.Peer("wire"), "wire"), MaxPool: 2, Timeout: transportTimeout, MsgpackUseNewTimeFormat: true,
		})
		defer wire.Close()
		id, at := raft.ServerID(voter.cfg.ID), raft.ServerAddress(voter.cfg.ID)
		header := func(of *member) raft.RPCHeader {
			return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(of.cfg.ID), Addr: []byte(of.cfg.ID)}
		}
		var vote raft.RequestVoteResponse
		voted := make(chan error, 1)
		go func() {
			voted <- wire.RequestVote(id, at, &raft.RequestVoteRequest{
				RPCHeader: header(candidate), Term: term + 1, LastLogIndex: 1000, LastLogTerm: term,
			}, &vote)
		}()
		synctest.Wait()
		var heartbeat raft.AppendEntriesResponse
		answered := make(chan error, 1)
		go func() {
			answered <- wire.AppendEntries(id, at, &raft.AppendEntriesRequest{RPCHeader: header(leader), Term: term}, &heartbeat)
		}()
		synctest.Wait()
		select {
		case err := <-answered:
			if err != nil || heartbeat.Success {
				t.Errorf("a heartbeat was answered before the vote: success %v, %v", heartbeat.Success, err)
			}
			answered <- nil
		default:
		}
		release()
		if err := <-voted; err != nil || !vote.Granted {
			t.Fatalf("the vote was not granted: %+v, %v", vote, err)
		}
		if err := <-answered; err != nil || heartbeat.Success {
			t.Errorf("the old leader's heartbeat was answered after the vote: success %v, %v", heartbeat.Success, err)
		}
		time.Sleep(time.Second)
	})
}
