package bridges

import (
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/muster-sd/muster/internal/testenv"
)

// gate delays its callers while it is locked.
type gate struct{ sync.RWMutex }

func (g *gate) pass() {
	g.RLock()
	defer g.RUnlock()
}

// gatedListener accepts connections whose writes pass a gate.
type gatedListener struct {
	net.Listener
	gate *gate
}

func (l gatedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return gatedConn{conn, l.gate}, err
}

type gatedConn struct {
	net.Conn
	gate *gate
}

func (c gatedConn) Write(p []byte) (int, error) {
	c.gate.pass()
	return c.Conn.Write(p)
}

// An API server that accepts connections but sends nothing freezes the bridge, until it responds again.
func TestKubernetesFreezesWhileTheAPIServerIsSilent(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for name, c := range map[string]struct {
		// answersPings makes the silent server keep TLS and HTTP/2 working, as a proxy in front of
		// a stalled server does.
		answersPings, newLeader bool
		reason                  string
	}{
		"during a watch":         {false, false, "connection lost"},
		"during the handshake":   {false, true, "handshake timeout"},
		"at the first list":      {true, true, "no response for 10s"},
		"after an expired watch": {true, false, "no response for 10s"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			web := kubeService("shop", "web", `"~sync": "true"`)
			api := newFakeAPI([]string{web}, []string{kubeSlice("shop", "web", 1)})
			connections, requests := new(gate), new(gate)
			listener := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				requests.pass()
				api.ServeHTTP(w, r)
			}))
			listener.Listener, listener.EnableHTTP2 = gatedListener{listener.Listener, connections}, true
			s := newKubernetesServer(t, listener)
			stop := s.lead()
			s.await("web:1")
			before := s.View().Catalog

			silent := connections
			if c.answersPings {
				silent = requests
			}
			silent.Lock()
			resume := sync.OnceFunc(silent.Unlock)
			defer resume()
			if c.newLeader {
				stop()
				s.lead()
			} else if c.answersPings {
				api.relist("[" + web + "]")
			}
			s.await("web:1", "Frozen:cannot read the ", c.reason)
			resume()
			s.await("web:1", "Frozen: ")
			for old, now := range s.View().Catalog.Diff(before, "bridge-b") {
				t.Errorf("the instance %+v changed to %+v", old, now)
			}
		})
	}
}
