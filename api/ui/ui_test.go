package ui

import (
	"io/fs"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"
)

// maxSent is the budget for the compressed size of the whole UI.
const maxSent = 250 << 10

func get(t *testing.T, p *Page, rest string, zip bool, header ...string) *httptest.ResponseRecorder {
	t.Helper()
	r := httptest.NewRequest(http.MethodGet, "/ui/"+rest, nil)
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	p.Serve(w, r, "/ui/", rest, zip)
	return w
}

// TestFiles requests every embedded file.
func TestFiles(t *testing.T) {
	p, sent := New(), 0
	err := fs.WalkDir(files, "page", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		rest := strings.TrimPrefix(name, "page/")
		w := get(t, p, rest, true)
		if w.Code != http.StatusOK || w.Header().Get("Content-Encoding") != "gzip" {
			t.Errorf("%s: got %d %v", rest, w.Code, w.Header())
		}
		if w.Header().Get("Content-Type") == "" {
			t.Errorf("%s has no content type: add the extension to kinds", path.Ext(rest))
		}
		if !strings.Contains(w.Header().Get("Content-Security-Policy"), "default-src 'none'") || w.Header().Get("X-Content-Type-Options") != "nosniff" {
			t.Errorf("%s: security headers are missing: %v", rest, w.Header())
		}
		if again := get(t, p, rest, true, "If-None-Match", w.Header().Get("ETag")); again.Code != http.StatusNotModified || again.Body.Len() > 0 {
			t.Errorf("%s is sent again: %d", rest, again.Code)
		}
		sent += w.Body.Len()
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("the page has %d compressed bytes", sent)
	if sent > maxSent {
		t.Errorf("the page has %d compressed bytes, want at most %d", sent, maxSent)
	}
}

func TestServe(t *testing.T) {
	p := New()
	if w := get(t, p, "", false); w.Code != http.StatusOK || !strings.Contains(w.Body.String(), "<!doctype html>") || w.Header().Get("Content-Encoding") != "" {
		t.Errorf("got %d %v %s", w.Code, w.Header(), w.Body)
	}
	for _, rest := range []string{"dc1/services/web", "dc1/kv/a%2Fb/edit", "nothing.js", "../../etc/passwd", "/example.com"} {
		if w := get(t, p, rest, false); w.Code != http.StatusFound || w.Header().Get("Location") != "/ui/#/"+rest {
			t.Errorf("%s: got %d %v", rest, w.Code, w.Header())
		}
	}
}
