package check

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"net/url"
	"strings"
)

// hiddenPassword stands for a password, as in [url.URL.Redacted].
const hiddenPassword = "xxxxx"

// hidePassword replaces all of a target that could be a password: from the first colon after any scheme to the
// last @. It does not parse the target, because a password with unescaped characters is a common reason why that fails.
func hidePassword(target string) (shown string, found bool) {
	start, at := 0, strings.LastIndex(target, "@")
	if colon := strings.Index(target, ":"); colon >= 0 && strings.HasPrefix(target[colon:], "://") {
		start = colon + len("://")
	}
	colon := strings.Index(target[start:max(start, at)], ":")
	if colon < 0 {
		return target, false
	}
	return target[:start+colon+1] + hiddenPassword + target[at:], true
}

// withoutPassword returns the text of an error of a request for target, without the password.
func withoutPassword(err error, target string) string {
	shown, found := hidePassword(target)
	if !found {
		return err.Error()
	}
	if fault := urlFault(target); fault != "" { // the errors of net/url quote their input
		return "The check's URL " + fault
	}
	failed, ok := errors.AsType[*url.Error](err)
	if !ok || !mayBeMisread(target) {
		return err.Error() // net/http hides the password that it has recognized
	}
	hidden := url.Error{Op: failed.Op, URL: shown, Err: failed.Err}
	if lookup, ok := errors.AsType[*net.DNSError](err); ok {
		hidden.Err = &net.DNSError{Name: hiddenPassword, Server: lookup.Server, Err: lookup.Err}
	}
	return hidden.Error()
}

// mayBeMisread reports whether the host, port and path of a valid URL could be parts of a password with an unescaped
// /, ? or #, as in http://user:12/34@host.
func mayBeMisread(target string) bool {
	u, err := url.Parse(target)
	if err != nil {
		return true
	}
	_, rest, _ := strings.Cut(target, "://")
	end := strings.IndexAny(rest+"/", "/?#")
	_, notIP := netip.ParseAddr(u.Hostname())
	suspect := rest[end:]
	if u.Path != "" && strings.Contains(u.RawQuery, "=") { // an ordinary query, which may contain an email address
		suspect, _, _ = strings.Cut(suspect, "?")
	}
	return notIP != nil && u.Hostname() != "localhost" && strings.Contains(suspect, "@")
}

// hidingPassword wraps the checker of a definition that has a URL with a password where a host and port belong,
// because dial errors quote the address. It returns other checkers as they are.
func hidingPassword(c checker, d *Definition, limit int) checker {
	if _, found := hidePassword(cmp.Or(d.TCP, d.UDP, d.GRPC, d.H2PING)); !found || d.Kind() == HTTP {
		return c
	}
	if key, fault := d.TargetFault(); fault != "" {
		return &fixedOutputChecker{c, truncate(key+" "+fault, limit)}
	}
	return c
}

// fixedOutputChecker replaces the output of each run.
type fixedOutputChecker struct {
	checker
	output string
}

func (c *fixedOutputChecker) check(ctx context.Context) result {
	r := c.checker.check(ctx)
	r.output = c.output
	return r
}
