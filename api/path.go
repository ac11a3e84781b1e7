package api

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode"
)

// requestPath returns the path of a request, still escaped. Names in it are left
// as they are, with every slash and dot: a path that was tidied up would name
// another key, and the client would write to that. Only where the address of an
// agent ends, before and after "v1", do several slashes count as one: many write
// such an address with a slash at its end, and no name stands there.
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

// lacksSlash reports whether a path only lacks the slash before a variable that
// is left out too.
func (h *Handler) lacksSlash(path string) bool {
	rt, _ := h.match(path + "/")
	return rt != nil && strings.HasPrefix(path, "/v1/")
}

// addSlash sends a reader to the path with a slash at its end. A writer is never
// sent anywhere: to delete all that is below /v1/kv would be to delete every key.
func addSlash(w http.ResponseWriter, r *http.Request, path string) {
	path += "/"
	if r.URL.RawQuery != "" {
		path += "?" + r.URL.RawQuery
	}
	w.Header().Set("Location", path)
	w.WriteHeader(http.StatusTemporaryRedirect)
}

// reads reports whether a method changes nothing (RFC 9110, section 9.2.1).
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

// describeUnprintable names the first character that nobody can see in what the
// request names, or in all of the path.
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
