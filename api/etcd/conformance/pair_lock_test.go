package conformance

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"path"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	electionpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	lockpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// lockCall is a request for the Lock or Election service.
type lockCall struct {
	proto.Message
	gateway bool
}

func (c lockCall) invoke(ctx context.Context, conn *grpc.ClientConn) (response, error) {
	var method string
	var r response
	switch c.Message.(type) {
	case *lockpb.LockRequest:
		method, r = lockpb.Lock_Lock_FullMethodName, new(lockpb.LockResponse)
	case *lockpb.UnlockRequest:
		method, r = lockpb.Lock_Unlock_FullMethodName, new(lockpb.UnlockResponse)
	case *electionpb.CampaignRequest:
		method, r = electionpb.Election_Campaign_FullMethodName, new(electionpb.CampaignResponse)
	case *electionpb.ProclaimRequest:
		method, r = electionpb.Election_Proclaim_FullMethodName, new(electionpb.ProclaimResponse)
	case *electionpb.LeaderRequest:
		method, r = electionpb.Election_Leader_FullMethodName, new(electionpb.LeaderResponse)
	case *electionpb.ResignRequest:
		method, r = electionpb.Election_Resign_FullMethodName, new(electionpb.ResignResponse)
	}
	if !c.gateway {
		return r, conn.Invoke(ctx, method, c.Message, r)
	}
	body, err := postCall(ctx, conn, method, c.Message)
	if err != nil {
		return r, err
	}
	defer body.Close()
	data, err := io.ReadAll(body)
	if err != nil {
		return r, err
	}
	return r, protojson.Unmarshal(data, r)
}

// postCall sends a request to the gateway. The message of an error begins with its HTTP status.
func postCall(ctx context.Context, conn *grpc.ClientConn, method string, request proto.Message) (io.ReadCloser, error) {
	url := "http://" + conn.Target() + "/v3/" + strings.ToLower(path.Ext(path.Dir(method))[1:]+"/"+path.Base(method))
	response, err := send(ctx, http.DefaultClient, "POST", url, protojson.Format(request))
	if err != nil {
		return nil, err
	}
	if response.StatusCode == http.StatusOK {
		return response.Body, nil
	}
	defer response.Body.Close()
	var failure struct {
		Code    codes.Code
		Message string
	}
	if err := json.NewDecoder(response.Body).Decode(&failure); err != nil {
		return nil, err
	}
	return nil, status.Errorf(failure.Code, "%s: %s", response.Status, failure.Message)
}

// observe passes the responses of an Observe call to emit, and returns the error that ends it.
func (c lockCall) observe(ctx context.Context, conn *grpc.ClientConn, emit func(proto.Message)) error {
	if !c.gateway {
		stream, err := electionpb.NewElectionClient(conn).Observe(ctx, c.Message.(*electionpb.LeaderRequest))
		for err == nil {
			var r *electionpb.LeaderResponse
			if r, err = stream.Recv(); err == nil {
				emit(r)
			}
		}
		return err
	}
	body, err := postCall(ctx, conn, electionpb.Election_Observe_FullMethodName, c.Message)
	if err != nil {
		return err
	}
	defer body.Close()
	for lines := json.NewDecoder(body); ; {
		var line struct{ Result json.RawMessage }
		if err := lines.Decode(&line); err != nil {
			return err
		}
		r := new(electionpb.LeaderResponse)
		if err := protojson.Unmarshal(line.Result, r); err != nil {
			return err
		}
		emit(r)
	}
}

// lockPair is a pair that sends lock and election calls over gRPC or through the gateway.
type lockPair struct {
	*pair
	gateway bool
}

// call sends request to both servers, and compares their responses and their keys afterwards. It
// returns the revision in etcd's response.
func (p lockPair) call(request proto.Message) int64 {
	p.t.Helper()
	revision := p.do(lockCall{request, p.gateway})
	p.do(allKeys())
	return revision
}

func allKeys() *pb.RangeRequest { return &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}} }

// awaitKeys waits until both etcd and Muster have count keys, and then compares their keys.
func (p lockPair) awaitKeys(count int64) {
	p.t.Helper()
	for _, conn := range []*grpc.ClientConn{p.etcd, p.muster} {
		awaitCount(p.t, connect(p.t, conn.Target()), "", count)
	}
	p.do(allKeys())
}

// openCall is a call that runs in the background at both servers.
type openCall struct {
	*pair
	request   proto.Message
	want, got chan proto.Message
	cancel    context.CancelFunc
}

func (p lockPair) open(request proto.Message, run func(context.Context, *grpc.ClientConn, chan<- proto.Message)) *openCall {
	const backlog = 16 // more responses than any test leaves unread
	ctx, cancel := context.WithCancel(testContext(p.t))
	c := &openCall{p.pair, request, make(chan proto.Message, backlog), make(chan proto.Message, backlog), cancel}
	go run(ctx, p.etcd, c.want)
	go run(ctx, p.muster, c.got)
	return c
}

// enqueue starts a Lock or Campaign call, and waits until its key brings the number of keys to count.
func (p lockPair) enqueue(request proto.Message, count int64) *openCall {
	p.t.Helper()
	c := p.open(request, func(ctx context.Context, conn *grpc.ClientConn, out chan<- proto.Message) {
		out <- outcome(lockCall{request, p.gateway}.invoke(ctx, conn))
	})
	p.awaitKeys(count)
	return c
}

func (p lockPair) observe(name string) *openCall {
	request := &electionpb.LeaderRequest{Name: []byte(name)}
	return p.open(request, func(ctx context.Context, conn *grpc.ClientConn, out chan<- proto.Message) {
		out <- outcome(nil, lockCall{request, p.gateway}.observe(ctx, conn, func(m proto.Message) { out <- m }))
	})
}

// next waits for the call's next response from each server, and compares the two.
func (c *openCall) next() {
	c.t.Helper()
	c.compare(c.request, <-c.want, <-c.got)
}

// expectWaiting fails if either server has sent a response that was not read.
func (c *openCall) expectWaiting() {
	c.t.Helper()
	if len(c.want)+len(c.got) > 0 {
		c.t.Fatalf("%v: etcd has sent %d responses too early, and Muster %d", c.request, len(c.want), len(c.got))
	}
}
