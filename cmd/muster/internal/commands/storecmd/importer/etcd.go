package importer

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/imports"
)

// etcdSource reads etcd through its gRPC API.
type etcdSource struct {
	*sourceConfig
	conn  *grpc.ClientConn
	token atomic.Pointer[string]
	// last holds the cluster ID and revision from the latest response. It is needed to detect that
	// gRPC has silently reconnected to a different cluster.
	last imports.State
}

func openEtcd(c *sourceConfig) (source, error) {
	if len(c.credentials) > 1 {
		return nil, fmt.Errorf("-from-auth-file has %d entries, but etcd takes one", len(c.credentials))
	}
	transport := insecure.NewCredentials()
	if c.tls != nil {
		transport = credentials.NewTLS(c.tls)
	}
	conn, err := grpc.NewClient("passthrough:///"+c.address, grpc.WithTransportCredentials(transport))
	if err != nil {
		return nil, err
	}
	s := &etcdSource{sourceConfig: c, conn: conn}
	if err := s.authenticate(); err != nil {
		s.close()
		return nil, s.failed(err)
	}
	return s, nil
}

func (s *etcdSource) close() { s.conn.Close() }

func (s *etcdSource) omissions() string { return "Past versions, users and roles are not copied." }

func (s *etcdSource) authenticate() error {
	if len(s.credentials) == 0 {
		return nil
	}
	user, password, _ := strings.Cut(s.credentials[0], ":")
	var response pb.AuthenticateResponse
	err := s.invoke("Auth/Authenticate", nil, &pb.AuthenticateRequest{Name: user, Password: password}, &response)
	s.token.Store(&response.Token)
	return err
}

// call sends a request, and renews the token once if it has expired.
func (s *etcdSource) call(method string, request, response any) error {
	err := s.invoke(method, s.token.Load(), request, response)
	if status.Code(err) == codes.Unauthenticated && s.authenticate() == nil {
		err = s.invoke(method, s.token.Load(), request, response)
	}
	return err
}

func (s *etcdSource) invoke(method string, token *string, request, response any) error {
	ctx, cancel := context.WithTimeout(context.Background(), sourceTimeout)
	defer cancel()
	if token != nil {
		ctx = metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, *token)
	}
	return s.conn.Invoke(ctx, "/etcdserverpb."+method, request, response, grpc.MaxCallRecvMsgSize(maxResponse))
}

func (s *etcdSource) failed(err error) error {
	text := status.Convert(err).Message()
	switch text {
	case rpctypes.ErrPermissionDenied.Error(), rpctypes.ErrUserEmpty.Error():
		text += "; the import needs a user that may read all keys, from -from-auth-file or -from-client-cert"
	case rpctypes.ErrCompacted.Error():
		text += "; the source was compacted during the scan"
	}
	if s.last.Source == "" && slices.Contains([]codes.Code{codes.Unavailable, codes.Unimplemented, codes.DeadlineExceeded}, status.Code(err)) {
		text += "; -from must name the client port of etcd (usually 2379), not its peer port (2380)"
	}
	return sourceError(fmt.Sprintf("cannot read etcd at %s: %s", s.address, text))
}

// observe stores the cluster ID and revision from the header of a linearizable read in s.last. It
// returns an error if the cluster ID has changed or the revision has decreased.
func (s *etcdSource) observe(h *pb.ResponseHeader) error {
	now := imports.State{Source: fmt.Sprintf("%x", h.GetClusterId()), Position: h.GetRevision()}
	if s.last.Source != "" && (now.Source != s.last.Source || now.Position < s.last.Position) {
		return s.failed(fmt.Errorf("it changed from cluster %s at revision %d to cluster %s at revision %d",
			s.last.Source, s.last.Position, now.Source, now.Position))
	}
	s.last = now
	return nil
}

// count returns the current number of keys in etcd, and updates s.last.
func (s *etcdSource) count() (int64, error) {
	var response pb.RangeResponse
	if err := s.call("KV/Range", &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, CountOnly: true}, &response); err != nil {
		return 0, s.failed(err)
	}
	return response.Count, s.observe(response.Header)
}

func (s *etcdSource) state() (imports.State, error) {
	_, err := s.count()
	return s.last, err
}

