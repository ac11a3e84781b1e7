package api

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode"
)

// requestPath returns the path of a request, still escaped.
//
// It does not clean up slashes and dots in names. A cleaned path would name a different key, and
// the client would write to the wrong key. The only exception is that repeated slashes directly
// before and after "v1" count as one. Many clients end the agent's address with a slash, and no
// name can appear at those positions.
func requestPath(u *url.URL) string {
	escaped := u.EscapedPath()
	if !strings.HasPrefix(escaped, "//") && !strings.HasPrefix(escaped, "/v1//") {
		return escaped
	}
	rest, ok := strings.CutPrefix(strings.TrimLeft(escaped, "/"), "v1/")
	if !ok {
		return escaped
	}
	return "/v1/" + strings.TrimLeft(rest, "/")
}

// lacksSlash reports whether an API path would match a route if a slash were appended, as "/v1/kv"
// would.
func (h *Handler) lacksSlash(path string) bool {
	rt, _ := h.match(path + "/")
	return rt != nil && strings.HasPrefix(path, "/v1/")
}

// addSlash redirects a request to the same path with a trailing slash. It must be used only for
// reads. Redirecting a recursive delete from /v1/kv to /v1/kv/ would delete every key.
func addSlash(w http.ResponseWriter, r *http.Request, path string) {
	path += "/"
	if r.URL.RawQuery != "" {
		path += "?" + r.URL.RawQuery
	}
	w.Header().Set("Location", path)
	w.WriteHeader(http.StatusTemporaryRedirect)
}

// reads reports whether an HTTP method is safe, which means that it changes nothing (RFC 9110,
// section 9.2.1).
func reads(method string) bool {
	return method == http.MethodGet || method == http.MethodHead || method == http.MethodOptions
}

// blocked reports whether the configuration blocks a path, however the client
// escaped it.
func (h *Handler) blocked(path string) bool {
	if len(h.Config.BlockEndpoints) == 0 {
		return false
	}
	plain, err := url.PathUnescape(path)
	return err != nil || slices.ContainsFunc(h.Config.BlockEndpoints, func(prefix string) bool { return strings.HasPrefix(plain, prefix) })
}

func unprintable(c rune) bool { return !unicode.IsPrint(c) }

// describeUnprintable returns an error message that identifies the first unprintable character of a
// request path. It looks in rest, the variable part of the path, and then in the whole path.
func describeUnprintable(u *url.URL, rest string) string {
	name, err := url.PathUnescape(rest)
	if err != nil || !strings.ContainsFunc(name, unprintable) {
		name = u.Path
	}
	place := 0
	for _, c := range name {
		if place++; unprintable(c) {
			return fmt.Sprintf("Character %d of %q is %U, which is not printable", place, name, c)
		}
	}
	return ""
}
