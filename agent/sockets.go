package agent

import (
	"net"
	"strconv"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/transport/httpconns"
	"github.com/muster-sd/muster/agent/transport/listen"
)

// openSockets binds the HTTP, DNS and server ports, unless sockets for them were passed in.
//
// A server that runs under a service manager binds only its server port at first. The caller must
// call openRemaining to bind HTTP and DNS once the server has loaded its data. While those ports
// are closed, clients fail over to another agent, whereas an open port would make them wait.
func openSockets(p *process, own *certs.Store, inherited *listen.Inherited, sockets *listen.Sockets) (openRemaining func() error, err error) {
	c := p.config
	p.files = listen.NewFileBudget(config.FileLimit())
	p.httpConns = httpconns.New(httpconns.Config{
		FileLimit: config.FileLimit(),
		Files:     p.files,
		Memory:    p.budget.Clients(),
	})
	wanted := listen.Config{
		HTTP: c.HTTPAddrs, HTTPS: c.HTTPSAddrs, HTTPConnsPerClient: c.HTTPMaxConnsPerClient, DNS: c.DNSAddrs, Logger: p.logger,
		HTTPLimiter: p.httpConns,
		Inherited:   inherited,
		FileLimit:   config.FileLimit(),
		Files:       p.files,
		TLS:         listen.TLS{Config: own.HTTPS, Timeout: c.HTTPSHandshakeTimeout, Logger: p.componentLogger("http")},
		DNSTLS:      c.DNSTLSAddrs,
		SecureDNS:   listen.TLS{Config: own.DNS, Timeout: c.HTTPSHandshakeTimeout, Logger: p.componentLogger("dns")},
		Unix:        listen.Owner{Mode: c.UnixSocketMode, User: c.UnixSocketUser, Group: c.UnixSocketGroup},
	}
	if c.Server {
		wanted.Server = net.JoinHostPort(c.BindAddr.String(), strconv.Itoa(c.Ports.Server))
	}
	// New has already registered a cleanup that closes the sockets. Cleanups run in reverse order,
	// so registering it again here closes the sockets before the data directory is unlocked. The
	// next agent may start as soon as the directory is unlocked, and needs the ports.
	p.cleanups.push("sockets", sockets.Close)
	if c.Server && p.supervisor != nil {
		return func() error { return sockets.Open(wanted) }, sockets.OpenServer(wanted)
	}
	return func() error { return nil }, sockets.Open(wanted)
}
