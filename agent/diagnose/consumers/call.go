package consumers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/muster-sd/muster/agent/auth/access"
	"github.com/muster-sd/muster/agent/auth/pseudonym"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/mvcc"
)

var (
	errNoLeader = &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader"}
	errSilent   = &mvcc.Error{Code: mvcc.Timeout, Text: fmt.Sprintf("the server that collects the consumers has been silent for %v", heartbeatTimeout)}
	errBusy     = &mvcc.Error{Code: mvcc.RetryLater, Text: fmt.Sprintf("the server already runs %d lists of consumers or waits for them, which is the limit", maxSurveys)}
)

func validate(q *consumer.Request) error {
	invalid := func(format string, args ...any) error {
		return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf(format, args...)}
	}
	if q.Service == "" || len(q.Service) > maxServiceBytes {
		return invalid("the service name must have 1 to %d bytes, got %d", maxServiceBytes, len(q.Service))
	}
	if size := max(len(q.Node), len(q.ID)); size > maxSelectorBytes {
		return invalid("node and id must have at most %d bytes, got %d", maxSelectorBytes, size)
	}
	for _, d := range []struct {
		name       string
		value, min time.Duration
	}{{"wait", q.Wait, 0}, {"idle", q.Idle, time.Millisecond}, {"grace", q.Grace, 0}} {
		if d.value < d.min || d.value > maxDuration {
			return invalid("%s must be from %v to %v, got %v", d.name, d.min, maxDuration, d.value)
		}
	}
	return nil
}

// Consumers asks a server of the datacenter in o to list the clients of a service. If q.Wait is
// set, the server first waits until those clients have the service's current instances.
//
// If the server fails while it waits, Consumers repeats the request at another server, with the
// time that is left. A request without q.Wait is repeated only once, and only if the connection
// breaks.
func (s *Surveyor) Consumers(ctx context.Context, o mvcc.ReadOptions, q consumer.Request) (*consumer.Result, error) {
	if err := validate(&q); err != nil {
		return nil, err
	}
	o = mvcc.ReadOptions{Token: o.Token, Datacenter: o.Datacenter}
	if q.Wait == 0 {
		if result, err := s.call(ctx, o, &q); !rpc.Lost(err) {
			return result, err
		}
	}
	for deadline := time.Now().Add(q.Wait); ; {
		result, err := s.call(ctx, o, &q)
		if err == nil || isFinal(err) || !time.Now().Before(deadline) || !backoff.Sleep(ctx, retryPause) {
			return result, err
		}
		q.Wait = max(time.Until(deadline), 1)
	}
}

func isFinal(err error) bool {
	code := mvcc.CodeOf(err)
	return code == mvcc.Denied || code == mvcc.Invalid || code == mvcc.NoPath || code == mvcc.TooLarge
}

// call sends the request to one server, and returns its result. It gives up with errSilent if the
// server stops sending heartbeats.
func (s *Surveyor) call(ctx context.Context, o mvcc.ReadOptions, q *consumer.Request) (*consumer.Result, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	// Allow more time for the server's first reply than for later heartbeats, because the router
	// may first have to fail over to another server.
	watchdog := time.AfterFunc(passTimeout, func() { cancel(errSilent) })
	defer watchdog.Stop()
	body, _ := json.Marshal(q) // these types always encode
	var encoded []byte
	err := s.Router.Stream(ctx, o, method.Consumers, body, func(reply rpc.Reply) error {
		watchdog.Reset(heartbeatTimeout)
		encoded = append(encoded, reply.Body...)
		return nil
	})
	if err != nil {
		if errors.Is(context.Cause(ctx), errSilent) {
			err = errSilent
		}
		return nil, err
	}
	result := new(consumer.Result)
	if err := json.Unmarshal(encoded, result); err != nil {
		return nil, fmt.Errorf("cannot decode the consumers: %w", err)
	}
	return result, nil
}

