package dnsserver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/internal/testenv"
)

// countingClient sends queries from one socket, and checks each reply against its query.
type countingClient struct {
	t    *testing.T
	conn net.Conn
	// names holds the name of each query, by ID. answered holds the IDs that got a reply.
	names    []string
	answered map[uint16]bool
}

func newCountingClient(t *testing.T, address string) *countingClient {
	conn, err := net.Dial("udp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return &countingClient{t: t, conn: conn, answered: map[uint16]bool{}}
}

func (c *countingClient) send(name string) {
	if _, err := c.conn.Write(packedQuery(c.t, uint16(len(c.names)), name, "A")); err != nil {
		c.t.Error(err)
	}
	c.names = append(c.names, dns.Fqdn(name))
}

// receive reads one reply, and returns false if none arrives within the timeout.
func (c *countingClient) receive(timeout time.Duration) bool {
	buffer, reply := make([]byte, 4096), new(dns.Msg)
	c.conn.SetReadDeadline(time.Now().Add(timeout))
	n, err := c.conn.Read(buffer)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	if err = errors.Join(err, reply.Unpack(buffer[:n])); err != nil {
		c.t.Error(err)
		return false
	}
	want := map[string]string{"web": "10.0.1.1", "slow": "10.0.1.2", "large": "10.0.2.", "named": "192.0.2.7", "db": "192.0.2.7", "host": "10.0.0.1"}
	service, _, _ := strings.Cut(reply.Question[0].Name, ".")
	switch {
	case int(reply.Id) >= len(c.names) || c.names[reply.Id] != reply.Question[0].Name:
		c.t.Errorf("got the reply to another client's query: %v", reply)
	case c.answered[reply.Id]:
		c.t.Errorf("got a second reply: %v", reply)
	case !strings.Contains(fmt.Sprint(reply.Answer), want[service]):
		c.t.Errorf("the reply lacks %s: %v", want[service], reply)
	}
	c.answered[reply.Id] = true
	return true
}

// receiveUntil reads replies until at most the given number of queries is unanswered.
func (c *countingClient) receiveUntil(unanswered int) {
	for len(c.names)-len(c.answered) > unanswered {
		if !c.receive(time.Minute) {
			c.t.Errorf("%d of %d queries got a reply", len(c.answered), len(c.names))
			return
		}
	}
}

// opaqueConn hides the type of a UDP socket, so that the server reads one packet at a time.
type opaqueConn struct{ net.PacketConn }

// Clients send bursts of quick and waiting queries while the settings are reloaded. The server is
// then stopped with a waiting query of each client in progress.
func TestEachQueryGetsExactlyItsOwnReply(t *testing.T) {
	const clients, bursts = 8, 60
	names := []string{
		"web.service.consul", "slow.service.consul", "host.node.consul", "db.example.com",
		"web.weighted.consul", "large.service.consul", "named.service.consul",
	}
	for kind, wrap := range map[string]func(net.PacketConn) net.PacketConn{
		"batches":        func(c net.PacketConn) net.PacketConn { return c },
		"single packets": func(c net.PacketConn) net.PacketConn { return opaqueConn{c} },
	} {
		t.Run(kind, func(t *testing.T) {
			packets, err := net.ListenPacket("udp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			var stopping atomic.Bool
			held := make(chan struct{}, clients)
			lookup, counted := newMemoryCatalog(), new(effects)
			lookup.wait = func(context.Context) {
				if stopping.Load() {
					held <- struct{}{}
					<-ctx.Done()
				}
			}
			recursor := startOther(t, "db.example.com. 0 IN A 192.0.2.7")
			s := newServer(t, lookup, counted.record, forwarding(recursor), func(c *Config) { c.PacketConns = []net.PacketConn{wrap(packets)} })
			stopped := make(chan error, 1)
			go func() { stopped <- s.Run(ctx) }()

			var all []*countingClient
			var sending sync.WaitGroup
			for i := range clients {
				c := newCountingClient(t, packets.LocalAddr().String())
				all = append(all, c)
				sending.Go(func() {
					for burst := range bursts {
						for j := range names { // all bursts together fit in the socket's buffer
							c.send(names[(i+j)%len(names)])
						}
						settings := s.config.Settings
						settings.ARecordLimit = burst % 3
						if err := s.Reload(settings); err != nil {
							t.Error(err)
						}
						c.receiveUntil(0)
					}
				})
			}
			sending.Wait()

			stopping.Store(true)
			for _, c := range all {
				c.send("slow.service.consul")
				<-held
			}
			for _, c := range all {
				c.send("web.service.consul")
				c.receiveUntil(1)
			}
			stop()
			if err := <-stopped; err != nil {
				t.Error(err)
			}
			for _, c := range all {
				c.receiveUntil(0)
				c.receive(time.Millisecond) // the server has stopped, so a further reply would be queued
			}
			if got, want := counted.measured.Load(), int64(clients*(bursts*len(names)+2)); got != want {
				t.Errorf("%d queries were measured, want %d", got, want)
			}
		})
	}
}

func TestQuickQueriesPassAFullQueue(t *testing.T) {
	const dropped = 5
	queued := minUDPQueueBytes / (queuedQueryBytes + len(packedQuery(t, 0, "slow.service.consul", "A")))
	lookup, release := newMemoryCatalog(), make(chan struct{})
	lookup.wait = func(context.Context) { <-release }
	packets, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	if err := packets.SetReadBuffer(minUDPQueueBytes / 4); err != nil { // the queue gets its minimum size
		t.Fatal(err)
	}
	var log strings.Builder
	s := newServer(t, lookup, func(c *Config) {
		c.PacketConns, c.Logger = []net.PacketConn{packets}, slog.New(slog.NewTextHandler(&log, nil))
	})
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	stopped, address := make(chan error, 1), packets.LocalAddr().String()
	go func() { stopped <- s.Run(ctx) }()
	quick := newCountingClient(t, address)
	var waiting []*countingClient
	for i := range maxUDPQueries + queued + dropped {
		if i%32 == 0 { // the replies to each client must fit in its socket's buffer
			waiting = append(waiting, newCountingClient(t, address))
		}
		waiting[len(waiting)-1].send("slow.service.consul")
		quick.send("host.node.consul")
		quick.receiveUntil(0)
	}
	close(release)
	stop()
	if err := <-stopped; err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(log.String(), errQueueFull.Error()) {
		t.Errorf("the log lacks the drops: %s", &log)
	}
	answered := 0
	for _, c := range waiting {
		for len(c.answered) < len(c.names) && c.receive(time.Second) {
			answered++
		}
	}
	if want := maxUDPQueries + queued; answered != want {
		t.Errorf("%d waiting queries got a reply, want %d", answered, want)
	}
}

func TestQueueIsAsLargeAsTheReceiveBuffers(t *testing.T) {
	for buffers, want := range map[int]int{0: minUDPQueueBytes, 16 << 20: 16 << 20, 1 << 30: maxUDPQueueBytes} {
		w := newPacketWorkers(t.Context(), newServer(t, vectorLookup()), buffers)
		w.running = maxUDPQueries // all workers are busy
		large := make([]byte, 32<<10-queuedQueryBytes)
		fill := func() (bytes int) {
			for range 2 * want / len(large) {
				w.add(&postponedQuery{query: large})
			}
			return len(w.queue) * (32 << 10)
		}
		for round := range 2 {
			if got := fill(); got != want {
				t.Errorf("with buffers of %d bytes, the queue held %d in round %d, want %d", buffers, got, round+1, want)
			}
			for len(w.queue) > 0 {
				w.dequeued(<-w.queue)
			}
		}
	}
}

func TestQueuedQueryDiscardsItsLookupResult(t *testing.T) {
	w := newPacketWorkers(t.Context(), newServer(t, vectorLookup()), 0)
	w.running, w.free = maxUDPQueries, 1
	for _, wantKept := range []bool{true, false} { // only the first query finds a free worker
		q := &postponedQuery{lookup: lookupResult{value: "result"}}
		w.add(q)
		if kept := q.lookup.value != nil; kept != wantKept {
			t.Errorf("kept = %t, want %t", kept, wantKept)
		}
	}
}

// discardingConn is a socket that drops all replies.
type discardingConn struct{ net.PacketConn }

func (discardingConn) WriteTo(p []byte, _ net.Addr) (int, error) { return len(p), nil }

func TestWorkersStartOneAfterAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var begun atomic.Int32
		lookup, release := newMemoryCatalog(), make(chan struct{})
		lookup.wait = func(context.Context) {
			begun.Add(1)
			<-release
		}
		w := newPacketWorkers(t.Context(), newServer(t, lookup), 0)
		defer w.finish()
		defer close(release)
		add := func() {
			w.add(&postponedQuery{socket: &packetSocket{conn: discardingConn{}}, query: packedQuery(t, 1, "slow.service.consul", "A")})
		}
		expect := func(want int32, when string) {
			synctest.Wait()
			if got := begun.Load(); got != want {
				t.Errorf("%d queries have begun %s, want %d", got, when, want)
			}
		}
		w.running, w.starting, w.free = 1, 1, 1 // the first worker has not been scheduled yet
		for range 3 {
			add()
		}
		expect(0, "before the first worker")
		w.group.Go(w.work)
		expect(3, "after the first worker")
		add()
		expect(4, "after a later query")
	})
}

