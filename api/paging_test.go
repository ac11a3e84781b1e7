package api

import (
	"net/http"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog/acl"
)

func TestStoreViewsRejectBadInput(t *testing.T) {
	g := newGuarded(t)
	for path, want := range map[string]string{
		"etcd/keys?limit=0":           `Invalid limit "0"`,
		"etcd/keys?at=1":              "point-in-time",
		"etcd/key":                    "Missing parameter: key",
		"etcd/key?key=a&revision=-1":  `Invalid revision "-1"`,
		"etcd/key?key=a&revision=9":   "revisions 1 to 1 are available",
		"etcd/leases?after=xyz":       `Invalid after "xyz"`,
		"zookeeper/node":              "Missing parameter: path",
		"zookeeper/children?limit=x":  `Invalid limit "x"`,
		"zookeeper/sessions?after=-1": `Invalid after "-1"`,
	} {
		if w := g.ask(root, "GET /v1/"+path, ""); w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s: got %d %s, want 400 with %q", path, w.Code, w.Body, want)
		}
	}
}

func TestExplainCoversStores(t *testing.T) {
	g := newGuarded(t)
	token := g.grant(allow(acl.EtcdKey, "/a", acl.Read), allow(acl.Znode, "/b", acl.Read))
	for query, want := range map[string]string{"etcd_key&name=/a": "true", "etcd_key&name=/b": "false", "znode&name=/a": "false", "znode&name=/b": "true"} {
		if got := g.ask(token, "GET /v1/acl/explain?access=read&resource="+query, "").Body.String(); !strings.Contains(got, `"Allowed":`+want) {
			t.Errorf("%s: got %s, want Allowed to be %s", query, got, want)
		}
	}
}
