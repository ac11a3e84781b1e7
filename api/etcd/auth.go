package etcd

import (
	"context"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/mvcc"
)

// secretOf returns the result of Authenticate that a call carries, or "".
func secretOf(ctx context.Context) string {
	if secret := headerValue(ctx, rpctypes.TokenFieldNameGRPC); secret != "" {
		return secret
	}
	return strings.TrimPrefix(headerValue(ctx, rpctypes.TokenFieldNameSwagger), "Bearer ")
}

// token returns the caller's ACL token.
func (s *server) token(ctx context.Context) (string, error) {
	if !s.ACLEnabled {
		return "", nil
	}
	return s.Token(secretOf(ctx), clientOf(ctx).tls)
}

// denial logs why a call was denied and returns etcd's error. "Invalid auth token" makes
// clients authenticate again, so it is only for those that sent a secret. "User name is empty" does
// the same for clients that have not needed their password so far.
func (s *server) denial(ctx context.Context, reason error) error {
	s.Denied(clientOf(ctx).String(), reason)
	if secret := secretOf(ctx); secret != "" {
		if _, err := s.Store.Resolve(secret); err != nil {
			return rpctypes.ErrGRPCInvalidAuthToken
		}
	} else if cs := clientOf(ctx).tls; cs == nil || len(cs.VerifiedChains) == 0 {
		return rpctypes.ErrGRPCUserEmpty
	}
	return rpctypes.ErrGRPCPermissionDenied
}

// Authenticate accepts an ACL token's secret as the password of any user, and returns it.
func (s *server) Authenticate(ctx context.Context, r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	if !s.ACLEnabled {
		return nil, rpctypes.ErrGRPCAuthNotEnabled
	}
	if r.Password == "" {
		return nil, rpctypes.ErrGRPCAuthFailed
	}
	// An empty transaction needs a valid token but no permission, and is rate limited.
	empty := &etcd.Read{Op: etcd.Op{Txn: &etcd.Transaction{}}}
	result, _, err := s.Store.Read(ctx, mvcc.ReadOptions{Token: r.Password}, empty)
	if mvcc.CodeOf(err) == mvcc.Denied {
		s.Denied(clientOf(ctx).String(), err)
		return nil, rpctypes.ErrGRPCAuthFailed
	}
	if err != nil {
		return nil, err
	}
	return &pb.AuthenticateResponse{Header: s.header(result.(*etcd.Result).Revision), Token: r.Password}, nil
}

func (s *server) AuthStatus(ctx context.Context, _ *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	header, err := s.currentHeader(ctx, mvcc.Stale)
	return &pb.AuthStatusResponse{Header: header, Enabled: s.ACLEnabled, AuthRevision: 1}, err
}

// UserList returns no users: ACL tokens replace them.
func (s *server) UserList(ctx context.Context, _ *pb.AuthUserListRequest) (*pb.AuthUserListResponse, error) {
	header, err := s.currentHeader(ctx, mvcc.Stale)
	return &pb.AuthUserListResponse{Header: header}, err
}

// RoleList returns no roles: ACL policies replace them.
func (s *server) RoleList(ctx context.Context, _ *pb.AuthRoleListRequest) (*pb.AuthRoleListResponse, error) {
	header, err := s.currentHeader(ctx, mvcc.Stale)
	return &pb.AuthRoleListResponse{Header: header}, err
}
