package explain

import (
	"context"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/internal/mvcc"
)

type bridgeList []bridge.Info

func (l bridgeList) Read(context.Context, mvcc.ReadOptions, any) (any, mvcc.Meta, error) {
	return []bridge.Info(l), mvcc.Meta{}, nil
}

func TestBridgeReasons(t *testing.T) {
	e := &Explainer{Store: bridgeList{{Bridge: bridge.Bridge{Status: bridge.Status{SkippedCount: 2, Skipped: []bridge.Skipped{
		{Path: "shop/orders", Reason: "invalid weight"}, {Path: "/dubbo/com.Pay/providers", Reason: "no port"},
	}}}}}}
	for service, want := range map[string]string{"orders": "invalid weight", "com-pay": "no port", "order": "other names"} {
		if got := e.bridgeReasons(t.Context(), mvcc.ReadOptions{}, service, true); len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("%s: got %q, want %q", service, got, want)
		}
	}
	if got := e.bridgeReasons(t.Context(), mvcc.ReadOptions{}, "web", false); got != nil {
		t.Errorf("a service that exists: %q", got)
	}
}
