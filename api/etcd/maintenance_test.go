package etcd

import (
	"crypto/tls"
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
)

// securedCluster has two servers whose etcd ports require TLS.
type securedCluster struct{ Cluster }

func (securedCluster) ID() uint64   { return 1 }
func (securedCluster) Term() uint64 { return 1 }
func (securedCluster) Members() []Member {
	return []Member{{NodeID: "a", ClientURL: "https://192.0.2.1:2379"}, {NodeID: "b", ClientURL: "https://192.0.2.1:2379"}}
}

func TestRelayedPlaintextClientGetsUsableMemberURLs(t *testing.T) {
	s := &server{Cluster: securedCluster{}}
	for want, from := range map[string]*client{"[http://127.0.0.1:2379]": {}, "[https://192.0.2.1:2379]": {tls: new(tls.ConnectionState)}} {
		ctx := metadata.NewIncomingContext(peer.NewContext(t.Context(), &peer.Peer{Addr: from}), metadata.Pairs(":authority", "127.0.0.1:2379"))
		list, err := s.MemberList(ctx, &pb.MemberListRequest{})
		if err != nil || fmt.Sprint(list.Members[1].ClientURLs) != want {
			t.Errorf("got %v, %v, want %s", list, err, want)
		}
	}
}
