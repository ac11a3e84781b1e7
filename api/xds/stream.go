package xds

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/muster-sd/muster/api/internal/grpcbudget"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/audit"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
)

// stream serves the xDS stream of one client. A single goroutine handles requests and sends
// responses. While a client does not read, its requests are therefore not handled either. When it
// reads again, it gets only the newest assignments.
type stream struct {
	*Server
	client      discovery.AggregatedDiscoveryService_StreamAggregatedResourcesServer
	address     string
	identified  bool
	defaultType string // type URL for requests that have none
	token, zone string
	node        string // the client's node ID
	dialect     dialect
	group       memory.Group // the memory quota that the stream is charged to

	// names holds the sorted listener and cluster names that were last sent, by type.
	names         map[string][]string
	subscriptions map[string]*subscription
	wake          chan struct{}
	// recheck fires when the permissions for subscriptions without a feed must be checked again. It
	// is nil if every subscription has a feed.
	recheck <-chan time.Time
	// acknowledged is the nonce in the last request for assignments.
	acknowledged string
	responses    uint64
	loggedFilter bool
	// hasRejected is set once the server remembers a rejection by this client.
	hasRejected bool
}

func newStream(s *Server, client discovery.AggregatedDiscoveryService_StreamAggregatedResourcesServer) *stream {
	p, _ := peer.FromContext(client.Context())
	return &stream{
		Server: s, client: client, address: p.Addr.String(),
		names: map[string][]string{}, subscriptions: map[string]*subscription{}, wake: make(chan struct{}, 1),
	}
}

func (s *stream) serve() error {
	ctx, began := s.client.Context(), time.Now()
	s.group = memory.Group{Kind: "xDS streams without a request"}
	err := s.take(s.group, memory.StreamBytes)
	if err == nil {
		err = s.exchange(ctx)
		s.keepOnly(nil)
		s.clearRejected(typeListener)
		s.clearRejected(typeCluster)
		s.config.Budget.Clients().Return(s.group, memory.StreamBytes)
	}
	if code := status.Code(err); errors.Is(err, io.EOF) || code == codes.Canceled || code == codes.Unavailable {
		return nil
	}
	s.warn(&s.failures, "ended a stream", "from", s.address, "error", status.Convert(err).Message())
	if s.responses > 0 {
		backoff.Sleep(ctx, minStreamTime-time.Since(began))
	}
	return err
}

// exchange handles requests and updates until either fails.
func (s *stream) exchange(ctx context.Context) (err error) {
	type received struct {
		request *discovery.DiscoveryRequest
		err     error
	}
	requests := make(chan received)
	go func() {
		for {
			request, err := s.client.Recv()
			select {
			case requests <- received{request, err}:
			case <-ctx.Done():
				return
			}
			if err != nil {
				return
			}
		}
	}()
	for err == nil {
		select {
		case r := <-requests:
			if err = r.err; err == nil {
				err = s.handle(ctx, r.request)
			}
		case <-s.wake:
			err = s.sendAssignments(ctx)
		case <-s.recheck:
			if err = s.attach(ctx); err == nil {
				err = s.sendAssignments(ctx)
			}
		case <-ctx.Done():
			err = io.EOF
		}
	}
	return err
}

func (s *stream) handle(ctx context.Context, r *discovery.DiscoveryRequest) error {
	r.TypeUrl = cmp.Or(r.TypeUrl, s.defaultType)
	names, err := namesOf(r)
	if err == nil && !s.identified {
		if err = s.identify(ctx, r, names); err == nil {
			err = s.chargeTo(memory.Group{Kind: "xDS streams with this token", Token: s.token})
		}
	}
	if err != nil {
		return err
	}
	if r.ErrorDetail != nil {
		s.config.Metrics.Count("muster.xds.rejected")
		s.warn(&s.rejections, "a client rejected an update", "from", s.address, "type", truncate(r.TypeUrl), "error", truncate(r.ErrorDetail.Message))
	}
	switch r.TypeUrl {
	case typeListener:
		s.acknowledgeStatic(r)
		return s.sendStatic(r.TypeUrl, names, encodeListener)
	case typeCluster:
		s.acknowledgeStatic(r)
		return s.sendStatic(r.TypeUrl, names, encodeCluster)
	case typeAssignment:
		if s.isRepeatedRequest(r, names) {
			backoff.Sleep(ctx, resendDelay)
			for _, sub := range s.subscriptions {
				sub.sent = nil
			}
		}
		s.acknowledged = r.ResponseNonce
		s.acknowledge(r)
		if err := s.subscribe(ctx, names); err != nil {
			return err
		}
		if len(names) > 0 {
			return s.sendAssignments(ctx)
		}
	}
	// Send an empty response only to the client's first request of this type. A request with a
	// nonce acknowledges that response, and must not get another.
	if r.ResponseNonce == "" {
		return s.send(r.TypeUrl, nil)
	}
	return nil
}

