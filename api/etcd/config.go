// Package etcd serves the etcd v3 client API over gRPC and JSON. It translates requests
// into the queries and commands of package kv/etcd.
package etcd

import (
	"context"
	"crypto/x509"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/audit"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/etcd"
)

// Config configures [Serve]. Fields are required unless stated otherwise.
type Config struct {
	// Listeners accept clients. With TLS they return a *tls.Conn after its handshake.
	Listeners []net.Listener
	Store     Store
	Cluster   Cluster
	Port      Port
	Tokens    Tokens
	// Budget limits the memory that large requests and responses use.
	Budget *memory.Budget
	// NodeID and NodeName identify this server.
	NodeID, NodeName string

	// These are the settings of the etcd block in the agent's configuration.
	QuotaBytes                 int64
	MaxRequestBytes, MaxTxnOps int
	ProgressNotifyInterval     time.Duration

	// ACLEnabled reports whether requests are subject to ACLs.
	ACLEnabled bool
	// Audit is the audit log, or nil if calls are not audited.
	Audit  *audit.Log
	Logger *slog.Logger
}

// Tokens maps the credentials of clients to ACL tokens.
type Tokens interface {
	// Token returns a client's ACL token. secret is empty if the client sent none, and verified
	// holds the verified chains of the client's certificate, if it presented one.
	Token(secret string, verified [][]*x509.Certificate) (string, error)
}

// Port records the outcomes of the requests at the etcd port.
type Port interface {
	// Denied logs the reason for a denial, which etcd's fixed error text cannot carry.
	Denied(client string, err error)
	// Failed is called with each error that a client receives, except denials. It must not block.
	Failed(client string, err error)
	// Measure records the metrics of a finished request.
	Measure(op string, began time.Time, failed bool)
}

// Store is the replicated state of a server.
type Store interface {
	// Read authorizes and evaluates a query.
	Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error)
	// Apply executes a command and waits until this server has applied it.
	Apply(ctx context.Context, o mvcc.WriteOptions, cmd any) (*etcd.Result, error)
	// LeaseTime executes an [etcd.KeepAlive] or [etcd.TimeToLive] on the leader.
	LeaseTime(ctx context.Context, o mvcc.WriteOptions, cmd any) (*etcd.LeaseTime, error)
	// Table returns the etcd table without checking ACLs. w is woken if a snapshot replaces the
	// table.
	Table(ctx context.Context, mode mvcc.Mode, w *mvcc.Watch) (*etcd.Table, error)
	// LocalTable returns this server's table even if the server has not reached a quorum since it
	// started. It returns an error if the table must not be served.
	LocalTable() (*etcd.Table, error)
	// Full reports whether the servers refuse writes for lack of memory.
	Full() bool
	// Authorize checks a query without evaluating it.
	Authorize(token string, q any) error
	// Resolve validates a token and returns its permissions, or nil if ACLs are disabled. It
	// returns a different pointer once the permissions have changed, so callers can compare
	// pointers to detect a change.
	Resolve(token string) (*acl.Authorizer, error)
	// Snapshot writes a snapshot file of the whole state.
	Snapshot(ctx context.Context, token string, w io.Writer) error
	// Detach returns the context for a write whose result is needed even after the client's call has
	// been canceled. If ctx is canceled before the write is sent, the write is dropped.
	Detach(ctx context.Context) context.Context
	// Limited reports whether a rate limit applies. Writes must not be batched then, because the
	// limit counts log entries.
	Limited() bool
	// ApplyBatch is like [Store.Apply], but executes a batch of writes.
	ApplyBatch(ctx context.Context, o mvcc.WriteOptions, c *etcd.Batch) (*etcd.Batched, error)
}

// Cluster describes the servers.
type Cluster interface {
	// ID returns the cluster's ID, and Term the Raft term. Every response includes both.
	ID() uint64
	Term() uint64
	// Leader returns the leader's node ID, if there is one.
	Leader() (id string, ok bool)
	// Indexes returns this server's Raft indexes.
	Indexes() (committed, applied uint64)
	Members() []Member
}

// Member describes one Muster server in etcd's member list.
type Member struct {
	NodeID, Name string
	// ClientURL is empty if the server has no reachable etcd listener.
	PeerURL, ClientURL string
	// Advertised is a comma-separated list of URLs. If it is not empty, clients get these URLs
	// instead of ClientURL.
	Advertised string
}
