package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
)

// If a [Balancer] cannot offer an instance, it returns an error that wraps one of these errors.
var (
	// ErrNoInstances means that the service has no available instance with the requested tags.
	ErrNoInstances = errors.New("no instance is available")
	// ErrDenied means that the ACL token is invalid, or may read none of the instances.
	ErrDenied = errors.New("ACLs deny the lookup")
	// ErrAgentUnavailable means that the agent has not yet returned any list of instances for the
	// name. The agent is unreachable, or cannot reach a server.
	ErrAgentUnavailable = errors.New("the agent cannot list the instances")
)

// BalancerOptions configures a [Balancer]. The zero value suits an agent with default settings.
type BalancerOptions struct {
	// Domain is the agent's DNS domain. The default is "consul".
	Domain string
}

// Balancer is a client-side load balancer. For each call, it selects an instance of a service at
// random, according to the shares that [Client.Shares] returns. It recognizes host names of the
// form [TAG.]SERVICE.service[.PORT.port][.DATACENTER].DOMAIN, without using DNS.
//
// The balancer watches each name with a blocking query, until the name has been unused for ten
// minutes. While the agent or the servers are down, it keeps using the last list of instances. A
// Balancer is safe for concurrent use.
type Balancer struct {
	client  Client
	token   tokenSource
	suffix  string // "." and the domain; every service name ends in it
	ctx     context.Context
	cancel  context.CancelFunc
	watches sync.Map // maps a name to its *watch

	mu      sync.Mutex // held while watches are added or removed
	count   int
	running sync.WaitGroup
}

// Endpoint is the address of an instance.
type Endpoint struct {
	Node, ServiceID string
	// Host is an IP address or a host name. Port is zero if the instance has none.
	Host string
	Port int
}

// String returns the address in the form of [net.JoinHostPort].
func (e Endpoint) String() string { return net.JoinHostPort(e.Host, strconv.Itoa(e.Port)) }

// Balancer returns a balancer that uses the client's agent and token. The balancer sends no request
// before its first use.
//
// If the token comes from a file, the balancer reads that file again after each query, so the token
// can be rotated. Agents treat the old and the new token as two clients. After a rotation, "muster
// drain -wait" can therefore take up to its -idle time longer.
func (c *Client) Balancer(o BalancerOptions) *Balancer {
	b := &Balancer{client: *c.Stale(), suffix: "." + strings.ToLower(cmp.Or(strings.Trim(o.Domain, "."), "consul"))}
	b.token.file, b.token.last = c.tokenFile, c.config.Token
	b.client.http.Timeout = 0 // a timeout would cut off the blocking queries
	program, _ := os.Executable()
	b.client.userAgent = url.PathEscape(filepath.Base(program)) + " (balancer)" // shown by "muster consumers"
	b.ctx, b.cancel = context.WithCancel(context.Background())
	return b
}

// Close stops the balancer's blocking queries and closes its idle connections. Requests that are in
// progress continue. Later requests to a service fail with [net.ErrClosed]. An HTTP/2 connection
// that is still in use is closed when its idle timeout expires.
func (b *Balancer) Close() {
	b.mu.Lock()
	b.cancel()
	b.mu.Unlock()
	b.running.Wait()
	b.client.http.CloseIdleConnections()
}

// Pick selects an instance of a service that has all the given tags. The caller connects to the
// instance itself, so the balancer does not learn whether the connection succeeds. Pick and
// [Balancer.DialContext] still use the reduced weights that [Balancer.Transport] has learned for
// the same name.
func (b *Balancer) Pick(ctx context.Context, service string, tags ...string) (Endpoint, error) {
	return b.PickPort(ctx, service, "", tags...)
}

// PickPort is like [Balancer.Pick], but selects among the instances that have a port with the given
// name, and returns that port. The empty name selects the default port.
func (b *Balancer) PickPort(ctx context.Context, service, portName string, tags ...string) (Endpoint, error) {
	if service == "" {
		return Endpoint{}, errors.New("the service name is empty")
	}
	list, err := b.instancesOf(ctx, name{service: service, portName: portName, tags: strings.Join(tags, tagSeparator)})
	if err != nil {
		return Endpoint{}, err
	}
	in, _ := list.draw(nil)
	return in.Endpoint, nil
}

