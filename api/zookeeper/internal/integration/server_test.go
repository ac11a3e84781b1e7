package integration_test

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/api/zookeeper"
	"github.com/muster-sd/muster/api/zookeeper/internal/jute"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/kv/znode"
)

func TestRequests(t *testing.T) {
	withServer(t, func(t *testing.T, f *fixture) {
		c := f.connect()
		c.call(fields{jute.Create2, "/a", nil, open, persistent}, znode.OK, "/a", int64(2), int64(2))
		c.call(get("/a"), znode.OK, nil)
		c.do(set("/a", ""))
		c.call(get("/a"), znode.OK, "")
		c.call(create("/a/n-", ephemeral|sequential), znode.OK, "/a/n-0000000000")
		c.call(fields{jute.GetChildren, "/", false}, znode.OK, 2, "a", "zookeeper")
		c.call(fields{jute.GetAllChildrenNumber, "/"}, znode.OK, 5)
		c.call(fields{jute.GetEphemerals, "/a"}, znode.OK, 1, "/a/n-0000000000")
		c.call(fields{jute.GetACL, "/a"}, znode.OK, open)
		c.call(create("/b", 7), znode.BadArguments)
		c.call(create("/b", withTTL), znode.BadArguments)
		c.call(fields{jute.Create, "/b", "", znode.ACL{}, persistent}, znode.InvalidACL)
		c.call(fields{jute.Reconfig}, znode.ReconfigDisabled)
		c.call(multi(jute.Multi), znode.OK, -1, true, -1)
		c.call(multi(jute.Multi, create("/b", persistent), remove("/a"), create("/c", 7)), znode.OK,
			-1, false, 0, 0, -1, false, -111, -111, -1, false, -2, -2, -1, true, -1)
		c.call(multi(jute.MultiRead, get("/b"), get("/a")), znode.OK, -1, false, -101, -101, jute.GetData, false, 0, "")
		c.do(set("/a", strings.Repeat("x", 1_000_000)))
		c.call(multi(jute.MultiRead, slices.Repeat([]fields{get("/a")}, 10_000)...), znode.MarshallingError)
		c.call(fields{jute.Opcode(999)}, znode.Unimplemented)
		c.wantClosed()
	})
}

func TestPipelinedRequestsKeepTheirOrderAndShareEntries(t *testing.T) {
	withServer(t, func(t *testing.T, f *fixture) {
		const rounds = 20
		clients := make([]*client, 8)
		for i := range clients {
			clients[i] = f.connect()
			clients[i].do(create(fmt.Sprint("/", i), persistent))
		}
		f.entries.Store(0)
		var done sync.WaitGroup
		for i, c := range clients {
			path := fmt.Sprint("/", i)
			var requests []fields
			for n := range rounds {
				requests = append(requests, create(path, 7), create(path+"/", sequential), remove(path), set(path, fmt.Sprint(n)), get(path))
			}
			c.send(requests...)
			done.Go(func() {
				for n := range rounds {
					c.receive(znode.BadArguments)
					c.receive(znode.OK, fmt.Sprintf("%s/%010d", path, n))
					c.receive(znode.NotEmpty)
					c.receive(znode.OK)
					c.receive(znode.OK, fmt.Sprint(n))
				}
			})
		}
		done.Wait()
		if got := int(f.entries.Load()); got >= rounds*len(clients) {
			t.Errorf("%d log entries for %d batches", got, rounds*len(clients))
		}
	})
}

func TestWatches(t *testing.T) {
	for name, test := range map[string]struct {
		watches []fields
		want    []string
	}{
		"data":       {[]fields{{jute.GetData, "/a", true}}, []string{"changed /a"}},
		"exists":     {[]fields{{jute.Exists, "/a", true}}, []string{"changed /a"}},
		"children":   {[]fields{{jute.GetChildren2, "/a", true}}, []string{"children /a"}},
		"persistent": {[]fields{{jute.AddWatch, "/a", 0}}, []string{"children /a", "changed /a", "children /a", "deleted /a"}},
		"recursive and overlapping": {
			[]fields{{jute.AddWatch, "/", 1}, {jute.AddWatch, "/a", 1}, {jute.Exists, "/a", true}},
			[]string{"created /a/b", "changed /a", "deleted /a/b", "deleted /a"},
		},
		"removed": {[]fields{{jute.AddWatch, "/a", 1}, {jute.CheckWatches, "/a", 3}, {jute.RemoveWatches, "/a", 3}}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			withServer(t, func(t *testing.T, f *fixture) {
				writer, c := f.connect(), f.connect()
				writer.do(create("/a", persistent))
				c.do(test.watches...)
				writer.do(multi(jute.Multi, create("/a/b", persistent), set("/a", "x"), remove("/a/b")), remove("/a"))
				c.call(get("/a"), znode.NoNode)
				if !slices.Equal(c.events, test.want) {
					t.Errorf("events before the new data: %q, want %q", c.events, test.want)
				}
				c.Close()
				synctest.Wait()
				if n := f.server.Metrics()["muster.zookeeper.watches"]; n != 0 {
					t.Errorf("%v watches outlived their connection", n)
				}
			})
		})
	}
}

