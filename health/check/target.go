package check

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strconv"
	"strings"

	"github.com/muster-sd/muster/internal/text/wording"
)

// TargetFault explains why the check's target is malformed, so that every run must fail. key is the
// configuration key that holds the target, such as "http". fault is empty if the target is
// well-formed.
//
// The agent accepts such a check anyway, as Consul does, because the client that registers it may
// not be waiting for it to pass.
func (d *Definition) TargetFault() (key, fault string) {
	switch kind := d.Kind(); kind {
	case HTTP:
		return kind, urlFault(bracketHost(d.HTTP))
	case TCP, UDP, H2Ping:
		address := map[string]string{TCP: d.TCP, UDP: d.UDP, H2Ping: d.H2PING}[kind]
		return kind, addressFault(address, address)
	case GRPC:
		address, _, _ := strings.Cut(d.GRPC, "/")
		if strings.Contains(d.GRPC, "://") {
			address = d.GRPC
		}
		return kind, addressFault(d.GRPC, address)
	}
	return "", ""
}

// MethodFault says why the method of an HTTP check is probably a mistake, or returns "". The
// method is sent as written, because methods are case-sensitive (RFC 9110, section 9.1).
func (d *Definition) MethodFault() string {
	upper := strings.ToUpper(d.Method)
	if d.Kind() != HTTP || d.Method == upper {
		return ""
	}
	return fmt.Sprintf("= %q is not in upper case, so the check will fail with most servers: use %q", shorten(d.Method), shorten(upper))
}

// hostPort returns the host and port of the check's target, or "" if it has none.
func (d *Definition) hostPort() string {
	if d.Kind() != HTTP {
		address, _, _ := strings.Cut(cmp.Or(d.GRPC, d.TCP, d.UDP, d.H2PING), "/")
		return address
	}
	if u, err := url.Parse(bracketHost(d.HTTP)); err == nil && u.Host != "" {
		return urlHostPort(u)
	}
	return ""
}

func urlHostPort(u *url.URL) string {
	port := "80"
	if u.Scheme == "https" {
		port = "443"
	}
	return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port))
}

// TargetsLoopback reports whether the check's target is the local host, judging by how the target
// is written: a loopback or unspecified address, localhost, or an empty host.
func (d *Definition) TargetsLoopback() bool {
	host, _, err := net.SplitHostPort(d.hostPort())
	if err != nil {
		return false
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.Unmap().IsLoopback() || ip.Unmap().IsUnspecified()
	}
	return host == "" || strings.HasSuffix("."+strings.ToLower(strings.TrimSuffix(host, ".")), ".localhost")
}

// addressFault explains why address is not a valid host and port, or returns "" if it is valid.
// written is the target as it appears in the definition, which the explanation quotes without any
// password.
func addressFault(written, address string) string {
	fault := hostPortFault(address)
	if fault == "" {
		return ""
	}
	if shown, found := hidePassword(written); found {
		return fmt.Sprintf("= %q must be a host and a port, without a scheme, user name or password", shorten(shown))
	}
	return fmt.Sprintf("= %q %s", shorten(written), fault)
}

// reasonOf returns the message of the error that err wraps, or of err itself if it wraps none. For
// a URL error, that omits the URL.
func reasonOf(err error) string {
	if inner := errors.Unwrap(err); inner != nil {
		return inner.Error()
	}
	return err.Error()
}

// bracketHost repairs two mistakes of tools that build a URL from an address and a port. It adds
// the missing brackets around an IPv6 address, and removes brackets around an IPv4 address.
func bracketHost(text string) string {
	scheme, rest, _ := strings.Cut(text, "://")
	end := strings.IndexAny(rest+"/", "/?#")
	start, colon := strings.LastIndex(rest[:end], "@")+1, strings.LastIndex(rest[:end], ":")
	if inside, after, closed := strings.Cut(rest[start:end], "]"); closed {
		host, opened := strings.CutPrefix(inside, "[")
		if ip, _ := netip.ParseAddr(host); opened && ip.Is4() && (after == "" || after[0] == ':') {
			return scheme + "://" + rest[:start] + host + after + rest[end:]
		}
	}
	if colon < start {
		return text
	}
	if ip, err := netip.ParseAddr(rest[start:colon]); err != nil || !ip.Is6() {
		return text
	}
	return scheme + "://" + rest[:start] + "[" + rest[start:colon] + "]" + rest[colon:]
}

