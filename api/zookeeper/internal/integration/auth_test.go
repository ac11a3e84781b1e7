package integration_test

import (
	"crypto/x509"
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

// tokensFunc allows everything to each token for which it returns nil.
type tokensFunc func(secret string, wait bool) error

func (tokensFunc) SASLToken(string) (string, error) { return "", nil }
func (f tokensFunc) Authorize(secret string, _ [][]*x509.Certificate, wait bool) (zookeeper.Permissions, error) {
	return allowAll{}, f(secret, wait)
}

func TestEventsDoNotWaitForTokens(t *testing.T) {
	var watching, evicted atomic.Bool
	withTokens := func(c *zookeeper.Config) {
		c.RemoteTokens = true
		c.Tokens = tokensFunc(func(secret string, wait bool) error {
			if wait && secret != "" && watching.Load() {
				t.Error("an event made a call that may block")
			}
			if !wait && evicted.Load() {
				return zookeeper.ErrUndecided
			}
			return nil
		})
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