func TestResumingASession(t *testing.T) {
	withServer(t, func(t *testing.T, f *fixture) {
		old, other := f.connect(), f.connect()
		old.do(create("/same", ephemeral), create("/changed", persistent), create("/gone", persistent))
		other.do(set("/changed", "x"), remove("/gone"), create("/new", persistent))
		if c := f.resume(&client{session: old.session, password: "wrong"}); c.timeout != 0 || c.session != 0 {
			t.Errorf("a wrong password got session %d", c.session)
		}
		c := f.resume(old)
		if c.session != old.session || c.timeout != sessionTimeout {
			t.Fatalf("session %d with timeout %v", c.session, c.timeout)
		}
		old.wantClosed()
		c.do(fields{jute.SetWatches2, old.zxid, 3, "/same", "/changed", "/gone", 1, "/new", 1, "/", 1, "/changed", 0})
		c.wantEvents("changed /changed", "deleted /gone", "created /new", "children /")
		other.do(set("/same", "x"), set("/changed", "y"))
		c.wantEvents("changed /same", "changed /changed")
		c.do(fields{jute.CloseSession})
		c.wantClosed()
		other.call(get("/same"), znode.NoNode)
		if f.resume(c).session != 0 {
			t.Error("a closed session was resumed")
		}
	})
}

func TestOnlyActiveClientsAreRenewed(t *testing.T) {
	withServer(t, func(t *testing.T, f *fixture) {
		silent, active := f.connect(), f.connect()
		for range 30 {
			active.do(fields{jute.Ping})
			time.Sleep(time.Second)
		}
		if got := f.renewals.Load(); got != 30 {
			t.Errorf("%d renewals for 30 pings", got)
		}
		silent.wantClosed()
	})
}

func TestPartitionedServerStopsAnswering(t *testing.T) {
	withServer(t, func(t *testing.T, f *fixture) {
		began := time.Now()
		reader, writer, late := f.connect(), f.connect(), f.dial()
		f.partitioned.Store(true)
		reader.do(get("/"))
		writer.send(set("/", "x"))
		late.Write(frame(0, int64(0), 30_000, reader.session, reader.password))
		time.Sleep(sessionTimeout / 4)
		reader.send(fields{jute.Ping})
		for _, c := range []*client{reader, writer, late} {
			c.wantClosed()
		}
		if took := time.Since(began); took >= sessionTimeout {
			t.Errorf("clients learned of the partition after %v", took)
		}
	})
}

// A write must not take effect after its connection has closed. The client treats the write as
// failed by then, and other clients may act on that.
func TestWriteEndsBeforeItsConnection(t *testing.T) {
	for _, moved := range []bool{false, true} {
		withServer(t, func(t *testing.T, f *fixture) {
			c := f.connect()
			f.partitioned.Store(true)
			c.send(create("/late", persistent))
			synctest.Wait()
			if f.partitioned.Store(false); moved {
				f.resume(c)
			}
			c.wantClosed()
			if synctest.Wait(); f.writing.Load() != 0 {
				t.Errorf("moved: %t: the write is still pending", moved)
			}
		})
	}
}

func TestResumedSessionsAreNotAbandoned(t *testing.T) {
	withServer(t, func(t *testing.T, f *fixture) {
		c := f.connect()
		for range 2100 {
			c.Close()
			c = f.resume(c)
		}
		synctest.Wait()
		f.connect().do(get("/"))
	})
}

func TestLargeRepliesAndEventsKeepTheirOrder(t *testing.T) {
	var budget *memory.Budget
	withServer(t, func(t *testing.T, f *fixture) {
		writer, watcher, data := f.connect(), f.connect(), strings.Repeat("x", 100_000)
		writer.do(create("/a", 0))
		watcher.do(fields{jute.AddWatch, "/a", 1})
		var creates []fields
		for i := range 2000 {
			creates = append(creates, create(fmt.Sprintf("/a/%050d", i), 0))
		}
		writer.do(set("/a", data), multi(jute.Multi, creates...))
		watcher.send(get("/"), get("/a"), fields{jute.GetChildren, "/a", false}, get("/"))
		watcher.receive(znode.OK)
		watcher.receive(znode.OK, data)
		watcher.receive(znode.OK, 2000, fmt.Sprintf("%050d", 0))
		watcher.receive(znode.OK)
		if synctest.Wait(); len(watcher.events) != 2001 || budget.Usage().Bytes != 0 {
			t.Errorf("got %d events, and %+v", len(watcher.events), budget.Usage())
		}
	}, func(c *zookeeper.Config) {
		budget = memory.NewBudget(func() int64 { return 1 << 20 })
		c.Budget, c.MaxRequestBytes = budget, 1<<20
	})
}

