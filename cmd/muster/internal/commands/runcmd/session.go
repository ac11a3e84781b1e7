package runcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

const (
	// lockTTL is the TTL of the session, and lockRenewal the interval between renewals.
	lockTTL     = 15 * time.Second
	lockRenewal = 3 * time.Second
	// killGrace is the time between sending SIGTERM and SIGKILL to the child. If renewals fail,
	// SIGTERM is sent expiryMargin before the session can expire, so that the child is dead by
	// then.
	killGrace    = 5 * time.Second
	expiryMargin = killGrace + time.Second
	// renewalTimeout is how long a command may keep running without a successful renewal of its
	// session.
	renewalTimeout = lockTTL - expiryMargin
	// closeTimeout is the timeout of each cleanup step, such as releasing the lock or destroying
	// the session. A session that cannot be destroyed expires with its TTL.
	closeTimeout = 5 * time.Second
	// maxSessionName is the maximum length in bytes of a generated session name.
	maxSessionName = 200
	// exitChildFailed is the exit code of "muster exec", and of "muster lock -child-exit-code", if
	// the command that they ran has failed.
	exitChildFailed = 2
)

// lockSession is the automatically renewed session of a lock or an exec job.
type lockSession struct {
	client *api.Client
	id     string
	user   context.Context // canceled by a signal, or by the -timeout of "muster exec"
	// ctx is canceled when the work that depends on the session must stop. If renewals fail, that
	// happens early enough for the work to end before the session can expire.
	ctx context.Context
	end context.CancelCauseFunc
	// release gives up the lock or semaphore slot. It is nil as long as the session certainly holds
	// neither.
	release func()
}

// sessionClients are two clients of the same agent that differ in their request timeout.
type sessionClients struct {
	// create has the timeout that the user has set. It creates the session, so the command fails
	// promptly if the agent does not respond at all.
	create *api.Client
	// use sends all later requests, and has a timeout of at least sessionRequestTimeout. A short
	// timeout would cancel blocking queries and slow renewals, and would thereby end the wait for a
	// lock or stop a running job. An agent that hangs is still detected, because the session ends
	// when no renewal succeeds in time.
	use *api.Client
}

// connect returns the clients for the agent that the flags and the environment select.
func connect(connection *cli.Connection) (sessionClients, error) {
	config, err := connection.Config()
	if err != nil {
		return sessionClients{}, err
	}
	clients, err := newSessionClients(config)
	if err != nil {
		return sessionClients{}, connection.AddressError(err)
	}
	return clients, nil
}

func newSessionClients(config *api.Config) (sessionClients, error) {
	extended := *config
	extended.WaitTime = sessionQueryWait
	extended.HttpClient = new(*config.HttpClient)
	extended.HttpClient.Timeout = max(config.HttpClient.Timeout, sessionRequestTimeout)
	create, err := api.NewClient(config)
	if err != nil {
		return sessionClients{}, err
	}
	use, err := api.NewClient(&extended)
	return sessionClients{create: create, use: use}, err
}

// createSession creates a session on the agent's node, and returns its ID. That node is not
// registered if the request goes to another datacenter. If anyNode is set, createSession then uses
// the node of a server instead, and creates a session without health checks that depends only on
// its TTL.
func createSession(ctx context.Context, client *api.Client, name string, anyNode bool) (string, error) {
	entry := &api.SessionEntry{Name: name, TTL: lockTTL.String(), Behavior: api.SessionBehaviorDelete}
	options := (&api.WriteOptions{}).WithContext(ctx)
	id, _, err := client.Session().Create(entry, options)
	if err == nil || !anyNode || !strings.Contains(err.Error(), "Missing node registration") {
		return id, err
	}
	servers, _, lookupErr := client.Health().Service("consul", "", true, (&api.QueryOptions{}).WithContext(ctx))
	if len(servers) == 0 {
		return "", errors.Join(err, lookupErr)
	}
	entry.Node = servers[0].Node.Node
	id, _, err = client.Session().CreateNoChecks(entry, options)
	return id, err
}

func openLockSession(ctx context.Context, clients sessionClients, name string, anyNode bool) (*lockSession, error) {
	began := time.Now()
	id, err := createSession(ctx, clients.create, name, anyNode)
	if err != nil {
		return nil, err
	}
	s := &lockSession{client: clients.use, id: id, user: ctx}
	// Renewals continue after an interrupt, until the child has exited and the session is closed.
	renewing, stopRenewing := context.WithCancel(context.Background())
	work, stopWork := context.WithCancelCause(ctx)
	s.ctx, s.end = work, func(cause error) {
		stopWork(cause)
		stopRenewing()
	}
	go s.renew(renewing, began)
	return s, nil
}

// renew renews the session until ctx is canceled. It ends the session if the servers have
// invalidated it, or if no renewal has succeeded for renewalTimeout. That time is measured from
// when the last successful request was sent, which is before the servers restarted the TTL.
//
// renew sends a request at every tick, even if an earlier request is still unanswered. The earlier
// request may be stuck on a dead connection, but it may also be merely slow, so it is not canceled.
// If there are fallback agents, the new request goes to the next agent in that case.
func (s *lockSession) renew(ctx context.Context, renewed time.Time) {
	const noResponse = "the agent did not respond"
	tick := time.NewTicker(lockRenewal)
	defer tick.Stop()
	results, failure := make(chan renewal), noResponse
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			go s.sendRenewal(ctx, results)
		case result := <-results:
			switch {
			case result.err != nil:
				// Only the text is kept. With a wrapped timeout error, the command would advise
				// setting MUSTER_HTTP_TIMEOUT, which does not apply to renewals.
				failure = result.err.Error()
			case result.entry == nil:
				s.end(errors.New("the session was invalidated"))
			case result.sent.After(renewed):
				renewed, failure = result.sent, noResponse
			}
		case <-time.After(time.Until(renewed.Add(renewalTimeout))):
			s.end(fmt.Errorf("the session could not be renewed for %v: %s", renewalTimeout, failure))
		}
	}
}

// renewal is the result of one request to renew a session.
type renewal struct {
	sent  time.Time
	entry *api.SessionEntry // nil if the request failed or the session no longer exists
	err   error
}

// sendRenewal makes one attempt to renew the session, and sends the result to results unless ctx is
// canceled first.
func (s *lockSession) sendRenewal(ctx context.Context, results chan<- renewal) {
	result := renewal{sent: time.Now()}
	limited, cancel := context.WithTimeout(cli.MoveOnAfter(ctx, slowRenewal), renewalTimeout)
	defer cancel()
	result.entry, _, result.err = s.client.Session().Renew(s.id, (&api.WriteOptions{}).WithContext(limited))
	select {
	case results <- result:
	case <-ctx.Done():
	}
}

// lost returns the reason why the session has ended. It returns nil while the session is active,
// and after an interrupt.
func (s *lockSession) lost() error {
	if s.ctx.Err() == nil || s.user.Err() != nil {
		return nil
	}
	return fmt.Errorf("the lock was lost: %w", context.Cause(s.ctx))
}

// close releases the lock, if any, and destroys the session. Each step has a timeout.
func (s *lockSession) close() {
	if s.release != nil && (s.ctx.Err() == nil || s.user.Err() != nil) {
		released := make(chan struct{})
		go func() {
			s.release()
			close(released)
		}()
		select {
		case <-released:
		case <-time.After(closeTimeout):
		}
	}
	s.end(nil)
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	_, _ = s.client.Session().Destroy(s.id, (&api.WriteOptions{}).WithContext(ctx))
}
