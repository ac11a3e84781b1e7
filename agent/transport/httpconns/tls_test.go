package httpconns

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/agent/transport/listen"
)

// Connections that send nothing must not delay the TLS handshakes of other clients. The connection
// limit must also apply to clients that use TLS and HTTP/2.
func TestHTTPS(t *testing.T) {
	const silentConns = 300
	own := certstest.NewAuthority(t, "ca").Issue(t, "server")
	pair, err := tls.LoadX509KeyPair(own.Cert, own.Key)
	if err != nil {
		t.Fatal(err)
	}
	config := &tls.Config{Certificates: []tls.Certificate{pair}, NextProtos: []string{"h2"}}
	pool := New(Config{Files: listen.NewFileBudget(0), Memory: free})
	var sockets listen.Sockets
	defer sockets.Close()
	if err := sockets.Open(listen.Config{
		HTTPS: []string{"127.0.0.1:0"}, HTTPLimiter: pool, Files: listen.NewFileBudget(0), Inherited: new(listen.Inherited),
		TLS: listen.TLS{Config: func() *tls.Config { return config }, Timeout: time.Hour, Logger: slog.New(slog.DiscardHandler)},
	}); err != nil {
		t.Fatal(err)
	}
	address := sockets.HTTPS[0].Addr().String()
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/watch" {
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		}
	})}
	pool.Manage(server, classify, func(context.Context, string) bool { return true })
	go server.Serve(sockets.HTTPS[0])
	defer server.Close()
	expect := func(path string, want int) {
		t.Helper()
		transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, ForceAttemptHTTP2: true}
		r, err := (&http.Client{Transport: transport, Timeout: time.Minute}).Get("https://" + address + path)
		if err != nil || r.StatusCode != want || r.ProtoMajor != 2 {
			t.Fatalf("%s: %v, %v; want status %d", path, r, err, want)
		}
		t.Cleanup(func() { r.Body.Close() })
	}
	sockets.SetHTTPConnsPerClient(1)
	expect("/v1/watch", 200)
	expect("/v1/watch", 429)
	expect("/v1/agent/ready", 200)
	if sockets.LastHTTPRefusal().Err == nil {
		t.Error("the refusal was not recorded")
	}
	sockets.SetHTTPConnsPerClient(0)
	for range silentConns {
		c, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
	expect("/v1/agent/ready", 200)
}
