package kv_test

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
)

// zkFrame encodes ZooKeeper's integers, longs and strings as a frame.
func zkFrame(fields ...any) []byte {
	b := make([]byte, 4)
	for _, field := range fields {
		switch v := field.(type) {
		case int:
			b = binary.BigEndian.AppendUint32(b, uint32(v))
		case int64:
			b = binary.BigEndian.AppendUint64(b, uint64(v))
		case string:
			b = append(binary.BigEndian.AppendUint32(b, uint32(len(v))), v...)
		}
	}
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	return b
}

func zkCreate(path string) []byte { return zkFrame(1, 1, path, "", 1, 31, "world", "anyone", 0) }

func zkHandshake(session int64, password string) []byte {
	return zkFrame(0, int64(0), 30_000, session, password)
}

// zkCall sends a frame, and returns the reply.
func zkCall(conn net.Conn, frame []byte) ([]byte, error) {
	var size uint32
	conn.Write(frame)
	if err := binary.Read(conn, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	reply := make([]byte, size)
	_, err := io.ReadFull(conn, reply)
	return reply, err
}

// zkCode sends a request, and returns the code of its reply.
func zkCode(conn net.Conn, frame []byte) (int32, error) {
	reply, err := zkCall(conn, frame)
	if err != nil {
		return 0, err
	}
	return int32(binary.BigEndian.Uint32(reply[12:])), nil
}

func dialAt(t *testing.T, a *agenttest.Agent, address string) net.Conn {
	t.Helper()
	conn, err := a.Dial(t.Context(), "tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// zkSession returns a connection with a new session, and the handshake that resumes it.
func zkSession(t *testing.T, a *agenttest.Agent) (conn net.Conn, resume []byte) {
	t.Helper()
	conn = dialAt(t, a, a.ZooKeeperAddr())
	reply, err := zkCall(conn, zkHandshake(0, ""))
	if err != nil {
		t.Fatal(err)
	}
	return conn, zkHandshake(int64(binary.BigEndian.Uint64(reply[8:])), string(reply[20:36]))
}

func encoded(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }

// gatewayPost returns the response of etcd's gateway.
func gatewayPost(a *agenttest.Agent, path, body string) (string, error) {
	response, err := a.Client().Post("http://"+a.EtcdAddr()+"/v3/"+path, "application/json", strings.NewReader(body))
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	b, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", response.Status, b)
	}
	return string(b), err
}

// Clients disconnect from a follower while it is cut off. Their requests must have no effect when it returns.
func TestWriteEndsWithItsClient(t *testing.T) {
	for _, outage := range []time.Duration{2500 * time.Millisecond, 5 * time.Second} {
		t.Run(outage.String(), func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) { abandonWrites(t, outage) })
		})
	}
}

func abandonWrites(t *testing.T, outage time.Duration) {
	c := agenttest.StartCluster(t, 3, 0, agenttest.Etcd(), agenttest.ZooKeeper())
	leader, follower, other := c.Leader(), c.Followers()[0], c.Followers()[1]
	if _, err := gatewayPost(follower, "lease/grant", `{"ID": 7, "TTL": 600}`); err != nil {
		t.Fatal(err)
	}
	requests, paths := map[net.Conn][]byte{}, []string{}
	post := func(path, framing, body string) {
		requests[dialAt(t, follower, follower.EtcdAddr())] = fmt.Appendf(nil, "POST /v3/%s HTTP/1.1\r\nHost: localhost\r\n%s\r\n\r\n%s", path, framing, body)
	}
	for i := range 8 {
		for path, field := range map[string]string{"kv/put": "key", "election/campaign": "name", "lock/lock": "name"} {
			body := fmt.Sprintf(`{%q: %q, "lease": 7}`, field, encoded(fmt.Sprint(path, i)))
			post(path, fmt.Sprint("Content-Length: ", len(body)), body)
			body += strings.Repeat(" ", 8<<10) // the decoder does not read to the end
			post(path, "Transfer-Encoding: chunked", fmt.Sprintf("%x\r\n%s\r\n0\r\n\r\n", len(body), body))
		}
		conn, _ := zkSession(t, follower)
		paths = append(paths, fmt.Sprint("/", i))
		requests[conn] = zkCreate(paths[i])
	}
	post("lease/revoke", "Content-Length: 9", `{"ID": 7}`)
	_, resume := zkSession(t, leader)
	requests[dialAt(t, follower, follower.ZooKeeperAddr())] = resume

	time.Sleep(3 * time.Second)
	c.Net.Part([]string{follower.Name}, []string{leader.Name, other.Name})
	for conn, request := range requests {
		conn.Write(request)
	}
	time.Sleep(time.Second)
	for conn := range requests {
		conn.Close()
	}
	resumed := dialAt(t, leader, leader.ZooKeeperAddr())
	if _, err := zkCall(resumed, resume); err != nil {
		t.Fatal(err)
	}
	time.Sleep(outage - time.Second)
	c.Net.Heal()
	time.Sleep(15 * time.Second)

	if got, err := gatewayPost(leader, "kv/range", `{"key": "AA==", "range_end": "AA=="}`); !strings.Contains(got, `"revision":"1"`) {
		t.Errorf("got %.200s, %v; want no etcd write", got, err)
	}
	if got, err := gatewayPost(leader, "lease/leases", `{}`); !strings.Contains(got, `"7"`) {
		t.Errorf("got %s, %v; want the lease", got, err)
	}
	for _, path := range paths {
		if code, err := zkCode(resumed, zkCreate(path)); code != 0 || err != nil {
			t.Errorf("creating %s in the resumed session: code %d, %v", path, code, err)
		}
	}
}

