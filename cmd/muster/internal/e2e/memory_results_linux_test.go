package e2e

import (
	"bufio"
	"cmp"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
)

const treeValueBytes = 500_000

// testRecursiveReads exports a tree of 50 MB several times at once.
func testRecursiveReads(t *testing.T, via role) {
	const keys = 100
	s := startCappedAgent(t, via, "")
	s.putTree(keys)
	s.readTree(memoryConcurrency, keys, "", func() {})
}

// testWatchers wakes 400 blocking queries of a tree of 2 MB with one write.
func testWatchers(t *testing.T, via role) {
	const keys, watchers = 4, 400
	s := startCappedAgent(t, via, "limits { http_max_conns_per_client = 0 }")
	s.putTree(keys - 1)
	_, meta, err := s.Client.KV().Keys("tree/", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	query := fmt.Sprint("&index=", meta.LastIndex)
	s.readTree(watchers, keys, query, func() { s.putTreeKey(keys - 1) })
}

func (s *cappedAgent) putTree(keys int) {
	for i := range keys {
		s.putTreeKey(i)
	}
}

func (s *cappedAgent) putTreeKey(i int) {
	r := apiRequest{method: "PUT", path: fmt.Sprint("/v1/kv/tree/", i), body: strings.Repeat("v", treeValueBytes)}
	if status, body := s.write(r); status != http.StatusOK {
		s.t.Fatalf("PUT %s: %d %s", r.path, status, body)
	}
}

// readTree sends n recursive reads at once, and expects each response to have the given number of
// keys. query holds additional URL parameters. Each read has its own token, because an
// agent merges reads with the same token into one request. readTree calls sent after it has written
// all requests, and before it reads any response.
func (s *cappedAgent) readTree(n, keys int, query string, sent func()) {
	var conns []net.Conn
	var tokens []string
	for range n {
		token, _, err := s.Client.ACL().TokenCreate(&api.ACLToken{Policies: []*api.ACLLink{{Name: "global-management"}}}, nil)
		if err != nil {
			s.t.Fatal(err)
		}
		tokens = append(tokens, token.SecretID)
	}
	for _, token := range tokens {
		conn, err := net.Dial("tcp", s.Address())
		if err != nil {
			s.t.Fatal(err)
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(recoverLimit)) // reading the response reports a broken connection
		fmt.Fprintf(conn, "GET /v1/kv/tree/?recurse%s HTTP/1.1\r\nHost: localhost\r\nX-Consul-Token: %s\r\n\r\n", query, token)
		conns = append(conns, conn)
	}
	sent()
	errs := make([]error, n)
	var readers sync.WaitGroup
	for i, conn := range conns {
		readers.Go(func() { errs[i] = receiveTree(conn, keys) })
	}
	readers.Wait()
	s.checkAgents("reads of a tree")
	if err := cmp.Or(errs...); err != nil {
		s.t.Error(err)
	}
}

// receiveTree returns an error unless the response is long enough to hold the values of all keys.
func receiveTree(conn net.Conn, keys int) error {
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	size, err := io.Copy(io.Discard, response.Body)
	if want := keys * base64.StdEncoding.EncodedLen(treeValueBytes); err != nil || size < int64(want) {
		return fmt.Errorf("got %s with %d bytes (error: %v), want at least %d bytes", response.Status, size, err, want)
	}
	return nil
}
