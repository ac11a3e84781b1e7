package integration_test

import (
	"crypto/tls"
	"sync/atomic"
	"testing"

	"github.com/muster-sd/muster/api/zookeeper"
	"github.com/muster-sd/muster/api/zookeeper/internal/jute"
	"github.com/muster-sd/muster/kv/znode"
)

type allowAll struct{}

func (allowAll) Token() string            { return "" }
func (allowAll) Management() bool         { return false }
func (allowAll) CheckExists(string) error { return nil }
func (allowAll) CheckRead(string) error   { return nil }
func (allowAll) CheckOp(*znode.Op) error  { return nil }

func TestEventsDoNotWaitForTokens(t *testing.T) {
	var watching, evicted atomic.Bool
	withTokens := func(c *zookeeper.Config) {
		c.Authorize = func(secret string, _ *tls.ConnectionState) (zookeeper.Permissions, error) {
			if secret != "" && watching.Load() {
				t.Error("an event used the function that may block")
			}
			return allowAll{}, nil
		}
		c.AuthorizeNow = func(string, *tls.ConnectionState) (zookeeper.Permissions, error) {
			if evicted.Load() {
				return nil, zookeeper.ErrUndecided
			}
			return allowAll{}, nil
		}
	}
	withServer(t, func(_ *testing.T, f *fixture) {
		writer, watcher := f.connect(), f.connect()
		watcher.do(digest("muster:secret"), fields{jute.AddWatch, "/", 1})
		watching.Store(true)
		writer.do(create("/a", persistent))
		watcher.wantEvents("created /a")
		evicted.Store(true)
		writer.do(set("/a", "x"))
		watcher.wantClosed()
	}, withTokens)
}