// isRepeatedRequest reports whether r repeats the previous request for assignments, which asks for the
// assignments to be sent again. Envoy sends such a request for a new or changed cluster, and does
// not use the cluster until its assignment arrives again. Envoy may add or remove other clusters in
// the same request, so its resource names are not compared.
func (s *stream) isRepeatedRequest(r *discovery.DiscoveryRequest, names []string) bool {
	return r.ResponseNonce != "" && r.ResponseNonce == s.acknowledged && r.ErrorDetail == nil &&
		(s.dialect == envoy || (len(names) == len(s.subscriptions) && !slices.ContainsFunc(names, func(name string) bool { return s.subscriptions[name] == nil })))
}

// namesOf validates a request and returns its distinct resource names in order, without wildcards.
// A wildcard request therefore gets an empty response: Envoy cannot discover listeners or clusters.
func namesOf(r *discovery.DiscoveryRequest) ([]string, error) {
	switch {
	case r.TypeUrl == "":
		return nil, status.Error(codes.InvalidArgument, "the request has no type_url")
	case len(r.ResourceNames) > maxResources:
		return nil, status.Errorf(codes.InvalidArgument, "the limit is %d resource names, got %d", maxResources, len(r.ResourceNames))
	}
	err := checkLength("type_url", r.TypeUrl)
	for _, name := range r.ResourceNames {
		err = cmp.Or(err, checkLength("a resource name", name))
	}
	slices.Sort(r.ResourceNames)
	return slices.DeleteFunc(slices.Compact(r.ResourceNames), func(name string) bool { return name == "" || name == "*" }), err
}

func checkLength(what, value string) error {
	if len(value) > maxNameBytes {
		return status.Errorf(codes.InvalidArgument, "the limit for %s is %d bytes, got %d", what, maxNameBytes, len(value))
	}
	return nil
}

// identify takes the zone and the token from the first request, and rejects an invalid token. The
// token is checked before any response is sent, because clients delay their next attempt only if a
// stream fails before its first response.
func (s *stream) identify(ctx context.Context, r *discovery.DiscoveryRequest, names []string) error {
	s.dialect, s.node = dialectOf(r.GetNode().GetUserAgentName()), truncate(r.GetNode().GetId())
	s.identified, s.zone = true, cmp.Or(r.GetNode().GetLocality().GetZone(), s.config.Zone)
	if err := checkLength("node.locality.zone", s.zone); err != nil || s.config.Access == nil {
		return err
	}
	// The header takes precedence over the token in the node's metadata.
	if header := metadata.ValueFromIncomingContext(ctx, "x-consul-token"); len(header) > 0 && header[0] != "" {
		s.token = header[0]
	} else if field := r.GetNode().GetMetadata().GetFields()["token"]; field != nil {
		text, ok := field.Kind.(*structpb.Value_StringValue)
		if !ok {
			return status.Error(codes.InvalidArgument, "node.metadata.token must be a string")
		}
		s.token = text.StringValue
	}
	if err := checkLength("the token", s.token); err != nil {
		return err
	}
	// Only a denial ends the stream. Any other error means that the servers are unavailable, and
	// the feeds retry until they are back.
	if _, err := s.resolve(ctx); mvcc.CodeOf(err) == mvcc.Denied {
		s.recordDenial(names)
		return s.deny(err)
	}
	return nil
}

// deny records an ACL denial in the audit log, and returns the error Unauthenticated, which ends
// the stream.
func (s *stream) deny(reason error, resources ...string) error {
	r := audit.Record{Protocol: "xds", Source: s.address, Operation: "subscribe", Objects: resources, Result: audit.Denied}
	r.User = audit.CertificateName(grpcbudget.TLS(s.client.Context()))
	s.config.Audit.Identify(&r, cmp.Or(s.token, s.config.settings().defaultToken))
	s.config.Audit.Add(r)
	return status.Error(codes.Unauthenticated, reason.Error())
}

