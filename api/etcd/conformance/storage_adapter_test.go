package conformance

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apiserver/pkg/apis/example"
	examplev1 "k8s.io/apiserver/pkg/apis/example/v1"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/etcd3"
	suite "k8s.io/apiserver/pkg/storage/testing"
	"k8s.io/apiserver/pkg/storage/value"
	"k8s.io/utils/clock"
)

const valuePrefix = "test!"

var errCorrupt = errors.New("bits flipped")

// podStore is the etcd storage layer of Kubernetes on a new Muster server, with the hooks that the suite needs.
// It is also the layer's value transformer, so that tests can replace that.
type podStore struct {
	storage.Interface
	client      *clientv3.Client
	lists       *suite.KubernetesRecorder
	reads       *suite.KVRecorder
	codec       breakableCodec
	prefix      *suite.PrefixTransformer
	transformer atomic.Pointer[value.Transformer]
	unreadable  atomic.Bool
	watches     *suite.WatchRecorder
	// keyError, if set, makes each attempt to derive a pod's name from its key fail.
	keyError error
}

func newPodStore(t *testing.T) *podStore {
	nodes := startMuster(t, 1, 0, `etcd { progress_notify_interval = "1s" }`)
	awaitReads(t, nodes)
	client, err := kubernetes.New(clientv3.Config{Endpoints: []string{nodes[0].endpoint}, Logger: zap.NewNop()})
	check(t, err)
	t.Cleanup(func() { client.Close() })
	s := &podStore{client: client.Client, lists: suite.NewKubernetesRecorder(client.Kubernetes), prefix: suite.NewPrefixTransformer([]byte(valuePrefix), false)}
	s.reads = suite.NewKVRecorder(client.KV, s.lists)
	s.watches = suite.NewWatchRecorder(client.Watcher)
	client.KV, client.Kubernetes, client.Watcher = s.reads, s.lists, s.watches
	s.transformer.Store(new(value.Transformer(s.prefix)))

	scheme := runtime.NewScheme()
	check(t, errors.Join(example.AddToScheme(scheme), examplev1.AddToScheme(scheme)))
	s.codec.Codec = serializer.NewCodecFactory(scheme).LegacyCodec(examplev1.SchemeGroupVersion)

	// Give the compactor its own client, so that its reads are not counted among the recorded
	// requests of the test.
	compactor := etcd3.NewCompactor(connect(t, nodes[0].endpoint), 0, clock.RealClock{}, nil)
	t.Cleanup(compactor.Stop)
	leases, versioner := etcd3.NewDefaultLeaseManagerConfig(), storage.APIObjectVersioner{}
	leases.ReuseDurationSeconds = 1
	layer, err := etcd3.New(client, compactor, &s.codec,
		func() runtime.Object { return &example.Pod{} }, func() runtime.Object { return &example.PodList{} },
		s.parseKey, "", "/pods/", schema.GroupResource{Resource: "pods"}, s, leases, etcd3.NewDefaultDecoder(&s.codec, versioner), versioner)
	check(t, err)
	t.Cleanup(layer.Close)
	s.Interface = layer
	return s
}

func (s *podStore) parseKey(key string) (name, namespace string, err error) {
	if s.keyError != nil {
		return "", "", s.keyError
	}
	return suite.PodReverseKeyFunc("/pods", true)(key)
}

func (s *podStore) UnderlyingStorage() storage.Interface { return s.Interface }

func (s *podStore) TransformToStorage(ctx context.Context, data []byte, c value.Context) ([]byte, error) {
	return (*s.transformer.Load()).TransformToStorage(ctx, data, c)
}

func (s *podStore) TransformFromStorage(ctx context.Context, data []byte, c value.Context) ([]byte, bool, error) {
	if s.unreadable.Load() {
		return nil, false, errCorrupt
	}
	return (*s.transformer.Load()).TransformFromStorage(ctx, data, c)
}

func (s *podStore) UpdateTransformer(modify suite.TransformerModifier) (restore func()) {
	previous := s.transformer.Load()
	s.transformer.Store(new(modify(*previous)))
	return func() { s.transformer.Store(previous) }
}

func (s *podStore) UpdatePrefixTransformer(modify suite.PrefixTransformerModifier) (restore func()) {
	return s.UpdateTransformer(func(value.Transformer) value.Transformer {
		return modify(suite.NewPrefixTransformer([]byte(valuePrefix), false))
	})
}

func (s *podStore) advance(ctx context.Context, t *testing.T) int64 {
	put, err := s.client.Put(ctx, "unrelated", "")
	check(t, err)
	return put.Header.Revision
}

// compact compacts as kube-apiserver does, and waits until the storage layer has noticed.
func (s *podStore) compact(ctx context.Context, t *testing.T, resourceVersion string) {
	revision, err := strconv.ParseInt(resourceVersion, 10, 64)
	check(t, err)
	for version, compacted := int64(0), int64(0); compacted != revision; {
		version, _, compacted, err = etcd3.Compact(ctx, s.client, version, revision)
		check(t, err)
	}
	eventually(t, func(context.Context) error {
		if got := s.CompactRevision(); got != revision {
			return fmt.Errorf("the compacted revision is %d, want %d", got, revision)
		}
		return nil
	})
}

// checkStored checks that key holds a pod that went through the value transformer, and was stored
// without a resource version.
func (s *podStore) checkStored(ctx context.Context, t *testing.T, key string) {
	got, err := s.client.Get(ctx, key)
	check(t, err)
	if got.Count != 1 {
		t.Fatalf("%s is missing", key)
	}
	if text := string(got.Kvs[0].Value); !strings.HasPrefix(text, valuePrefix+`{"kind":"Pod"`) || strings.Contains(text, "resourceVersion") {
		t.Errorf("%s holds %s", key, text)
	}
}

// checkCalls checks how many objects a list operation decoded, and how many requests it made. A
// list doubles its page size with each request.
func (s *podStore) checkCalls(t *testing.T, pageSize, objects uint64) {
	want := 1
	if pageSize > 0 {
		want = bits.Len64((objects + pageSize - 1) / pageSize)
	}
	decoded, requests := s.prefix.GetReadsAndReset(), s.reads.GetReadsAndReset()+s.reads.GetStreamReadsAndReset()
	if decoded != objects || requests != uint64(want) {
		t.Errorf("read %d objects in %d requests, want %d in %d", decoded, requests, objects, want)
	}
}

type breakableCodec struct {
	runtime.Codec
	broken atomic.Bool
}

func (c *breakableCodec) Decode(data []byte, kind *schema.GroupVersionKind, into runtime.Object) (runtime.Object, *schema.GroupVersionKind, error) {
	if c.broken.Load() {
		return nil, nil, errCorrupt
	}
	return c.Codec.Decode(data, kind, into)
}

// corruptObjectError returns the error that package etcd3 reports for a corrupt object. It provokes
// that error, because the package does not export its type.
func corruptObjectError(ctx context.Context) error {
	var s podStore
	s.unreadable.Store(true)
	_, _, err := etcd3.WithCorruptObjErrorHandlingTransformer(&s).TransformFromStorage(ctx, nil, value.DefaultContext(nil))
	return err
}
