package etcd

import (
	"context"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

// lockMessages describes the protobuf messages of the Lock and Election services. Each message
// lists its fields in the order of their field numbers. The generated code for these messages is
// part of etcd's server module, which is too large a dependency.
var lockMessages = describe(map[string][]string{
	"LockRequest": {"name", "lease"}, "LockResponse": {"header", "key"}, "UnlockRequest": {"key"},
	"LeaderKey":       {"name", "key", "rev", "lease"},
	"CampaignRequest": {"name", "lease", "value"}, "CampaignResponse": {"header", "leader"},
	"ProclaimRequest": {"leader", "value"}, "ResignRequest": {"leader"},
	"LeaderRequest": {"name"}, "LeaderResponse": {"header", "kv"},
	"HeaderResponse": {"header"},
})

// describe builds protobuf descriptors from a map of message names to field names. The name of a
// field determines its type.
func describe(messages map[string][]string) protoreflect.MessageDescriptors {
	header, kv := new(pb.ResponseHeader).ProtoReflect().Descriptor(), new(mvccpb.KeyValue).ProtoReflect().Descriptor()
	nested := map[string]protoreflect.FullName{"header": header.FullName(), "kv": kv.FullName(), "leader": "muster.LeaderKey"}
	file := &descriptorpb.FileDescriptorProto{
		Name: new("lock.proto"), Package: new("muster"), Syntax: new("proto3"),
		Dependency: []string{header.ParentFile().Path(), kv.ParentFile().Path()},
	}
	for name, fields := range messages {
		m := &descriptorpb.DescriptorProto{Name: &name}
		for i, field := range fields {
			f := &descriptorpb.FieldDescriptorProto{Name: &field, Number: new(int32(i + 1)), Type: descriptorpb.FieldDescriptorProto_TYPE_BYTES.Enum()}
			if field == "lease" || field == "rev" {
				f.Type = descriptorpb.FieldDescriptorProto_TYPE_INT64.Enum()
			} else if nested[field] != "" {
				f.Type, f.TypeName = descriptorpb.FieldDescriptorProto_TYPE_MESSAGE.Enum(), new("."+string(nested[field]))
			}
			m.Field = append(m.Field, f)
		}
		file.MessageType = append(file.MessageType, m)
	}
	built, err := protodesc.NewFile(file, protoregistry.GlobalFiles)
	if err != nil {
		panic(err)
	}
	return built.Messages()
}

// lockMessage is a message of a type in lockMessages.
type lockMessage struct{ protoreflect.Message }

// newLockMessage returns a message of the named type, and assigns values to its fields in order. The
// remaining fields stay unset.
func newLockMessage(name protoreflect.Name, values ...any) lockMessage {
	r := lockMessage{dynamicpb.NewMessage(lockMessages.ByName(name))}
	for i, value := range values {
		switch v := value.(type) {
		case proto.Message:
			value = v.ProtoReflect()
		case string:
			value = []byte(v)
		}
		r.Set(r.Descriptor().Fields().Get(i), protoreflect.ValueOf(value))
	}
	return r
}

func (r lockMessage) field(name protoreflect.Name) protoreflect.Value {
	return r.Get(r.Descriptor().Fields().ByName(name))
}

func (r lockMessage) text(name protoreflect.Name) string { return string(r.field(name).Bytes()) }

// lockMethod returns the gRPC descriptor of a unary Lock or Election method. name is the method's
// full name, and request names its request message in lockMessages.
func lockMethod(name string, request protoreflect.Name, run func(*server, context.Context, lockMessage) (lockMessage, error)) grpc.MethodDesc {
	return grpc.MethodDesc{
		MethodName: name[strings.LastIndexByte(name, '/')+1:],
		Handler: func(srv any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
			r := newLockMessage(request)
			if err := decode(r.Interface()); err != nil {
				return nil, err
			}
			return intercept(ctx, r.Interface(), &grpc.UnaryServerInfo{FullMethod: name}, func(ctx context.Context, _ any) (any, error) {
				response, err := run(srv.(*server), ctx, r)
				if err != nil {
					return nil, lockError(err)
				}
				return response.Interface(), nil
			})
		},
	}
}

const (
	methodLock     = "/v3lockpb.Lock/Lock"
	methodUnlock   = "/v3lockpb.Lock/Unlock"
	methodCampaign = "/v3electionpb.Election/Campaign"
	methodProclaim = "/v3electionpb.Election/Proclaim"
	methodLeader   = "/v3electionpb.Election/Leader"
	methodObserve  = "/v3electionpb.Election/Observe"
	methodResign   = "/v3electionpb.Election/Resign"
)

var lockService = grpc.ServiceDesc{
	ServiceName: "v3lockpb.Lock", HandlerType: (*any)(nil),
	Methods: []grpc.MethodDesc{lockMethod(methodLock, "LockRequest", (*server).lock), lockMethod(methodUnlock, "UnlockRequest", (*server).unlock)},
}

var electionService = grpc.ServiceDesc{
	ServiceName: "v3electionpb.Election", HandlerType: (*any)(nil),
	Methods: []grpc.MethodDesc{
		lockMethod(methodCampaign, "CampaignRequest", (*server).campaign), lockMethod(methodProclaim, "ProclaimRequest", (*server).proclaim),
		lockMethod(methodLeader, "LeaderRequest", (*server).leader), lockMethod(methodResign, "ResignRequest", (*server).resign),
	},
	Streams: []grpc.StreamDesc{{
		StreamName: "Observe", ServerStreams: true,
		Handler: func(srv any, stream grpc.ServerStream) error { return srv.(*server).observe(stream) },
	}},
}