func (s *stream) resolve(ctx context.Context) (*acl.Authorizer, error) {
	return s.config.Access.Authorizer(ctx, cmp.Or(s.token, s.config.settings().defaultToken))
}

// sendStatic sends the listeners or clusters with the given names, unless the same names were sent
// last time. These resources depend only on their names.
func (s *stream) sendStatic(typeURL string, names []string, encode func(string) *anypb.Any) error {
	if old, ok := s.names[typeURL]; ok && slices.Equal(old, names) {
		return nil
	}
	s.names[typeURL] = slices.Clone(names)
	resources := make([]*anypb.Any, len(names))
	for i, name := range names {
		resources[i] = encode(name)
	}
	return s.send(typeURL, resources)
}

// sendAssignments sends the assignments that have changed.
func (s *stream) sendAssignments(ctx context.Context) error {
	var batch []*subscription
	size := 0
	for name, sub := range s.subscriptions {
		u := sub.latest()
		if u == nil {
			continue
		}
		if u.denied != nil {
			s.recordDenial(slices.Collect(maps.Keys(s.subscriptions)))
			return s.deny(u.denied, name)
		}
		if u.filtered && !s.loggedFilter {
			s.logFilter(ctx, queryOf(name).Service)
		}
		if u.assignment == sub.sent {
			continue
		}
		if sub.sent == nil && (strings.Contains(name, ":") || strings.Contains(name, ".service.")) {
			s.warn(&s.misnamed, "a client's resource name looks like a DNS name or has a port; use SERVICE or TAG.SERVICE", "from", s.address, "resource", name)
		}
		var err error
		sub.pending, sub.sent = u, u.assignment
		if sub.sendAlone {
			err = s.sendPending(sub)
		} else if batch, size = append(batch, sub), size+len(u.assignment.Value); size >= batchBytes {
			err = s.sendPending(batch...)
			batch, size = nil, 0
		}
		if err != nil {
			return err
		}
	}
	if batch == nil {
		return nil
	}
	return s.sendPending(batch...)
}

// sendPending sends the pending assignments of some subscriptions in one response.
func (s *stream) sendPending(batch ...*subscription) error {
	resources := make([]*anypb.Any, len(batch))
	for i, sub := range batch {
		resources[i], sub.pendingIn, sub.batched = sub.sent, s.responses+1, len(batch) > 1
	}
	return s.send(typeAssignment, resources)
}

// logFilter logs that ACLs hide instances of service from the client, and which permission the
// token lacks. xDS has no way to tell the client.
func (s *stream) logFilter(ctx context.Context, service string) {
	s.loggedFilter = true
	reason := fmt.Errorf("the token lacks node:read for some nodes of the service %q", service)
	if s.config.Access != nil {
		if token, err := s.resolve(ctx); err == nil {
			reason = cmp.Or(token.Check(acl.Service, service, acl.Read), reason)
		}
	}
	s.warn(&s.denials, "ACLs hide instances from a client", "from", s.address, "error", reason)
}

func (s *stream) send(typeURL string, resources []*anypb.Any) error {
	s.responses++
	s.config.Metrics.Count("muster.xds.updates")
	number := strconv.FormatUint(s.responses, 10)
	response := &discovery.DiscoveryResponse{TypeUrl: typeURL, VersionInfo: number, Nonce: number}
	size := 0
	for _, r := range resources {
		size += proto.Size(r) + resourceOverhead
	}
	if size <= memory.Small {
		response.Resources = resources
		return s.client.Send(response)
	}
	body := grpcbudget.Body{Bytes: size, Parts: func(yield func(proto.Message) bool) { yield(&discovery.DiscoveryResponse{Resources: resources}) }}
	if len(resources) == 1 {
		body.Key = resources[0]
	}
	encoded, err := grpcbudget.Encode(s.client.Context(), s.config.Budget, response, body)
	if err != nil {
		return status.Error(codes.ResourceExhausted, err.Error()) // clients keep their endpoints and reconnect
	}
	return s.client.SendMsg(encoded)
}

func truncate(text string) string { return fmt.Sprintf("%.*s", maxLoggedBytes, text) }