// Serve handles the RPC [method.Consumers] on a server. It authorizes the caller, and then lists
// the service's consumers or waits for them, sending heartbeats meanwhile. Finally it sends the
// result, filtered by the caller's ACLs.
func (s *Surveyor) Serve(ctx context.Context, r *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	var q consumer.Request
	if err := json.Unmarshal(body, &q); err != nil {
		return &mvcc.Error{Code: mvcc.Invalid, Text: "cannot decode the request for consumers: " + err.Error()}
	}
	if err := validate(&q); err != nil {
		return err
	}
	caller, err := s.authorize(ctx, r.Token, &q)
	if err != nil {
		return err
	}
	defer s.surveys.Add(-1)
	if s.surveys.Add(1) > maxSurveys {
		return errBusy
	}
	survey := &survey{Surveyor: s, request: q, deadline: time.Now().Add(q.Wait), denial: checkService(caller, q.Service)}
	survey.request.Service, err = s.resolve(ctx, caller, &q)
	if err != nil {
		return err
	}
	result, err := withHeartbeats(ctx, send, survey.run)
	if err != nil {
		return err
	}
	caller, err = s.authorize(ctx, r.Token, &q) // permissions may have changed meanwhile
	if err != nil {
		return err
	}
	if hidden := survey.request.Service != q.Service; hidden || !readsService(caller, q.Service) {
		anonymize(result, q.Service)
	}
	finish(result, caller)
	return json.NewEncoder(&method.Writer{Send: send}).Encode(result)
}

// authorize resolves the token, and requires the permission that a drain would need, which is
// service:write on the service. If the request selects a node and sets q.Wait, node:write on that
// node is enough. Both results are nil if ACLs are disabled.
func (s *Surveyor) authorize(ctx context.Context, token string, q *consumer.Request) (*acl.Authorizer, error) {
	if s.Access == nil {
		return nil, nil
	}
	caller, err := s.Access.Authorizer(ctx, token)
	if err != nil {
		return nil, err
	}
	if waitsForNode(caller, q) {
		return caller, nil
	}
	return caller, checkService(caller, q.Service)
}

// resolve returns the real name of the service in an authorized request. A caller that lacks
// service:read must name the service by its pseudonym on the selected node; see package pseudonym.
// Otherwise the caller could try names to learn which services run on that node.
func (s *Surveyor) resolve(ctx context.Context, caller *acl.Authorizer, q *consumer.Request) (string, error) {
	if caller == nil || !pseudonym.Is(q.Service) || q.ID != "" || !waitsForNode(caller, q) {
		if !readsService(caller, q.Service) {
			return "", checkService(caller, q.Service)
		}
		return q.Service, nil
	}
	view, _, err := s.Replica.View(ctx, mvcc.ReadOptions{Mode: mvcc.Default})
	if err != nil {
		return "", err
	}
	service, ok := pseudonym.Of(view.Catalog, q.Node).Resolve(q.Service)
	if !ok {
		return "", &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf("the services of node %q have changed, so %s names none of them", q.Node, q.Service)}
	}
	return service, nil
}

func waitsForNode(caller *acl.Authorizer, q *consumer.Request) bool {
	return q.Wait > 0 && q.Node != "" && caller.Check(acl.Node, q.Node, acl.Write) == nil
}

func readsService(caller *acl.Authorizer, service string) bool {
	return caller == nil || caller.Check(acl.Service, service, acl.Read) == nil
}

// checkService returns an error if the caller may not see the consumers of a service, which
// requires service:write. caller is nil if ACLs are disabled.
func checkService(caller *acl.Authorizer, service string) error {
	if caller == nil {
		return nil
	}
	return caller.Check(acl.Service, service, acl.Write)
}

// withHeartbeats calls the given function, and sends an empty reply every heartbeatInterval until
// the function returns. If sending fails because the client has disconnected, it cancels the
// function's context.
func withHeartbeats(ctx context.Context, send func(rpc.Reply) error, run func(context.Context) (*consumer.Result, error)) (*consumer.Result, error) {
	ctx, cancel := context.WithCancel(ctx)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		defer cancel()
		for send(rpc.Reply{More: true}) == nil && backoff.Sleep(ctx, heartbeatInterval) {
		}
	}()
	result, err := run(ctx)
	cancel()
	<-stopped
	return result, err
}

// IdentifyWith returns the [Identify] function that resolves tokens through a. It returns nil if a
// is nil, which means that ACLs are disabled.
func IdentifyWith(a *access.Access) Identify {
	if a == nil {
		return nil
	}
	return func(ctx context.Context, token, service string) (accessor string, denied bool) {
		client, err := a.Authorizer(ctx, token)
		if err != nil {
			return "", mvcc.CodeOf(err) == mvcc.Denied
		}
		return client.Accessor, service != "" && client.Check(acl.Service, service, acl.Read) != nil
	}
}
