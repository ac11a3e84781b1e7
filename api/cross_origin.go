package api

import (
	"net/http"
	"strings"

	"github.com/muster-sd/muster/api/internal/rebinding"
)

// Any web page that a user opens can make the browser send requests to an agent on the same machine
// or network. This file rejects the two kinds of request with which a page could attack the agent
// unnoticed:
//
//   - Cross-origin writes. Before most writes, browsers send a preflight request (Fetch Standard,
//     section 3.3), and the agent allows nothing unless its configuration adds Access-Control
//     headers. But browsers send no preflight for a POST that an HTML form could have sent.
//   - DNS rebinding. After the page has loaded, the attacker makes its host name resolve to
//     127.0.0.1, so that the agent appears to be part of the page's own site. The request's Host
//     header then has that name and the agent's port. Only requests over the loopback interface are
//     checked, because no legitimate client needs a public DNS name there.
//
// Clients other than browsers are not affected, because they do not send the headers that these
// checks examine.

// trustConfiguredOrigins allows cross-origin requests from the origin that the
// Access-Control-Allow-Origin header in the agent's configuration names.
func (h *Handler) trustConfiguredOrigins() {
	for name, value := range h.Config.ResponseHeaders {
		if strings.EqualFold(name, "Access-Control-Allow-Origin") {
			h.allowAllOrigins = value == "*"
			h.allowedOrigin = value
			// Ignore the error. A value that is not a valid origin admits no page, which is also
			// how browsers treat it.
			_ = h.crossOrigin.AddTrustedOrigin(value)
		}
	}
}

// isForbiddenOrigin reports whether a request is a cross-origin form POST or a suspected DNS
// rebinding attack, from an origin that the configuration does not allow.
func (h *Handler) isForbiddenOrigin(r *http.Request) bool {
	form := r.Method == http.MethodPost && formCouldSend(r.Header.Get("Content-Type")) && h.crossOrigin.Check(r) != nil
	if !form && !rebinding.Suspect(r) {
		return false
	}
	origin := r.Header.Get("Origin")
	return !h.allowAllOrigins && (origin == "" || origin != h.allowedOrigin)
}

// formCouldSend reports whether an HTML form could send a body with the given content type.
func formCouldSend(contentType string) bool {
	kind, _, _ := strings.Cut(contentType, ";")
	switch strings.ToLower(strings.TrimSpace(kind)) {
	case "", "text/plain", "application/x-www-form-urlencoded", "multipart/form-data":
		return true
	}
	return false
}
