package conformance

import (
	"context"
	"fmt"
	"testing"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/features"
	"k8s.io/apiserver/pkg/storage/etcd3"
	suite "k8s.io/apiserver/pkg/storage/testing"
	"k8s.io/apiserver/pkg/util/feature"
	gates "k8s.io/component-base/featuregate/testing"
)

// This file runs every storage test of k8s.io/apiserver except
// RunTestOptionalWatchBookmarksWithCorrectResourceVersion. That test needs the bookmarks of kube-apiserver's
// watch cache, so Kubernetes does not run it on its etcd storage layer either.

type storageTest func(context.Context, *testing.T, *podStore)

// plain converts a storage test to a storageTest. The test's last parameter may be any interface
// that podStore implements.
func plain[Store any](test func(context.Context, *testing.T, Store)) storageTest {
	return func(ctx context.Context, t *testing.T, s *podStore) { test(ctx, t, any(s).(Store)) }
}

// runStorageTests runs one test at a time, because some change global feature gates.
func runStorageTests(t *testing.T, tests map[string]storageTest) {
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			test(t.Context(), t, newPodStore(t))
		})
	}
}

func TestStorage(t *testing.T) {
	gates.SetFeatureGateDuringTest(t, feature.DefaultFeatureGate, features.AllowUnsafeMalformedObjectDeletion, false)
	runStorageTests(t, map[string]storageTest{
		"ClusterScopedWatch":                         plain(suite.RunTestClusterScopedWatch),
		"ConditionalDelete":                          plain(suite.RunTestConditionalDelete),
		"CreateWithKeyExist":                         plain(suite.RunTestCreateWithKeyExist),
		"CreateWithTTL":                              plain(suite.RunTestCreateWithTTL),
		"DelayedWatchDelivery":                       plain(suite.RunTestDelayedWatchDelivery),
		"DeleteTriggerWatch":                         plain(suite.RunTestDeleteTriggerWatch),
		"DeleteWithConflict":                         plain(suite.RunTestDeleteWithConflict),
		"DeleteWithSuggestion":                       plain(suite.RunTestDeleteWithSuggestion),
		"DeleteWithSuggestionAndConflict":            plain(suite.RunTestDeleteWithSuggestionAndConflict),
		"DeleteWithSuggestionOfDeletedObject":        plain(suite.RunTestDeleteWithSuggestionOfDeletedObject),
		"GetListRecursivePrefix":                     plain(suite.RunTestGetListRecursivePrefix),
		"GuaranteedUpdateChecksStoredData":           plain(suite.RunTestGuaranteedUpdateChecksStoredData),
		"GuaranteedUpdateWithConflict":               plain(suite.RunTestGuaranteedUpdateWithConflict),
		"GuaranteedUpdateWithSuggestionAndConflict":  plain(suite.RunTestGuaranteedUpdateWithSuggestionAndConflict),
		"GuaranteedUpdateWithTTL":                    plain(suite.RunTestGuaranteedUpdateWithTTL),
		"KeySchema":                                  plain(suite.RunTestKeySchema),
		"ListPaging":                                 plain(suite.RunTestListPaging),
		"ListResourceVersionMatch":                   plain(suite.RunTestListResourceVersionMatch),
		"NamespaceScopedList":                        plain(suite.RunTestNamespaceScopedList),
		"NamespaceScopedWatch":                       plain(suite.RunTestNamespaceScopedWatch),
		"PreconditionalDeleteWithOnlySuggestionPass": plain(suite.RunTestPreconditionalDeleteWithOnlySuggestionPass),
		"PreconditionalDeleteWithSuggestion":         plain(suite.RunTestPreconditionalDeleteWithSuggestion),
		"SendInitialEventsBackwardCompatibility":     plain(suite.RunSendInitialEventsBackwardCompatibility),
		"TransformationFailure":                      plain(suite.RunTestTransformationFailure),
		"UnconditionalDelete":                        plain(suite.RunTestUnconditionalDelete),
		"ValidateDeletionWithOnlySuggestionValid":    plain(suite.RunTestValidateDeletionWithOnlySuggestionValid),
		"ValidateDeletionWithSuggestion":             plain(suite.RunTestValidateDeletionWithSuggestion),
		"Watch":                                      plain(suite.RunTestWatch),
		"WatchContextCancel":                         plain(suite.RunTestWatchContextCancel),
		"WatchError":                                 plain(suite.RunTestWatchError),
		"WatchErrorIsBlockingFurtherEvents":          plain(suite.RunWatchErrorIsBlockingFurtherEvents),
		"WatchFromNonZero":                           plain(suite.RunTestWatchFromNonZero),
		"WatchInitializationSignal":                  plain(suite.RunTestWatchInitializationSignal),
		"WatcherTimeout":                             plain(suite.RunTestWatcherTimeout),
		"CompactRevision": func(ctx context.Context, t *testing.T, s *podStore) {
			suite.RunTestCompactRevision(ctx, t, s, s.advance, s.compact)
		},
		"Create": func(ctx context.Context, t *testing.T, s *podStore) {
			suite.RunTestCreate(ctx, t, s, s.checkStored)
		},
		"DeleteOnce": func(ctx context.Context, t *testing.T, s *podStore) {
			suite.RunTestDeleteOnce(ctx, t, s, "", &s.codec)
		},
		"Get": func(ctx context.Context, t *testing.T, s *podStore) {
			suite.RunTestGet(ctx, t, s, s.advance)
		},
		"GetListNonRecursive": func(ctx context.Context, t *testing.T, s *podStore) {
			suite.RunTestGetListNonRecursive(ctx, t, s.advance, s)
		},
		"GetListWithoutErrorAggregation": func(ctx context.Context, t *testing.T, s *podStore) {
			suite.RunTestGetListWithoutErrorAggregation(ctx, t, s, corruptObjectError(ctx))
		},
		"GuaranteedUpdate": func(ctx context.Context, t *testing.T, s *podStore) {
			suite.RunTestGuaranteedUpdate(ctx, t, s, s.checkStored)
		},
		"ListContinuation": func(ctx context.Context, t *testing.T, s *podStore) {
			suite.RunTestListContinuation(ctx, t, s, s.checkCalls)
		},
		"ListContinuationWithFilter": func(ctx context.Context, t *testing.T, s *podStore) {
			suite.RunTestListContinuationWithFilter(ctx, t, s, s.checkCalls)
		},
		"ListInconsistentContinuation": func(ctx context.Context, t *testing.T, s *podStore) {
			suite.RunTestListInconsistentContinuation(ctx, t, s, s.compact)
		},
		"ListPaginationRareObject": func(ctx context.Context, t *testing.T, s *podStore) {
			suite.RunTestListPaginationRareObject(ctx, t, s, s.checkCalls)
		},
		"OptimisticConcurrency": func(ctx context.Context, t *testing.T, s *podStore) {
			suite.RunTestOptimisticConcurrency(ctx, t, s, false, s.lists)
		},
		"ProgressNotify": func(ctx context.Context, t *testing.T, s *podStore) {
			suite.RunOptionalTestProgressNotify(ctx, t, s, s.advance)
		},
		"Stats": func(ctx context.Context, t *testing.T, s *podStore) {
			suite.RunTestStats(ctx, t, s, &s.codec, s, false)
		},
		"UpdateOnce": func(ctx context.Context, t *testing.T, s *podStore) {
			suite.RunTestUpdateOnce(ctx, t, s, "", &s.codec)
		},
		"WatchDeleteEventObjectHaveLatestRV": func(ctx context.Context, t *testing.T, s *podStore) {
			suite.RunTestWatchDeleteEventObjectHaveLatestRV(ctx, t, s, true, false, s.watches)
		},
		"WatchDispatchBookmarkEvents": func(ctx context.Context, t *testing.T, s *podStore) {
			suite.RunTestWatchDispatchBookmarkEvents(ctx, t, s, false)
		},
		"WatchFromZero": func(ctx context.Context, t *testing.T, s *podStore) {
			suite.RunTestWatchFromZero(ctx, t, s, s.compact)
		},
		"WatchMultiKeyTransaction": func(ctx context.Context, t *testing.T, s *podStore) {
			suite.RunTestWatchMultiKeyTransaction(ctx, t, s, s.client)
		},
		"WatchResync": func(ctx context.Context, t *testing.T, s *podStore) {
			suite.RunTestWatchResync(ctx, t, s, false, false, s.compact, nil, nil)
		},
		"WatchWithoutPrevKV": func(ctx context.Context, t *testing.T, s *podStore) {
			suite.RunTestWatchDeleteEventObjectHaveLatestRV(ctx, t, s, true, true, s.watches)
		},
		"WatchWithoutPrevKVReverseError": func(ctx context.Context, t *testing.T, s *podStore) {
			s.keyError = errCorrupt
			suite.RunTestWatchWithoutPrevKVReverseError(ctx, t, s, errCorrupt)
		},
	})
}

