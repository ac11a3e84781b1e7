package etcd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/peer"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/etcd"
)

// noWatchID is the watch ID in responses that belong to no single watch: the rejection of a new
// watch, and a progress notification for the whole stream.
const noWatchID = -1

// watchStream serves one Watch call on one goroutine, which keeps its responses in order. A
// progress notification therefore cannot overtake an event of the revision that it reports.
type watchStream struct {
	*server
	ctx    context.Context
	stream pb.Watch_WatchServer

	watches  map[int64]*watch
	nextID   int64
	keyBytes int
	group    memory.Group // the memory quota that the watches are charged to
	// shared is the cursor of all watches that have caught up with the store's history. A watch
	// that is still reading past events is in lagging, and has its own cursor. The lagging watches
	// take turns to read one batch of events.
	shared  *cursor
	lagging []*watch

	permissions *acl.Authorizer // the permissions that the watches were last checked against
	subscriber  subscriber

	// current is the response header for the table that was read last. notices holds the responses
	// without events, such as "created" and "canceled", that must be sent before that table's
	// events.
	current *pb.ResponseHeader
	notices []*pb.WatchResponse
	// progressRequests counts the unanswered requests for progress.
	progressRequests int
	progressDue      bool
}

func (s *server) Watch(stream pb.Watch_WatchServer) error {
	ctx := stream.Context()
	ws := &watchStream{server: s, ctx: ctx, stream: stream, watches: map[int64]*watch{}, shared: new(cursor)}
	ws.subscriber.wake = make(chan struct{}, 1)
	defer func() {
		for _, w := range ws.watches {
			ws.unschedule(w)
			ws.Budget.Clients().Return(ws.group, w.bytes())
		}
	}()
	in, checkLeader := newInbox(ctx, stream.Recv), s.leaderCheck(ctx)
	pollsPerProgress := (s.ProgressNotifyInterval + pollInterval - 1) / pollInterval
	poll := time.NewTicker(s.ProgressNotifyInterval / pollsPerProgress)
	defer poll.Stop()
	for polls := time.Duration(0); ctx.Err() == nil; {
		var m message[pb.WatchRequest]
		select {
		case m = <-in.messages:
		default:
		}
		if m.err != nil && m.err != io.EOF { // watches continue after the client stops sending
			return m.err
		}
		if err := ws.step(m.request); err != nil {
			return err
		}
		if !ws.caughtUp() || len(in.messages) > 0 {
			continue
		}
		select {
		case <-in.ready:
			continue
		case <-ws.subscriber.wake:
			continue
		case <-ctx.Done():
		case <-poll.C:
		}
		polls++
		ws.progressDue = ws.progressDue || polls%pollsPerProgress == 0
		if err := checkLeader(); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (ws *watchStream) caughtUp() bool {
	return len(ws.lagging) == 0 && ws.shared.next > ws.current.Revision
}

// step handles a request of the client, which may be nil. It then sends one batch of events for the
// watches that have caught up, and one for the first watch that is still reading past events.
func (ws *watchStream) step(request *pb.WatchRequest) error {
	live, past, err := ws.collect(request)
	if err != nil {
		return err
	}
	for _, notice := range ws.notices {
		if err := ws.send(notice); err != nil {
			return err
		}
	}
	ws.notices = nil
	for _, d := range append(live, past...) {
		if err := ws.sendEvents(d); err != nil {
			return err
		}
	}
	if len(ws.lagging) > 0 {
		w := ws.lagging[0]
		ws.lagging, w.from = ws.lagging[1:], w.cursor.next
		ws.schedule(w)
	}
	return ws.sendProgress()
}

// collect does the part of a step that needs the table: it handles the request, and reads the next
// events of the shared cursor (live) and of the first lagging watch (past). It sends nothing. A
// send can block on a client that does not read, and would then keep an old table in memory.
func (ws *watchStream) collect(request *pb.WatchRequest) (live, past []delivery, err error) {
	ws.shared.next = ws.dispatcher.skip(&ws.subscriber, ws.shared.next)
	t, err := ws.Store.Table(ws.ctx, mvcc.Stale, nil)
	if err != nil {
		return nil, nil, err
	}
	meta := t.Meta(nil)
	ws.current = ws.header(meta.Revision)
	if ws.shared.watches.empty() {
		ws.shared.next = meta.Revision + 1
	}
	ws.cancelDenied()
	switch r := request.GetRequestUnion().(type) {
	case *pb.WatchRequest_CreateRequest:
		ws.create(r.CreateRequest, t)
	case *pb.WatchRequest_CancelRequest:
		if w := ws.watches[r.CancelRequest.WatchId]; w != nil {
			ws.cancel(w, &pb.WatchResponse{})
		}
	case *pb.WatchRequest_ProgressRequest:
		ws.progressRequests++
	}
	ws.cancelCompacted(meta)
	if len(ws.lagging) > 0 {
		past = ws.lagging[0].cursor.read(t)
	}
	return ws.shared.read(t), past, nil
}

// schedule attaches w to the shared cursor. If that cursor has already passed the first revision
// that w needs, w gets its own cursor and is queued as a lagging watch.
func (ws *watchStream) schedule(w *watch) {
	if w.from >= ws.shared.next {
		ws.shared.add(w)
		ws.dispatcher.add(ws.Store, w, ws.shared.next)
		return
	}
	if w.cursor == nil {
		(&cursor{next: w.from}).add(w)
	}
	ws.lagging = append(ws.lagging, w)
}

// unschedule removes w from the shared cursor and the dispatcher. It does nothing for a lagging
// watch.
func (ws *watchStream) unschedule(w *watch) {
	if w.cursor == ws.shared {
		ws.shared.watches.remove(w)
		ws.dispatcher.remove(w)
	}
}

func (ws *watchStream) create(r *pb.WatchCreateRequest, t *etcd.Table) {
	began, meta := time.Now(), t.Meta(nil)
	w := &watch{
		id: r.WatchId, start: r.StartRevision, from: cmp.Or(r.StartRevision, meta.Revision+1),
		span: etcd.Span{Key: cmp.Or(string(r.Key), "\x00"), End: string(r.RangeEnd)}, floor: meta.Floor, previous: r.PrevKv,
		noPut:    slices.Contains(r.Filters, pb.WatchCreateRequest_NOPUT),
		noDelete: slices.Contains(r.Filters, pb.WatchCreateRequest_NODELETE),
		fragment: r.Fragment, progress: r.ProgressNotify, subscriber: &ws.subscriber,
	}
	err := ws.admit(w)
	ws.Port.Measure("watch", began, err != nil)
	if err != nil {
		ws.notices = append(ws.notices, &pb.WatchResponse{WatchId: noWatchID, Created: true, Canceled: true, CancelReason: err.Error()})
		return
	}
	if w.id == 0 {
		for ws.watches[ws.nextID] != nil {
			ws.nextID++
		}
		w.id = ws.nextID
		ws.nextID++
	}
	ws.auditWatch(w, nil)
	ws.watches[w.id] = w
	ws.keyBytes += len(w.span.Key) + len(w.span.End)
	ws.schedule(w)
	ws.notices = append(ws.notices, &pb.WatchResponse{WatchId: w.id, Created: true})
	if w.from < meta.Floor {
		ws.reportFailure(ws.ctx, rpctypes.ErrCompacted)
		ws.cancel(w, &pb.WatchResponse{CompactRevision: meta.Floor})
	} else if w.cursor != ws.shared {
		if changed, ok := t.Revisions(w.span, w.from); ok {
			w.cursor.changed, w.cursor.changedUntil = changed, meta.Revision+1
		}
	}
}

// admit checks that w may be created, and charges it to the memory budget. Its errors use etcd's
// messages where etcd has an equivalent.
func (ws *watchStream) admit(w *watch) error {
	switch size := ws.keyBytes + len(w.span.Key) + len(w.span.End); {
	case w.start < 0:
		return rpctypes.ErrCompacted
	case !w.span.Contains(w.span.Key):
		return errors.New("mvcc: watcher range is empty")
	case w.id != 0 && ws.watches[w.id] != nil:
		return errors.New("mvcc: duplicate watch ID provided on the WatchStream")
	case len(ws.watches) >= maxWatches:
		return fmt.Errorf("the stream has reached the limit of %d watches", maxWatches)
	case size > maxWatchKeyBytes:
		return fmt.Errorf("the stream would watch %d bytes of keys, over the limit of %d", size, maxWatchKeyBytes)
	}
	if err := ws.authorize(w); err != nil {
		return err
	}
	if len(ws.watches) == 0 {
		ws.group = ws.watchGroup()
	}
	return ws.Budget.Clients().Take(ws.group, w.bytes())
}

// watchGroup returns the memory quota that the stream's watches are charged to. There is one for
// each token, or for each client host if there is no token, so that one client's watches cannot
// crowd out those of other clients. The call must already be authorized.
func (ws *watchStream) watchGroup() memory.Group {
	if token, _ := ws.token(ws.ctx); ws.ACLEnabled && token != "" {
		return memory.Group{Kind: "etcd watches with this token", Token: token, Family: "etcd watches"}
	}
	var host string
	if p, ok := peer.FromContext(ws.ctx); ok {
		host, _, _ = net.SplitHostPort(p.Addr.String())
	}
	return memory.Group{Kind: "etcd watches from " + host, Family: "etcd watches"}
}

// bytes estimates the memory of a watch.
func (w *watch) bytes() int { return watchOverhead + len(w.span.Key) + len(w.span.End) }

func (ws *watchStream) authorize(w *watch) error {
	token, err := ws.token(ws.ctx)
	if err == nil {
		err = ws.Store.Authorize(token, &etcd.Read{Op: etcd.Op{Range: &etcd.Range{Span: w.span}}})
	}
	if err = ws.clientError(ws.ctx, err); err != nil {
		ws.auditWatch(w, err)
	}
	return err
}

// cancel removes w from the stream. It marks notice as the cancellation of w, and queues it for the
// client.
func (ws *watchStream) cancel(w *watch, notice *pb.WatchResponse) {
	delete(ws.watches, w.id)
	ws.Budget.Clients().Return(ws.group, w.bytes())
	ws.keyBytes -= len(w.span.Key) + len(w.span.End)
	if ws.unschedule(w); w.cursor != ws.shared {
		ws.lagging = slices.DeleteFunc(ws.lagging, func(other *watch) bool { return other == w })
	}
	notice.WatchId, notice.Canceled = w.id, true
	ws.notices = append(ws.notices, notice)
}

// cancelDenied checks all watches again if the token's permissions have changed, and cancels the
// watches that are no longer allowed.
func (ws *watchStream) cancelDenied() {
	before := ws.permissions
	token, err := ws.token(ws.ctx)
	if err == nil {
		ws.permissions, err = ws.Store.Resolve(token)
	}
	if err == nil && ws.permissions == before {
		return
	}
	for _, w := range ws.watches {
		if err := ws.authorize(w); err != nil {
			ws.cancel(w, &pb.WatchResponse{CancelReason: err.Error()})
		}
	}
}

// cancelCompacted cancels the watches that have fallen so far behind that compaction may have
// removed their next events.
func (ws *watchStream) cancelCompacted(meta etcd.Meta) {
	if ws.shared.next >= meta.Trimming && (len(ws.lagging) == 0 || ws.lagging[0].from >= meta.Trimming) {
		return
	}
	for _, w := range ws.watches {
		if max(w.from, w.cursor.next) < meta.Trimming {
			ws.reportFailure(ws.ctx, rpctypes.ErrCompacted)
			ws.cancel(w, &pb.WatchResponse{CompactRevision: meta.Floor})
		}
	}
	ws.shared.next = max(ws.shared.next, meta.Trimming)
}

func (ws *watchStream) send(response *pb.WatchResponse) error {
	response.Header = ws.current
	return ws.stream.Send(response)
}

// sendProgress sends the progress notifications that are due, but only once all events up to the
// current revision have been sent.
//
// A notification reports the current revision, and a client that reconnects resumes its watch right
// after that revision. A watch that starts at a future revision gets no notification. Otherwise its
// client could resume before the start revision, and receive events that it did not ask for.
func (ws *watchStream) sendProgress() error {
	if !ws.caughtUp() || (ws.progressRequests == 0 && !ws.progressDue) {
		return nil
	}
	allStarted := len(ws.watches) > 0
	for _, w := range ws.watches {
		started := w.start <= ws.current.Revision
		allStarted = allStarted && started
		if ws.progressDue && w.progress && started && !w.active {
			if err := ws.send(&pb.WatchResponse{WatchId: w.id}); err != nil {
				return err
			}
		}
		w.active = w.active && !ws.progressDue
	}
	for ; allStarted && ws.progressRequests > 0; ws.progressRequests-- {
		if err := ws.send(&pb.WatchResponse{WatchId: noWatchID}); err != nil {
			return err
		}
	}
	ws.progressRequests, ws.progressDue = 0, false
	return nil
}