func (s *etcdSource) scan(visit func(record) error) error {
	total, err := s.count()
	if err != nil {
		return err
	}
	leases, err := s.scanLeases(visit)
	if err != nil {
		return err
	}
	var seen int64
	err = s.scanKeys(s.last.Position, func(k etcd.ImportedKey) error {
		size := len(k.Key) + len(k.Value)
		if seen++; size > imports.MaxBatchBytes {
			return fmt.Errorf("cannot import key %.256q: it has %d bytes, and the limit is %d", k.Key, size, imports.MaxBatchBytes)
		}
		if live, err := leases.visit(k.Lease); !live || err != nil {
			return err // skip a key whose lease expired after the scan began
		}
		return visit(record{k.Item(), size, func(b *batch) { b.Keys = append(b.Keys, k) }})
	})
	if err == nil && seen != total {
		return s.failed(fmt.Errorf("it reported %d keys but returned %d; connect to a member, not to a filtering proxy", total, seen))
	}
	return err
}

// scanKeys visits all keys as of a revision. etcd can limit a page only by its number of keys, not
// by bytes, so scanKeys adjusts that number according to the byte size of the previous page.
func (s *etcdSource) scanKeys(revision int64, visit func(etcd.ImportedKey) error) error {
	request := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: revision, Limit: firstPageKeys}
	for {
		var page pb.RangeResponse
		switch err := s.call("KV/Range", request, &page); {
		case status.Code(err) == codes.ResourceExhausted && request.Limit > 1:
			request.Limit = 1
			continue
		case err != nil:
			return s.failed(err)
		}
		if err := s.observe(page.Header); err != nil {
			return err
		}
		size := int64(1)
		for _, kv := range page.Kvs {
			size += int64(len(kv.Key) + len(kv.Value))
			k := etcd.ImportedKey{Key: kv.Key, Value: kv.Value, CreateRevision: kv.CreateRevision, ModRevision: kv.ModRevision, Version: kv.Version, Lease: kv.Lease}
			if err := visit(k); err != nil {
				return err
			}
		}
		if !page.More || len(page.Kvs) == 0 {
			return nil
		}
		request.Key = slices.Concat(page.Kvs[len(page.Kvs)-1].Key, []byte{0})
		request.Limit = max(1, min(request.Limit*4, request.Limit*pageBytes/size, maxPageKeys))
	}
}

// leaseScan tracks the leases that one scan has seen, so that each lease is reported only once.
type leaseScan struct {
	source *etcdSource
	found  func(record) error
	live   map[int64]bool
}

// scanLeases calls visit for each lease that etcd lists, including leases without keys.
func (s *etcdSource) scanLeases(visit func(record) error) (*leaseScan, error) {
	var list pb.LeaseLeasesResponse
	if err := s.call("Lease/LeaseLeases", &pb.LeaseLeasesRequest{}, &list); err != nil {
		return nil, s.failed(err)
	}
	scan := &leaseScan{s, visit, map[int64]bool{0: true}}
	for chunk := range slices.Chunk(list.Leases, concurrentReads) {
		if err := scan.fetch(chunk...); err != nil {
			return nil, err
		}
	}
	return scan, nil
}

// visit reports whether the lease with the given ID still exists. If the lease was not in etcd's
// list, visit looks it up, because that list is not linearizable and may lack new leases.
func (l *leaseScan) visit(id int64) (live bool, err error) {
	if _, known := l.live[id]; !known {
		err = l.fetch(&pb.LeaseStatus{ID: id})
	}
	return l.live[id], err
}

func (l *leaseScan) fetch(ids ...*pb.LeaseStatus) error {
	leases, err := fetchAll(ids, func(listed *pb.LeaseStatus) (etcd.ImportedLease, error) {
		var response pb.LeaseTimeToLiveResponse
		err := l.source.call("Lease/LeaseTimeToLive", &pb.LeaseTimeToLiveRequest{ID: listed.ID}, &response)
		return etcd.ImportedLease{ID: listed.ID, TTL: response.GrantedTTL}, err
	})
	if err != nil {
		return l.source.failed(err)
	}
	for _, lease := range leases {
		l.live[lease.ID] = lease.TTL > 0
		if lease.TTL > 0 && err == nil {
			err = l.found(record{lease.Item(), 0, func(b *batch) { b.Leases = append(b.Leases, lease) }})
		}
	}
	return err
}
