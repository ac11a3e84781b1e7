package etcd

import (
	"context"
	"errors"
	"io"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/etcd"
)

// etcdErrors maps the table's errors to the equivalent errors of etcd. Clients recognize those
// errors by their exact message.
var etcdErrors = map[mvcc.Error]error{
	*etcd.ErrEmptyKey:       rpctypes.ErrGRPCEmptyKey,
	*etcd.ErrKeyNotFound:    rpctypes.ErrGRPCKeyNotFound,
	*etcd.ErrEmptyOp:        rpctypes.ErrGRPCKeyNotFound,
	*etcd.ErrValueProvided:  rpctypes.ErrGRPCValueProvided,
	*etcd.ErrLeaseProvided:  rpctypes.ErrGRPCLeaseProvided,
	*etcd.ErrTooManyOps:     rpctypes.ErrGRPCTooManyOps,
	*etcd.ErrDuplicateKey:   rpctypes.ErrGRPCDuplicateKey,
	*etcd.ErrInvalidSort:    rpctypes.ErrGRPCInvalidSortOption,
	*etcd.ErrFutureRevision: rpctypes.ErrGRPCFutureRev,
	*etcd.ErrCompacted:      rpctypes.ErrGRPCCompacted,
	*etcd.ErrNoSpace:        rpctypes.ErrGRPCNoSpace,
	*etcd.ErrLeaseExists:    rpctypes.ErrGRPCLeaseExist,
	*etcd.ErrLeaseTTL:       rpctypes.ErrGRPCLeaseTTLTooLarge,
	*etcd.ErrLeaseNotFound:  rpctypes.ErrGRPCLeaseNotFound,
}

// clientError converts an error, which may be nil, to a gRPC status.
func (s *server) clientError(ctx context.Context, err error) error {
	s.reportFailure(ctx, err)
	if _, ok := err.(interface{ GRPCStatus() *status.Status }); ok || err == nil {
		return err
	}
	if ctx.Err() != nil {
		return status.FromContextError(ctx.Err()).Err()
	}
	if coded, ok := errors.AsType[*mvcc.Error](err); ok && etcdErrors[*coded] != nil {
		return etcdErrors[*coded]
	}
	s.Logger.Debug("a request failed", "client", clientOf(ctx).String(), "error", err)
	switch mvcc.CodeOf(err) {
	case mvcc.Denied:
		return s.denial(ctx, err)
	case mvcc.Invalid, mvcc.TooLarge:
		return status.Error(codes.InvalidArgument, err.Error())
	case mvcc.NoLeader:
		return rpctypes.ErrGRPCNoLeader
	case mvcc.NotReady, mvcc.NotUpgraded:
		return status.Error(codes.Unavailable, err.Error())
	case mvcc.ShuttingDown:
		return rpctypes.ErrGRPCStopped
	case mvcc.DiskFull:
		if strings.HasPrefix(err.Error(), mvcc.TextMemoryFull) {
			return status.Errorf(codes.ResourceExhausted, "%v: %v", rpctypes.ErrNoSpace, err)
		}
		return rpctypes.ErrGRPCNoSpace
	case mvcc.RetryElsewhere, mvcc.RetryLater:
		return rpctypes.ErrGRPCRequestTooManyRequests
	}
	return rpctypes.ErrGRPCTimeout // a write may or may not have been applied
}

// reportFailure passes an error to [Port.Failed], unless the client has ended the call.
func (s *server) reportFailure(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil && mvcc.CodeOf(err) != mvcc.Denied && !errors.Is(err, io.EOF) {
		s.Port.Failed(clientOf(ctx).String(), err)
	}
}

var errLateKeepAlive = errors.New("its lease ended before the keep-alive; renew it sooner, or raise its TTL")
