package etcd

import (
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

func TestDeniedWatchGetsNoEvents(t *testing.T) {
	withRig(t, func(r *rig) {
		r.write(put("a", 0))
		r.denied.Store(true)
		r.request(`{"create_request": {"key": "YQ==", "start_revision": 1}}`)
		r.expect("-1: canceled " + rpctypes.ErrGRPCPermissionDenied.Error())
	})
}

func TestWatchedKeyBytesAreLimited(t *testing.T) {
	withRig(t, func(r *rig) {
		half := func(s string) []byte { return []byte(strings.Repeat(s, maxWatchKeyBytes/2)) }
		for id := range 2 { // the cancellation frees all bytes
			r.requests <- &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
				CreateRequest: &pb.WatchCreateRequest{Key: half("a"), RangeEnd: half("b")},
			}}
			r.expect(fmt.Sprint(id, ": created"))
			r.request(`{"create_request": {"key": "YQ==", "range_end": "Yg=="}}`)
			r.expect(fmt.Sprintf("-1: canceled the stream would watch %d bytes of keys, over the limit of %d", maxWatchKeyBytes+2, maxWatchKeyBytes))
			r.request(fmt.Sprintf(`{"cancel_request": {"watch_id": %d}}`, id))
			r.expect(fmt.Sprint(id, ": canceled 0"))
		}
	})
}
