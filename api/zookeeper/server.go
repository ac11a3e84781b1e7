// Package zookeeper serves the ZooKeeper 3.8 client protocol from a server's replicated state.
package zookeeper

import (
	"context"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/muster-sd/muster/internal/audit"
	"github.com/muster-sd/muster/internal/coalesce"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/kv/znode"
)

// Store executes commands on the leader. If a method returns an error, the command may still take
// effect. A command's data points into a connection's buffer, so the store must not retain it. The
// context of a client's command has that client's host and port as its [fair.Source].
type Store interface {
	// Write executes c. If c holds the batches of several connections, Write may give up instead of
	// waiting for a leader. It then changes nothing, and returns either no outcomes or an error
	// with the code Expired.
	Write(ctx context.Context, token string, c *znode.Write) (*znode.Written, error)
	Connect(context.Context, *znode.Connect) (*znode.SessionRef, error)
	Close(context.Context, *znode.Close) (*znode.Written, error)
	Renew(context.Context, *znode.Renew) (*znode.Renewed, error)
	// Sync returns a zxid that includes every write committed before the call.
	Sync(context.Context) (int64, error)
	// Trusted returns nil if this server may serve its copy of the replicated state, and otherwise
	// the reason why it may not.
	Trusted() error
	// Mode returns "leader", "follower" or "standalone", or "" while the server cannot serve.
	Mode() string
	// Followers returns the number of other voters that this leader has recently heard from.
	Followers() int
	// Limited reports whether a rate limit applies to writes.
	Limited() bool
}

// Tokens resolves the credentials of clients to ACL tokens.
type Tokens interface {
	// Authorize returns the current permissions of the token with the given secret. If secret is
	// empty, it returns the permissions of a client whose certificate has the given verified
	// chains. A client without a certificate has none. Unless wait is set, Authorize returns
	// [ErrUndecided] instead of blocking.
	Authorize(secret string, verified [][]*x509.Certificate, wait bool) (Permissions, error)
	// SASLToken returns the secret of a SASL user's token, or "" if none is configured.
	SASLToken(user string) (string, error)
}

// Users knows the SASL users.
type Users interface {
	// SASLPassword returns the password of a user, or "".
	SASLPassword(user string) string
}

// Port records the outcomes of the requests at the ZooKeeper port.
type Port interface {
	// Denied logs why a request was denied, because the protocol carries only a code.
	Denied(client string, err error)
	// Failed is called when a client's session has expired, or its request lacks a permission. It
	// must not block.
	Failed(client string, err error)
	// Measure records the metrics of a request that was answered.
	Measure(op string, began time.Time, failed bool)
}

// Config configures a [Server].
type Config struct {
	Store Store
	Users Users
	Port  Port
	// Budget limits the memory of large requests, large replies and queued watch events.
	Budget *memory.Budget
	// Tokens is nil if ACLs are disabled.
	Tokens Tokens
	// RemoteTokens must be set if [Tokens.Authorize] can block, as it can in a secondary datacenter.
	RemoteTokens bool
	// Audit is the audit log, or nil if requests are not audited.
	Audit *audit.Log

	// Node is the server's node name, and Built the build time of the program.
	Node  string
	Built time.Time

	MaxRequestBytes                      int
	MinSessionTimeout, MaxSessionTimeout time.Duration

	Logger *slog.Logger
}

// Server serves ZooKeeper clients. The state machine supplies the tree through
// [Server.Replaced] and [Server.Changed].
type Server struct {
	config    Config
	hub       *hub
	writes    coalesce.Batcher[*proposal, znode.Written]
	renewer   *renewer
	abandoned abandoned
	counters  counters
	tasks     sync.WaitGroup

	closeWarnings, quotaWarnings rate.Sometimes
}

// New returns a server with an empty tree.
func New(c Config) *Server {
	h := newHub()
	h.watches.quota = c.Budget.Clients()
	return &Server{
		config: c, hub: h, renewer: newRenewer(c.Store),
		abandoned:     abandoned{byHost: map[string]map[znode.SessionRef]struct{}{}},
		closeWarnings: rate.Sometimes{First: 10, Interval: warnInterval},
		quotaWarnings: rate.Sometimes{Interval: warnInterval},
	}
}

// Changed receives the next version of the tree and the events that led to it. It does not block.
func (s *Server) Changed(t *znode.Table, events []znode.Event) { s.hub.enqueue(t, events, nil) }

// Replaced receives a new tree without the watch events that led to it, as after a snapshot. It
// closes all connections, so that their clients reconnect and send setWatches, which finds the
// changes that they missed. It does not block.
func (s *Server) Replaced(t *znode.Table) { s.hub.enqueue(t, nil, errReplaced) }

// Serve serves the listeners until ctx is done. It then closes them and all connections, but
// ends no sessions.
func (s *Server) Serve(ctx context.Context, listeners []net.Listener) error {
	s.writes.Send = func(_ string, proposals []*proposal) ([]znode.Written, error) {
		return s.sendBatches(ctx, proposals)
	}
	s.tasks.Go(func() { s.hub.run(ctx) })
	s.tasks.Go(func() { s.renewer.run(ctx) })
	for _, l := range listeners {
		s.tasks.Go(func() { s.accept(ctx, l) })
	}
	<-ctx.Done()
	for _, l := range listeners {
		l.Close()
	}
	s.tasks.Wait()
	return nil
}

func (s *Server) accept(ctx context.Context, l net.Listener) {
	for {
		socket, err := l.Accept()
		switch {
		case err == nil:
			s.tasks.Go(func() { s.serveConn(ctx, socket) })
		case ctx.Err() != nil || errors.Is(err, net.ErrClosed):
			return
		default:
			s.closeWarnings.Do(func() { s.config.Logger.Warn("cannot accept a ZooKeeper connection", "error", err) })
			time.Sleep(acceptPause)
		}
	}
}
