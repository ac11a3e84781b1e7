package api

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/iotest"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/imports"
	"github.com/muster-sd/muster/kv/znode"
)

func TestImportNeedsManagementToken(t *testing.T) {
	g := newGuarded(t)
	almost := g.grant(everythingBut(allow(acl.Key, "a", acl.Write))...)
	for path, cmd := range map[string]any{"/v1/etcd/import": &etcd.Import{}, "/v1/zookeeper/import": &znode.Import{}} {
		for token, want := range map[string]int{"": http.StatusForbidden, almost: http.StatusForbidden, root: http.StatusRequestEntityTooLarge} {
			w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPut, path+"?token="+token, iotest.ErrReader(errors.New("the body was read")))
			r.ContentLength = 2 * imports.MaxBatchBytes
			if g.http.ServeHTTP(w, r); w.Code != want {
				t.Errorf("PUT %s with token %q: got %d %s, want %d", path, token, w.Code, w.Body, want)
			}
			if w := g.ask(token, "GET "+path, ""); (w.Code == http.StatusOK) != (token == root) {
				t.Errorf("GET %s with token %q: got %d %s", path, token, w.Code, w.Body)
			}
			if refusal := g.rights.Write(g.View(), token, cmd); (refusal == nil) != (token == root) {
				t.Errorf("%T with token %q: the leader returns %+v", cmd, token, refusal)
			}
		}
	}
}