// A lock call that ends while its write is being committed must not leave its key in the queue.
func TestCanceledLockCallRemovesItsKey(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 3, 0, agenttest.Etcd())
		leader := c.Leader()
		if _, err := gatewayPost(leader, "lease/grant", `{"ID": 7, "TTL": 600}`); err != nil {
			t.Fatal(err)
		}
		c.Net.Delay(20*time.Millisecond, 0)
		conn, body := dialAt(t, leader, leader.EtcdAddr()), `{"name": "YQ==", "lease": 7}`
		fmt.Fprintf(conn, "POST /v3/lock/lock HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
		time.Sleep(15 * time.Millisecond)
		conn.Close()
		time.Sleep(time.Second)
		if got, err := gatewayPost(leader, "kv/range", `{"key": "AA==", "range_end": "AA=="}`); !strings.Contains(got, `"revision":"3"`) {
			t.Errorf("got %s, %v; want the key created and deleted", got, err)
		}
	})
}

func TestBatchedWritesSurviveAnElection(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		const root = "11111111-2222-4333-8444-000000000001"
		c := agenttest.StartCluster(t, 3, 0, agenttest.Etcd(), agenttest.ZooKeeper(), agenttest.Token(root),
			agenttest.HCL(fmt.Sprintf(`acl { enabled = true default_policy = "allow" tokens { initial_management = %q } }`, root)))
		leader, followers := c.Leader(), c.Followers()
		c.Net.Delay(20*time.Millisecond, 10*time.Millisecond) // so that the cut finds writes at every stage
		var conns []net.Conn
		for w := range 12 {
			conn, _ := zkSession(t, followers[w%2])
			conns = append(conns, conn)
		}
		end := time.Now().Add(4 * time.Second)
		var writers sync.WaitGroup
		for w, conn := range conns {
			writers.Go(func() {
				for n := 0; time.Now().Before(end); n++ {
					if code, err := zkCode(conn, zkCreate(fmt.Sprintf("/%d-%d", w, n))); code != 0 || err != nil {
						t.Errorf("ZooKeeper client %d: code %d, %v", w, code, err)
						return
					}
				}
			})
			writers.Go(func() {
				for n := 0; time.Now().Before(end); n++ {
					create := fmt.Sprintf(`{"compare": [{"key": %q, "target": "CREATE", "create_revision": 0}], "success": [{"request_put": {"key": %[1]q}}]}`, encoded(fmt.Sprint(w, "-", n)))
					if got, err := gatewayPost(followers[w%2], "kv/txn", create); !strings.Contains(got, `"succeeded":true`) {
						t.Errorf("etcd client %d: got %s, %v", w, got, err)
						return
					}
				}
			})
		}
		time.Sleep(time.Second)
		c.Net.Part([]string{leader.Name}, []string{followers[0].Name, followers[1].Name})
		writers.Wait()
	})
}
