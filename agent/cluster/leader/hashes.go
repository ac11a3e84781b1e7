package leader

import (
	"context"
	"sync"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/internal/mvcc"
)

// writeHashes periodically appends to the Raft log the state hash on which a quorum of voters
// agrees. A server with a different hash, which may be the leader, then stops serving and repairs
// its state. If the voters disagree and no quorum agrees on a hash, no hash is written, and all
// servers are reported as unhealthy.
func (d *Deps) writeHashes(ctx context.Context) {
	var last mvcc.Hash
	for range loop.Ticks(ctx, HashInterval) {
		check := d.checkHash()
		if check == nil {
			continue
		}
		decided, dissent := d.pollHashes(ctx, check)
		if !decided || (check.Hash == last && !dissent) {
			continue
		}
		if err := d.Apply(ctx, check); err != nil {
			if ctx.Err() == nil {
				d.Logger.Warn("cannot write the state hash", "error", err)
			}
			continue
		}
		last = check.Hash
	}
}

// checkHash returns the command that makes other servers compare their state with this server's, or
// nil while this server's state is known to have diverged.
func (d *Deps) checkHash() *state.CheckHash {
	if d.Machine.Mismatch() != nil {
		return nil
	}
	return d.Machine.Check()
}

// pollHashes asks all servers for their state hash at check.Index. If a quorum of voters agrees, it
// stores that hash in check, and decided is true. dissent reports whether any server's hash differs
// from the leader's.
func (d *Deps) pollHashes(ctx context.Context, check *state.CheckHash) (decided, dissent bool) {
	ctx, cancel := context.WithTimeout(ctx, hashLimit)
	defer cancel()
	var (
		mu      sync.Mutex
		asking  sync.WaitGroup
		servers = d.Raft.Peers()
		hashes  = map[string]mvcc.Hash{}
	)
	for _, s := range servers {
		asking.Go(func() {
			if hash, err := d.Inspector.HashAt(ctx, s.ID, check.Index); err == nil {
				mu.Lock()
				defer mu.Unlock()
				hashes[s.ID] = hash
				dissent = dissent || hash != check.Hash
			}
		})
	}
	asking.Wait()
	check.Hash, decided = prevailing(servers, hashes)
	if !decided && dissent {
		d.Logger.Error("the servers have different states, and no quorum agrees on one; start the absent servers; if all are running, restore a snapshot, which discards later writes", "index", check.Index)
	}
	if decided || dissent {
		d.Autopilot.disputed.Store(!decided)
	}
	return decided, dissent
}

// inDispute reports whether the servers' state hashes differ. Autopilot must not change the voters
// then, because that could give the wrong state a quorum, or cause a tie. inDispute polls the
// servers again, because the last poll may be old, or may have been made by another leader.
func (d *Deps) inDispute(ctx context.Context) bool {
	check := d.checkHash()
	if check == nil { // this leader has diverged, and will transfer its leadership
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, statsLimit)
	defer cancel()
	_, dissent := d.pollHashes(ctx, check)
	return dissent || d.Autopilot.disputed.Load()
}

// prevailing returns the hash that a quorum of voters has, if there is one.
func prevailing(servers []consensus.Peer, hashes map[string]mvcc.Hash) (hash mvcc.Hash, decided bool) {
	votes, voters := map[mvcc.Hash]int{}, 0
	for _, s := range servers {
		if !s.Voter {
			continue
		}
		voters++
		if h, ok := hashes[s.ID]; ok {
			votes[h]++
			if votes[h] > votes[hash] {
				hash = h
			}
		}
	}
	return hash, votes[hash] > voters/2
}
