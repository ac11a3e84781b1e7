package ui_test

import (
	"encoding/base64"
	"fmt"
	"io"
	"log"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/muster-sd/muster/agent/agenttest"
)

func browseStores(t *testing.T, b *browser) {
	a := agenttest.Start(t, agenttest.Etcd(), agenttest.ZooKeeper(), agenttest.HCL(`ui_config { enabled = true } etcd { max_txn_ops = 1000 }`))
	t.Cleanup(func() { b.call("Page.navigate", map[string]any{"url": "about:blank"}) })

	b.run(t, "etcd", func(t *testing.T) {
		put := func(key, value string) string {
			encode := base64.StdEncoding.EncodeToString
			return fmt.Sprintf(`{"key": %q, "value": %q, "lease": -2}`, encode([]byte(key)), encode([]byte(value)))
		}
		a.PostEtcd(t, "/v3/lease/grant", `{"ID": -2, "TTL": 3600}`)
		a.PostEtcd(t, "/v3/kv/put", put("/bin\xff&\x00", "\x00\xfe"))
		a.PostEtcd(t, "/v3/kv/put", put(markup, markup))
		b.call("Page.navigate", map[string]any{"url": a.URL("/ui/#/keys")})
		b.click(".choice button", "etcd")
		b.until(`one('tr', 'fffffffffffffffe1h2') && !one('.choice button', 'ZooKeeper')`)
		b.click(".rows a", "<img")
		b.until(`one('h1', '<img') && one('pre.value', '<script>') && !one('img')`)
		b.click(".rows a", `/bin\xff&\x00`)
		b.until(`one('pre.value', '00 fe') && one('.rows a[aria-current]', '/bin')`)

		var puts []string
		for i := range 1000 {
			puts = append(puts, `{"request_put": `+put(fmt.Sprintf("pod/%03d", i), "")+"}")
		}
		a.PostEtcd(t, "/v3/kv/txn", `{"success": [`+strings.Join(puts, ",")+"]}")
		b.click(".pages button", "Next")
		b.until(`all('.rows a').length === 2 && one('.rows a', 'pod/999')`)
		b.fill(".search", "pod/01")
		b.until(`all('.rows a').length === 10 && !one('.pages')`)
		a.PostEtcd(t, "/v3/lease/revoke", `{"ID": -2}`)
		b.until(`one('.head', 'does not exist') && one('.empty', 'No keys have this prefix')`)
	})
	b.run(t, "ZooKeeper", func(t *testing.T) {
		conn, _, err := zk.Connect([]string{a.ZooKeeperAddr()}, time.Minute, zk.WithLogger(log.New(io.Discard, "", 0)))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := conn.Multi(
			&zk.CreateRequest{Path: "/locks", Acl: zk.WorldACL(zk.PermAll)},
			&zk.CreateRequest{Path: "/locks/<img src=x>?#", Data: []byte(markup), Acl: zk.WorldACL(zk.PermRead), Flags: zk.FlagEphemeral},
		); err != nil {
			t.Fatal(err)
		}
		session := fmt.Sprintf("%#x", conn.SessionID())
		b.call("Page.reload", nil)
		b.click(".choice button", "ZooKeeper")
		b.until(fmt.Sprintf(`one('tbody th', %q)`, session))
		b.click(".rows a", "locks")
		b.click(".rows a", "<img")
		b.until(fmt.Sprintf(`one('pre.value', '<script>') && one('.facts a', %q) && one('.facts', 'world:anyone:r') && !one('img')`, session))
		conn.Close()
		b.until(`one('.head', 'does not exist') && one('.empty', 'No children')`)
		b.click(".bar a", "Up")
		b.until(`one('.rows a', 'zookeeper')`)
		b.fill(".search", "/zookeeper/")
		b.until(`one('.rows a', 'quota')`)
	})
}
