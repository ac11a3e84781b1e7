// Package ui serves the embedded files of the Web UI with their security and caching headers.
// The UI reads its data from the HTTP API like any other client.
package ui

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"
)

// files holds the Web UI's files. They are served unmodified, without a build step.
//
//go:embed page
var files embed.FS

// kinds maps file extensions to content types, which the host's MIME table may lack.
var kinds = map[string]string{
	".html": "text/html; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".svg":  "image/svg+xml",
	".txt":  "text/plain; charset=utf-8",
}

// policy is the Content-Security-Policy header. It restricts the UI to its own files and this
// agent, and prevents names, check output and values from being interpreted as markup or code.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// Page serves the Web UI. Create one with [New].
type Page struct{ files map[string]*file }

// file is the response for one path, prepared on first use.
type file struct {
	once          sync.Once
	plain, zipped []byte
	kind, tag     string
}

// New returns a Page that serves the embedded files.
func New() *Page {
	p := &Page{map[string]*file{}}
	// Reading embedded files cannot fail.
	_ = fs.WalkDir(files, "page", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			p.files[strings.TrimPrefix(name, "page/")] = &file{}
		}
		return err
	})
	return p
}

// Serve responds with one file of the UI. at is the UI's base path, and rest is the request's path
// below it. The response is compressed with gzip if zip is set. A path that is not a file is
// redirected to a client-side route, so that bookmarks of the Consul UI work.
func (p *Page) Serve(w http.ResponseWriter, r *http.Request, at, rest string, zip bool) {
	if rest == "" {
		rest = "index.html"
	}
	header := w.Header()
	header.Set("Cache-Control", "no-cache")
	f, ok := p.files[rest]
	if !ok {
		header.Set("Location", at+"#/"+rest)
		w.WriteHeader(http.StatusFound)
		return
	}
	f.once.Do(func() { f.prepare(rest) })
	header.Set("Content-Type", f.kind)
	header.Set("Content-Security-Policy", policy)
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("X-Frame-Options", "DENY")
	header.Set("Referrer-Policy", "no-referrer")
	header.Set("Cross-Origin-Opener-Policy", "same-origin")
	header.Set("Vary", "Accept-Encoding")
	header.Set("ETag", f.tag)
	body := f.plain
	if zip {
		header.Set("Content-Encoding", "gzip")
		body = f.zipped
	}
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(body))
}

// prepare reads and compresses the named file.
func (f *file) prepare(name string) {
	f.plain, _ = files.ReadFile("page/" + name)
	f.kind = kinds[path.Ext(name)]
	// The ETag is weak because the plain and the compressed response share it.
	sum := sha256.Sum256(f.plain)
	f.tag = `W/"` + hex.EncodeToString(sum[:12]) + `"`
	var out bytes.Buffer
	// The level is valid, and writing to memory cannot fail.
	z, _ := gzip.NewWriterLevel(&out, gzip.BestCompression)
	_, _ = z.Write(f.plain)
	_ = z.Close()
	f.zipped = out.Bytes()
}