func TestStorageLists(t *testing.T) {
	for _, streamed := range []bool{false, true} {
		t.Run(fmt.Sprint("RangeStream=", streamed), func(t *testing.T) {
			gates.SetFeatureGateDuringTest(t, feature.DefaultFeatureGate, features.EtcdRangeStream, streamed)
			runStorageTests(t, map[string]storageTest{
				"WatchListMatchSingle":               plain(suite.RunWatchListMatchSingle),
				"WatchSemanticInitialEventsExtended": plain(suite.RunWatchSemanticInitialEventsExtended),
				"WatchSemantics":                     plain(suite.RunWatchSemantics),
				"ConsistentList": func(ctx context.Context, t *testing.T, s *podStore) {
					suite.RunTestConsistentList(ctx, t, s, s.advance, false, true, false)
				},
				"List": func(ctx context.Context, t *testing.T, s *podStore) {
					suite.RunTestList(ctx, t, s, s.compact, false, s.lists)
				},
			})
		})
	}
}

func TestStorageCorruptObjects(t *testing.T) {
	gates.SetFeatureGateDuringTest(t, feature.DefaultFeatureGate, features.AllowUnsafeMalformedObjectDeletion, true)
	runStorageTests(t, map[string]storageTest{
		"DeleteExpectedTransformOrDecodeError": func(ctx context.Context, t *testing.T, s *podStore) {
			suite.RunTestDeleteExpectedTransformOrDecodeError(ctx, t, s, s.unreadable.Store)
		},
		"DeleteWithConflictAndMissingExpectedTransformOrDecodeError": func(ctx context.Context, t *testing.T, s *podStore) {
			suite.RunTestDeleteWithConflictAndMissingExpectedTransformOrDecodeError(ctx, t, s, s.codec.broken.Store)
		},
		"DeleteWithSuggestionAndMissingExpectedTransformOrDecodeError": func(ctx context.Context, t *testing.T, s *podStore) {
			suite.RunTestDeleteWithSuggestionAndMissingExpectedTransformOrDecodeError(ctx, t, s)
		},
		"GetListWithErrorAggregation": func(ctx context.Context, t *testing.T, s *podStore) {
			s.Interface = etcd3.NewStoreWithUnsafeCorruptObjectDeletion(s.Interface, schema.GroupResource{Resource: "pods"})
			suite.RunTestGetListWithErrorAggregation(ctx, t, s, corruptObjectError(ctx))
		},
		"WatchWithUnsafeDelete": func(ctx context.Context, t *testing.T, s *podStore) {
			suite.RunTestWatchWithUnsafeDelete(ctx, t, s, corruptObjectError(ctx))
		},
	})
}