// congestedIO is a batchIO whose socket has a full send buffer whenever a reader writes to it.
type congestedIO struct{ batchIO }

func (congestedIO) write(batch []packet) []packet { return batch }

func TestWorkersSendRepliesThatWouldMakeAReaderWait(t *testing.T) {
	packets, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer packets.Close()
	counted := new(effects)
	s := newServer(t, newMemoryCatalog(), counted.record, func(c *Config) { c.PacketConns = []net.PacketConn{packets} })
	servers, workers, err := s.packetServers(t.Context(), t.Context())
	if err != nil {
		t.Fatal(err)
	}
	r := &packetReader{packetServer: servers[0], io: congestedIO{servers[0].socket.newBatchIO()}}
	defer r.close()
	c := newCountingClient(t, packets.LocalAddr().String())
	for _, name := range []string{"host.node.consul", "slow.service.consul"} {
		c.send(name)
		if _, err := r.serveBatch(true); err != nil {
			t.Fatal(err)
		}
	}
	workers.finish()
	c.receiveUntil(0)
	c.receive(time.Millisecond) // the workers have ended, so a further reply would be queued
	if got := counted.measured.Load(); got != 2 {
		t.Errorf("%d queries were measured, want 2", got)
	}
}

// Both implementations of batchIO deliver whole packets, and reply from the address that received
// the query. A reply that cannot be sent does not affect the replies after it.
func TestBatchIO(t *testing.T) {
	testenv.RequireLoopback(t, "127.0.0.3")
	for kind, open := range map[string]func(*packetSocket) batchIO{
		"default": (*packetSocket).newBatchIO,
		"single":  func(p *packetSocket) batchIO { return newSingleIO(p) },
	} {
		for _, listen := range [][2]string{{"udp4", "0.0.0.0:0"}, {"udp", ":0"}} {
			t.Run(kind+" "+listen[0], func(t *testing.T) {
				conn, err := net.ListenPacket(listen[0], listen[1])
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
				socket, err := newPacketSocket(conn, slog.New(slog.DiscardHandler))
				if err != nil {
					t.Fatal(err)
				}
				io := open(socket)
				defer io.close()

				const unsendable, unanswered = "unsendable", ""
				queries := []string{"first", unsendable, strings.Repeat("large", 12000), unanswered}
				for i := range udpBatchSize {
					queries = append(queries, fmt.Sprint(i))
				}
				var clients []net.Conn
				for i, query := range queries { // a connected socket accepts replies from one address only
					c := newCountingClient(t, fmt.Sprintf("127.0.0.%d:%d", 1+i/2%3, conn.LocalAddr().(*net.UDPAddr).Port)).conn
					if _, err := c.Write([]byte(query)); err != nil {
						t.Fatal(err)
					}
					clients = append(clients, c)
				}
				for seen := 0; seen < len(queries); {
					batch, _, err := io.read(true)
					if err != nil {
						t.Fatal(err)
					}
					for i := range batch {
						p := &batch[i]
						p.reply = append(p.reply[:0], p.query...)
						if string(p.query) == unsendable {
							p.reply = make([]byte, maxUDPQuery+1)
						}
						if !p.from.host().IsLoopback() {
							t.Errorf("the sender is %v", p.from.host())
						}
						if len(p.query) == 2 { // send some replies as a worker does
							socket.write(p.reply, &p.from)
							p.reply = nil
						}
					}
					io.write(batch)
					seen += len(batch)
				}
				for i, c := range clients {
					if queries[i] == unsendable || queries[i] == unanswered {
						continue
					}
					reply := make([]byte, maxUDPQuery)
					c.SetReadDeadline(time.Now().Add(time.Minute))
					if n, err := c.Read(reply); err != nil || string(reply[:n]) != queries[i] {
						t.Errorf("client %d got %d bytes and the error %v, want its own %d bytes", i, n, err, len(queries[i]))
					}
				}
			})
		}
	}
}