// urlFault says why no HTTP check can request a URL, or returns "". It quotes no credential.
func urlFault(text string) string {
	fault := quotingURLFault(text)
	shown, _ := hidePassword(hideCredentials(text, text))
	if fault == "" || shown == text {
		return fault
	}
	return cmp.Or(quotingURLFault(shown), "is not a valid URL: percent-encode the special characters in its password, such as %2F for /")
}

// quotingURLFault is like urlFault, but may quote any part of the URL.
func quotingURLFault(text string) string {
	lower := strings.ToLower(text)
	if !strings.HasPrefix(lower, "http://") && !strings.HasPrefix(lower, "https://") {
		switch {
		case strings.Contains(text, "@"):
			return "must begin with http:// or https://"
		case strings.Contains(text, "://"):
			return fmt.Sprintf("must begin with http:// or https://, but is %q", shorten(text))
		}
		return fmt.Sprintf("must begin with http:// or https://, as in %q, but is %q", exampleURL(text), shorten(text))
	}
	u, err := url.Parse(text)
	if err != nil {
		return "is not a valid URL: " + reasonOf(err)
	}
	if u.Hostname() == "" {
		return fmt.Sprintf("has no host in %q", shorten(u.Redacted()))
	}
	if port := u.Port(); port != "" && !isPort(port) {
		return fmt.Sprintf("has the port %q, which is not between 1 and %d", shorten(port), MaxPort)
	}
	return ""
}

// exampleHost and examplePort complete a malformed target when an error message shows an example of
// a valid one.
const exampleHost, examplePort = "localhost", "8080"

// exampleURL returns a valid URL that resembles a target without a scheme.
func exampleURL(text string) string {
	const origin = "http://" + exampleHost + ":" + examplePort
	text = shorten(strings.TrimPrefix(text, "//"))
	example := "http://" + text
	switch {
	case strings.HasPrefix(text, "/"):
		example = origin + text
	case strings.HasPrefix(text, ":"):
		example = "http://" + exampleHost + text
	}
	if quotingURLFault(example) != "" {
		return origin + "/health"
	}
	return example
}

// exampleAddress returns a valid host and port that resemble a target without a scheme.
func exampleAddress(text string) string {
	text, _, _ = strings.Cut(text, "/")
	host, port, err := net.SplitHostPort(text)
	switch {
	case isPort(text):
		port = text
	case err != nil:
		host = text
	}
	if host == "" || strings.ContainsAny(host, " ,[]") {
		host = exampleHost
	}
	if !isPort(port) {
		port = examplePort
	}
	return net.JoinHostPort(shorten(host), port)
}

// hostPortFault explains why address is not a valid host and port, or returns "" if it is valid.
func hostPortFault(address string) string {
	if _, after, ok := strings.Cut(address, "://"); ok {
		return fmt.Sprintf("must be a host and a port without a scheme, as in %q", exampleAddress(after))
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		if _, err := netip.ParseAddr(address); err == nil || !strings.ContainsAny(address, ":[]") {
			return fmt.Sprintf("has no port: specify a host and a port, as in %q", exampleAddress(address))
		}
		return `must be a host and a port, as in "127.0.0.1:8080" or "[::1]:8080"`
	}
	if strings.ContainsAny(host, "/ ,") {
		return fmt.Sprintf("has the host %q, which is neither an IP address nor a name", shorten(host))
	}
	if _, err := strconv.Atoi(port); err != nil {
		// A port can also be given as a service name, such as "http".
		if _, err := net.LookupPort("tcp", port); err == nil && port != "" {
			return ""
		}
	}
	if !isPort(port) {
		return fmt.Sprintf("has the port %q, which is not between 1 and %d", shorten(port), MaxPort)
	}
	return ""
}

func isPort(text string) bool {
	n, err := strconv.Atoi(text)
	return err == nil && n >= 1 && n <= MaxPort
}

// shorten truncates a string for quoting it in an error message.
func shorten(text string) string { return wording.Shorten(text, maxQuoted, "…") }
