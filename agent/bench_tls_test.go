package agent_test

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/certs/certstest"
)

// BenchmarkGetByTLS reads over HTTPS from 16 concurrent clients with keep-alive connections. The
// baseline is the same without TLS. Both measurements include the client's work.
func BenchmarkGetByTLS(b *testing.B) {
	const atOnce = 16
	own, port := certstest.NewAuthority(b, "ca").Issue(b, "server.dc1.consul"), agenttest.Ports(b, 1)[0]
	a := agenttest.Start(b, agenttest.OnDisk(b.TempDir()), agenttest.HCL(fmt.Sprintf(
		`ports { https = %d }, tls { https { cert_file = %q, key_file = %q } }`, port, own.Cert, own.Key)))
	a.Put(b, "/v1/kv/bench", "value")
	register(b, a, "web", 3)
	for name, target := range map[string]string{"key": "/v1/kv/bench", "health-3": "/v1/health/service/web?passing"} {
		secure := func() (authorizer, error) {
			c, err := tls.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", port), &tls.Config{InsecureSkipVerify: true})
			if err != nil {
				return nil, err
			}
			return &lean{Conn: c, in: bufio.NewReaderSize(c, 64<<10), request: get(target)}, nil
		}
		ours, ceiling := clients(b, atOnce, secure), clients(b, atOnce, dialHTTP(a.HTTP, get(target)))
		b.Run(name, func(b *testing.B) { compare(b, ours, ceiling) })
	}
}
