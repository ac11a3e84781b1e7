package etcd

import (
	"context"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/etcd"
)

// secretOf returns the auth token in a call's metadata, or "". Clients obtain that token from
// Authenticate.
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
	return s.Tokens.Token(secretOf(ctx), clientOf(ctx).verified)
}

// denial logs why a call was denied, and returns the etcd error that makes the client react
// correctly:
//
//   - "Invalid auth token" if the client sent a secret that is not valid. The client authenticates
//     again.
//   - "User name is empty" if the client sent neither a secret nor a verified certificate. A client
//     that has a password, but has not needed it so far, then authenticates.
//   - "Permission denied" otherwise.
func (s *server) denial(ctx context.Context, reason error) error {
	s.Port.Denied(clientOf(ctx).String(), reason)
	if secret := secretOf(ctx); secret != "" {
		if _, err := s.Store.Resolve(secret); err != nil {
			return rpctypes.ErrGRPCInvalidAuthToken
		}
	} else if len(clientOf(ctx).verified) == 0 {
		return rpctypes.ErrGRPCUserEmpty
	}
	return rpctypes.ErrGRPCPermissionDenied
}

// Authenticate accepts an ACL token's secret as the password for any user name. It returns the same
// secret as the client's auth token.
func (s *server) Authenticate(ctx context.Context, r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	if !s.ACLEnabled {
		return nil, rpctypes.ErrGRPCAuthNotEnabled
	}
	if r.Password == "" {
		return nil, rpctypes.ErrGRPCAuthFailed
	}
	// Validate the password by running an empty transaction with it. That needs a valid token but
	// no permission, and is subject to the rate limit.
	empty := &etcd.Read{Op: etcd.Op{Txn: &etcd.Transaction{}}}
	result, _, err := s.Store.Read(ctx, mvcc.ReadOptions{Token: r.Password}, empty)
	if mvcc.CodeOf(err) == mvcc.Denied {
		s.Port.Denied(clientOf(ctx).String(), err)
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
