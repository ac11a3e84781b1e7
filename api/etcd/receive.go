package etcd

import (
	"context"
	"encoding/binary"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/muster-sd/muster/api/internal/grpcbudget"
	"github.com/muster-sd/muster/internal/limit/memory"
)

// messageReader is implemented by gRPC's transport stream. gRPC has no documented way to learn the size
// of a request before it lets the client send all of it.
type messageReader interface {
	ReadMessageHeader(header []byte) error
	Read(n int) (mem.BufferSlice, error)
}

// withBudget returns a service whose unary calls reserve memory for their requests and responses.
func (s *server) withBudget(service grpc.ServiceDesc) *grpc.ServiceDesc {
	service.Methods = slices.Clone(service.Methods)
	for i, m := range service.Methods {
		service.Methods[i].Handler = func(srv any, ctx context.Context, _ func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
			var reservation *memory.Reservation
			response, err := m.Handler(srv, ctx, func(request any) (err error) {
				reservation, err = s.receive(ctx, request.(proto.Message))
				return s.clientError(ctx, err)
			}, intercept)
			reservation.Release()
			if message, ok := response.(proto.Message); ok && err == nil {
				response, err = s.encodeResponse(ctx, message)
			}
			return response, err
		}
	}
	return &service
}

// encodeResponse encodes a response, after waiting for room in the memory budget. If the wait
// fails, it returns a timeout. The request has already been executed, so the error must not suggest
// that it had no effect.
func (s *server) encodeResponse(ctx context.Context, m proto.Message) (any, error) {
	response, err := grpcbudget.Message(ctx, s.Budget, m)
	if err != nil {
		return nil, s.clientError(ctx, context.DeadlineExceeded)
	}
	return response, nil
}

// receive reads and decodes the request of a unary call.
func (s *server) receive(ctx context.Context, request proto.Message) (*memory.Reservation, error) {
	stream := grpc.ServerTransportStreamFromContext(ctx).(messageReader)
	var header [5]byte
	if err := stream.ReadMessageHeader(header[:]); err != nil {
		return nil, status.Errorf(codes.Internal, "cannot read the request: %v", err)
	}
	size, limit := int64(binary.BigEndian.Uint32(header[1:])), int64(s.MaxRequestBytes+messageSlack)
	switch {
	case header[0] != 0:
		return nil, status.Error(codes.InvalidArgument, "compressed requests are not supported")
	case size > limit: // clients depend on this exact message
		return nil, status.Errorf(codes.ResourceExhausted, "grpc: received message larger than max (%d vs. %d)", size, limit)
	}
	reservation, err := s.Budget.Reserve(ctx, memory.Claim{Bytes: memory.RequestCopies * int(size), Request: true, Abort: clientOf(ctx).Abort})
	if err != nil {
		return nil, err
	}
	data, err := stream.Read(int(size))
	if err != nil {
		return reservation, status.Errorf(codes.Internal, "cannot read the request: %v", err)
	}
	reservation.Received()
	defer data.Free()
	buffer := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer buffer.Free()
	if _, ok := request.(*pb.TxnRequest); ok {
		items := s.maxTxnItems() - remainingItems(buffer.ReadOnlyData(), s.maxTxnItems(), s.MaxTxnOps)
		if decoded := items * memory.OperationBytes; items <= s.maxTxnItems() && decoded > max(memory.RequestCopies*int(size), memory.Small) {
			reservation.Release()
			reservation, err = s.Budget.Reserve(ctx, memory.Claim{Bytes: memory.RequestCopies*int(size) + decoded, Request: true, Received: 2 * int(size)})
			if err != nil {
				return nil, err
			}
		}
	}
	return reservation, s.decode(buffer.ReadOnlyData(), request)
}

func (s *server) decode(encoded []byte, request proto.Message) error {
	if _, ok := request.(*pb.TxnRequest); ok {
		if err := s.checkTxnItems(encoded); err != nil {
			return err
		}
	}
	if err := proto.Unmarshal(encoded, request); err != nil {
		return status.Errorf(codes.InvalidArgument, "invalid request: %v", err)
	}
	return nil
}
