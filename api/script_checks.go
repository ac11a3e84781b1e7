package api

import (
	"net/netip"
	"slices"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/mvcc"
)

const textAnonymousScript = "Permission denied: an anonymous client on another host, or a web page, may not register a script check; " +
	"list the client's address in http_config.allow_write_http_from, or require ACL tokens or client certificates"

// mayRunCommands returns an error if one of the checks runs a command, and the operator has done
// nothing to trust the client. Without this rule, opening the API to the network would let any host
// run commands on this one.
func (c *call) mayRunCommands(checks ...check.Definition) error {
	config := &c.h.Config
	switch {
	case config.ThisHost == nil, !slices.ContainsFunc(checks, func(d check.Definition) bool { return d.RunsCommand() }):
		return nil
	case len(config.AllowWriteFrom) > 0: // [call.mayWrite] has found the client in that list
		return nil
	case c.r.TLS != nil && len(c.r.TLS.VerifiedChains) > 0:
		return nil
	case c.h.defaultPolicy() == "deny": // the client needs an ACL rule that allows the registration
		return nil
	}
	// A request over a Unix socket has no IP address. A request with an Origin comes from a web page,
	// whose author is on another host even if the browser is on this one.
	from, err := netip.ParseAddrPort(c.r.RemoteAddr)
	if err != nil || (c.r.Header.Get("Origin") == "" && config.ThisHost.Contains(from.Addr().Unmap().WithZone(""))) {
		return nil
	}
	if a, err := c.caller(); err != nil || (a != nil && a.Accessor != acl.AnonymousAccessor) {
		return err
	}
	return &mvcc.Error{Code: mvcc.Denied, Text: textAnonymousScript}
}
