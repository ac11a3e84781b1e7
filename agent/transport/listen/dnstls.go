package listen

import (
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"

	"golang.org/x/time/rate"
)

// dnsTLSLimit limits the open connections of all listeners for DNS over TLS. The DNS server's own
// limit is not enough, because the server gets a connection only after the handshake.
type dnsTLSLimit struct {
	limit    int
	logger   *slog.Logger
	open     atomic.Int64
	byClient Counter[netip.Addr]
	warnings rate.Sometimes
}

// newDNSTLSLimit returns the limit for a process that may open fileLimit files. Zero means that
// the number of files is unknown.
func newDNSTLSLimit(fileLimit uint64, logger *slog.Logger) *dnsTLSLimit {
	limit := uint64(maxDNSTLSConns)
	if fileLimit > 0 {
		limit = min(limit, max(fileLimit/dnsTLSFileShare, minDNSTLSConns))
	}
	return &dnsTLSLimit{limit: int(limit), logger: logger, warnings: rate.Sometimes{Interval: refusalLogInterval}}
}

// secure returns a TLS listener for l, whose connections count against the limit and against
// [Config.Files]. The limit comes first, so that a connection that it refuses evicts no other.
func (d *dnsTLSLimit) secure(l net.Listener, c Config) *tlsListener {
	return secure(countDNS(&admitListener{l, d.admit}, "DNS over TLS", c), c.SecureDNS)
}

// admit counts conn until the returned connection is closed. It returns nil if conn must be
// refused. The more connections are open, the fewer one address may have, so the address with the
// most connections is refused while there is still room for the others.
func (d *dnsTLSLimit) admit(conn net.Conn) net.Conn {
	client := ClientAddr(conn)
	others := int(d.open.Add(1)) - 1
	free := d.limit - others
	admitted := free > 0 && d.byClient.Add(client, free*dnsTLSConnsPerFree)
	if !admitted {
		d.open.Add(-1)
		d.warnings.Do(func() {
			d.logger.Warn("refused a connection for DNS over TLS: "+d.explainRefusal(free),
				"from", conn.RemoteAddr().String(), "open", others, "limit", d.limit)
		})
		return nil
	}
	return AfterClose(conn, func() {
		d.byClient.Remove(client)
		d.open.Add(-1)
	})
}

// explainRefusal returns the cause and the remedy for a connection that was refused while the given
// number of connections was free.
func (d *dnsTLSLimit) explainRefusal(free int) string {
	cause := "this address has too many of the open connections"
	if free <= 0 {
		cause = "the limit of open connections is reached"
	}
	if d.limit < maxDNSTLSConns {
		return cause + "; raise the agent's limit of open files, or have the clients keep fewer connections"
	}
	return cause + "; have the clients keep fewer connections, or spread the clients over more agents"
}
