package api

import (
	"context"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// ACLReplication reports on the replication of ACLs from the primary datacenter.
type ACLReplication interface {
	// Status returns the replication status that the leader of o.Datacenter reports.
	Status(ctx context.Context, o mvcc.WriteOptions) (*acl.ReplicationStatus, error)
}

type replicationStatus struct {
	Enabled              bool
	Running              bool
	SourceDatacenter     string
	ReplicationType      string
	ReplicatedIndex      uint64
	ReplicatedRoleIndex  uint64
	ReplicatedTokenIndex uint64
	LastSuccess          time.Time
	LastError            time.Time
	LastErrorMessage     string
}

func aclReplication(c *call) (any, error) {
	if c.h.ACLReplication == nil {
		return replicationStatus{}, nil
	}
	o := c.writeOptions()
	o.Token = ""
	s, err := c.h.ACLReplication.Status(c.r.Context(), o)
	if err != nil || s.Primary == "" {
		return replicationStatus{}, err
	}
	out := replicationStatus{
		Enabled: true, Running: s.Running, SourceDatacenter: s.Primary, ReplicationType: "policies",
		ReplicatedIndex: s.PolicyIndex, ReplicatedRoleIndex: s.RoleIndex, ReplicatedTokenIndex: s.TokenIndex,
		LastErrorMessage: s.LastErrorMessage,
	}
	if s.Tokens {
		out.ReplicationType = "tokens"
	}
	if s.LastSuccess != 0 {
		out.LastSuccess = time.Unix(s.LastSuccess, 0).UTC()
	}
	if s.LastError != 0 {
		out.LastError = time.Unix(s.LastError, 0).UTC()
	}
	return out, nil
}

// resetACLReplication resumes ACL replication after it was suspended to protect this datacenter's
// ACLs. Resuming replaces this datacenter's policies, roles and global tokens with those of the
// primary datacenter.
func resetACLReplication(c *call) (any, error) {
	if confirmed, _ := c.boolean("reset"); !confirmed {
		return nil, badRequest("Missing ?reset, which confirms that the policies, roles and global tokens of this datacenter are replaced with the primary's")
	}
	result, err := c.h.Store.Apply(c.r.Context(), c.writeOptions(), &acl.ResetReplication{})
	return result.OK, err
}