// DialContext is like [net.Dialer.DialContext], but if address names a service, it connects to one
// of the service's instances. If that connection fails, it tries other instances. If address has no
// port, or port 0, the instance's registered port is used.
//
// A connection stays with its instance. Limit the lifetime of connections, so that traffic follows
// later changes to weights and drains.
//
// Drivers differ in what they do around a custom dialer: some resolve the name first, add a default
// port, or skip TLS. See docs/guides/load-balancing.md for recipes.
func (b *Balancer) DialContext(ctx context.Context, network, address string) (conn net.Conn, err error) {
	var dialer net.Dialer
	n, ok := b.parseName(address)
	if !ok || strings.HasPrefix(network, "unix") {
		return dialer.DialContext(ctx, network, address)
	}
	err = b.try(ctx, n, func(in *instance, isLast bool) (unsent bool, err error) {
		if in.Port == 0 {
			return true, fmt.Errorf("instance %q has no port; register one, or add one to the address", in.ServiceID)
		}
		conn, err = in.dial(ctx, dialer.DialContext, network, in.String(), isLast)
		return err != nil, err
	})
	return conn, err
}

// try calls attempt with one instance after another, until an attempt succeeds or fails after it
// has sent data. attempt returns unsent as true if it failed without sending anything, so that
// trying another instance is safe. Its argument isLast is true if no further instance will be
// tried.
func (b *Balancer) try(ctx context.Context, n name, attempt func(in *instance, isLast bool) (unsent bool, err error)) error {
	var tried map[*instance]bool
	var failure error
	for backoffAttempts := 0; backoffAttempts < maxBackoffAttempts; {
		list, err := b.instancesOf(ctx, n)
		if err != nil {
			return err
		}
		in, wasInBackoff := list.draw(tried)
		if in == nil {
			break
		}
		if wasInBackoff {
			backoffAttempts++
		}
		unsent, err := attempt(in, len(tried)+1 >= len(list.all) || backoffAttempts == maxBackoffAttempts)
		if err == nil {
			in.markReached()
		}
		if !unsent || ctx.Err() != nil {
			return err
		}
		failure = err
		if tried == nil {
			tried = map[*instance]bool{}
		}
		tried[in] = true
	}
	return fmt.Errorf("%v: cannot connect to any instance: %w", n, failure)
}

// name is a parsed host name that selects the instances of a service. It includes an explicit port,
// so that failures on one port of an instance do not affect its other ports.
type name struct {
	service, tags, datacenter, portName string
	port                                int
}

const tagSeparator = "\x00"

func (n name) tagList() []string {
	if n.tags == "" {
		return nil
	}
	return strings.Split(n.tags, tagSeparator)
}

// String describes the name for error messages.
func (n name) String() string {
	text := fmt.Sprintf("service %q", n.service)
	if n.tags != "" {
		text += fmt.Sprintf(" with tags %q", n.tagList())
	}
	if n.portName != "" {
		text += fmt.Sprintf(" with the port %q", n.portName)
	}
	if n.datacenter != "" {
		text += fmt.Sprintf(" in datacenter %q", n.datacenter)
	}
	return text
}

// parseName parses a host name with an optional port. It returns false if the host name does not
// refer to a service.
func (b *Balancer) parseName(address string) (n name, ok bool) {
	host, port, _ := strings.Cut(address, ":")
	labels, ok := strings.CutSuffix(strings.ToLower(strings.TrimSuffix(host, ".")), b.suffix)
	if !ok {
		return name{}, false
	}
	if port != "" {
		number, err := strconv.ParseUint(port, 10, 16)
		if err != nil {
			return name{}, false
		}
		n.port = int(number)
	}
	if rest, ok := strings.CutSuffix(labels, ".dc"); ok && !strings.HasSuffix(rest, ".service") { // as in dc2.dc.consul
		labels = rest
	}
	// The labels before the keyword "service" are the tags and the service. Those after it have one
	// of four forms. As in DNS, the forms without a port take precedence.
	all := strings.Split(labels, ".")
	for after := 0; after <= 3 && after+1 < len(all); after++ {
		keyword := len(all) - 1 - after
		rest := all[keyword+1:]
		if all[keyword] != "service" || (after >= 2 && (rest[0] == "" || rest[1] != "port")) {
			continue
		}
		if after >= 2 {
			// The host name selects a named port, so ignore any port number in the address. Drivers
			// append their own default number, which would otherwise replace the port that the user
			// has named.
			n.portName, n.port, rest = rest[0], 0, rest[2:]
		}
		n.datacenter = strings.Join(rest, "")
		n.tags, n.service = strings.Join(all[:keyword-1], "."), all[keyword-1]
		return n, n.service != ""
	}
	return name{}, false
}
