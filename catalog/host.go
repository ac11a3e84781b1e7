package catalog

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"unicode"
)

// Limits of a host name in bytes, without a final dot (RFC 1035 §2.3.4).
const (
	maxHostName  = 253
	maxHostLabel = 63
)

// ParseAddress classifies the address of a node or an instance. It returns ip for an IP address, and two zero
// values for a valid host name. For any other text, fault completes a sentence that begins with the address:
// it says what is wrong and, if possible, what to use instead. It contains no control characters.
func ParseAddress(text string) (ip netip.Addr, fault string) {
	ip, ok := parseHost(text)
	if ok {
		return ip, ""
	}
	return netip.Addr{}, addressFault(text)
}

// parseHost reports whether text is an IP address or a host name.
func parseHost(text string) (ip netip.Addr, ok bool) {
	if isHostName(text) {
		return netip.Addr{}, true
	}
	ip, err := netip.ParseAddr(text)
	return ip, err == nil
}

// isHostName applies the rules of RFC 1123 §2.1. Like the common resolvers, it also allows underscores.
func isHostName(text string) bool {
	name := strings.TrimSuffix(text, ".")
	// A numeric last label belongs to an IPv4 address, or to a mistyped one.
	if last := name[strings.LastIndexByte(name, '.')+1:]; len(name) > maxHostName || strings.Trim(last, "0123456789") == "" {
		return false
	}
	for label := range strings.SplitSeq(name, ".") {
		if label == "" || len(label) > maxHostLabel || label[0] == '-' || label[len(label)-1] == '-' || strings.ContainsFunc(label, notInHostName) {
			return false
		}
	}
	return true
}

func notInHostName(r rune) bool {
	return r > unicode.MaxASCII || !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '-' && r != '_'
}

// addressFault describes an invalid address. It suggests a replacement only if that is valid.
func addressFault(text string) string {
	const neither = "is neither an IP address nor a valid DNS name"
	rest := strings.TrimSpace(text)
	if strings.ContainsFunc(rest, unicode.IsSpace) {
		return neither + ": it contains white space; use a single address"
	}
	_, after, scheme := strings.Cut(rest, "://")
	if scheme {
		rest = after
	}
	rest, _, slash := strings.Cut(rest, "/")
	host, port := cutPort(rest)
	if _, ok := parseHost(host); !ok || len(host) > maxHostName {
		return neither
	}
	fix := fmt.Sprintf("use %q", host)
	if port != "" {
		fix += " and set port = " + port
	}
	switch {
	case scheme:
		return "must not include a scheme: " + fix
	case port != "":
		return "must not include a port: " + fix
	case slash:
		return "must not include a path or a prefix length: " + fix
	case host != rest:
		return "must not be in brackets: " + fix
	}
	return "must not begin or end with white space: " + fix
}

// cutPort removes a port, if there is one, and the brackets around a host.
func cutPort(text string) (host, port string) {
	host = text
	if i := strings.LastIndexByte(text, ':'); i > 0 && (text[i-1] == ']' || !strings.Contains(text[:i], ":")) {
		if n, err := strconv.ParseUint(text[i+1:], 10, 16); err == nil {
			host, port = text[:i], strconv.FormatUint(n, 10)
		}
	}
	if strings.HasPrefix(host, "[") && strings.HasSuffix(host, "]") {
		host = host[1 : len(host)-1]
	}
	return host, port
}