func TestAbandonedSessionsAreLimited(t *testing.T) {
	withServer(t, func(t *testing.T, f *fixture) {
		var last *client
		for range 2000 {
			last = f.connect()
			last.Close()
		}
		synctest.Wait()
		refused := f.dial()
		refused.Write(frame(0, int64(0), 30_000, int64(0), ""))
		refused.wantClosed()
		f.resume(last).do(get("/"))
		time.Sleep(sessionTimeout)
		f.connect().do(get("/"))
	})
}

func TestReplacedStateClosesConnections(t *testing.T) {
	withServer(t, func(t *testing.T, f *fixture) {
		c := f.connect()
		began := time.Now()
		f.server.Replaced(f.tree)
		if c.wantClosed(); time.Since(began) > 0 {
			t.Errorf("the connection was closed only after %v", time.Since(began))
		}
		f.resume(c).do(get("/"))
	})
}

func TestSlowWatcherDoesNotDelayWrites(t *testing.T) {
	withServer(t, func(t *testing.T, f *fixture) {
		slow, writer := f.connect(), f.connect()
		slow.do(fields{jute.AddWatch, "/", 1})
		path := "/" + strings.Repeat("p", 900_000)
		writer.do(create(path, persistent))
		began := time.Now()
		// Fill the slow client's queue with a single change. With several changes, a goroutine
		// could wait for a mutex, which would stop the fake clock.
		synctest.Wait()
		f.server.Changed(f.tree, slices.Repeat([]znode.Event{{Type: znode.DataChanged, Path: path}}, 20))
		writer.do(set("/", "x"))
		slow.wantClosed()
		synctest.Wait()
		if took := time.Since(began); took > time.Millisecond || !strings.Contains(f.log.String(), "watch events unread") {
			t.Errorf("the write took %v; log: %s", took, f.log.String())
		}
	})
}

func TestBadFramesCostOnlyTheirConnection(t *testing.T) {
	for name, bad := range map[string][]byte{
		"oversized":       {0x00, 0x10, 0x00, 0x01},
		"negative length": {0xff, 0xff, 0xff, 0xfe},
		"empty":           frame(),
		"never completed": frame(1, jute.Ping)[:9],
		"long string":     frame(1, jute.GetData, 1<<31-1),
		"long list":       frame(1, jute.SetWatches, int64(0), 1<<31-1),
		"nested multi":    frame(1, jute.Multi, jute.Multi, false, -1),
	} {
		t.Run(name, func(t *testing.T) {
			withServer(t, func(t *testing.T, f *fixture) {
				established := f.connect()
				for _, c := range []*client{established, nil} {
					if c == nil {
						c = f.dial()
					}
					c.Write(bad)
					c.wantClosed()
				}
				f.resume(established).do(create("/a", ephemeral))
			})
		})
	}
}

func TestZnodeACLs(t *testing.T) {
	withServer(t, func(t *testing.T, f *fixture) {
		owner, other := f.connect(), f.connect()
		private := fields{jute.Create, "/a", "", znode.ACL{{Perms: znode.PermAll, Scheme: "auth"}}, persistent}
		other.do(fields{jute.AddWatch, "/", 1})
		owner.call(private, znode.InvalidACL)
		owner.do(digest("super:test"), private, set("/a", "x"))
		owner.call(fields{jute.GetACL, "/a"}, znode.OK, 1, 31, "digest", "super:D/InIHSb7yEEbrWz8b9l71RjZJU=")
		owner.call(fields{jute.WhoAmI}, znode.OK, 1, "digest", "super")
		other.do(digest("super:wrong"), fields{jute.Exists, "/a", false})
		for _, r := range []fields{get("/a"), set("/a", ""), create("/a/b", persistent), {jute.GetACL, "/a"}, {jute.SetACL, "/a", open, -1}} {
			other.call(r, znode.NoAuth)
		}
		other.wantEvents()
		began := time.Now()
		other.call(fields{jute.SASL, "\x60Kerberos"}, znode.AuthFailed)
		if took := time.Since(began); took != 250*time.Millisecond { // kazoo can miss an immediate refusal
			t.Errorf("the login was refused after %v, want 250ms", took)
		}
		other.wantClosed()
	})
}

func TestFourLetterWords(t *testing.T) {
	withServer(t, func(t *testing.T, f *fixture) {
		f.connect().do(create("/secret", ephemeral))
		for word, want := range map[string]string{
			"ruok": "imok", "isro": "rw", "envi": "zookeeper.version=3.8.0-muster", "conf": "maxSessionTimeout=12000\n",
			"srvr": "Zxid: 0x2\nMode: leader\nNode count: 5\n", "stat": "Clients:\n", "mntr": "zk_ephemerals_count\t1\n",
			"dump": "dump is not supported",
		} {
			c := f.dial()
			io.WriteString(c, word+"\n")
			if got, _ := io.ReadAll(c); !strings.Contains(string(got), want) {
				t.Errorf("%s: %q, want %q", word, got, want)
			}
		}
	})
}
