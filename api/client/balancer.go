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

// A [Balancer] wraps one of these errors if it has no instance to offer.
var (
	// ErrNoInstances means that the service has no available instance with the requested tags.
	ErrNoInstances = errors.New("no instance is available")
	// ErrDenied means that the ACL token is invalid, or may read none of the instances.
	ErrDenied = errors.New("ACLs deny the lookup")
	// ErrAgentUnavailable means that the agent has not yet returned a list for the name. It is unreachable, or cannot reach a server.
	ErrAgentUnavailable = errors.New("the agent cannot list the instances")
)

// BalancerOptions configures a [Balancer]. The zero value suits an agent with default settings.
type BalancerOptions struct {
	// Domain is the agent's DNS domain. The default is "consul".
	Domain string
}

// Balancer draws an instance of a service for each call, with the shares that [Client.Shares] returns. It recognizes
// host names of the form [TAG.]SERVICE.service[.DATACENTER].DOMAIN, without using DNS.
//
// It follows each name with a blocking query, until the name has been unused for ten minutes. While the agent or the
// servers are down, it keeps the last list. It is safe for concurrent use.
type Balancer struct {
	client  Client
	token   tokenSource
	suffix  string // of all names
	ctx     context.Context
	cancel  context.CancelFunc
	watches sync.Map // of *watch by name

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

// Balancer returns a balancer that uses the client's agent and token. It sends no request before its first use.
// If the token comes from a file, the balancer reads that file again after each query, so the token can be rotated.
func (c *Client) Balancer(o BalancerOptions) *Balancer {
	b := &Balancer{client: *c.Stale(), suffix: "." + strings.ToLower(cmp.Or(strings.Trim(o.Domain, "."), "consul"))}
	b.token.file, b.token.last = c.tokenFile, c.config.Token
	b.client.http.Timeout = 0 // it would end the blocking queries
	program, _ := os.Executable()
	b.client.userAgent = url.PathEscape(filepath.Base(program)) + " (balancer)" // for "muster consumers"
	b.ctx, b.cancel = context.WithCancel(context.Background())
	return b
}

// Close ends the blocking queries and closes the idle connections. Requests in progress continue, and later
// ones for a service fail with [net.ErrClosed]. An HTTP/2 connection that is in use ends at its idle timeout.
func (b *Balancer) Close() {
	b.mu.Lock()
	b.cancel()
	b.mu.Unlock()
	b.running.Wait()
	b.client.http.CloseIdleConnections()
}

// Pick draws an instance that has all the given tags. The balancer does not learn whether the caller can reach it.
func (b *Balancer) Pick(ctx context.Context, service string, tags ...string) (Endpoint, error) {
	if service == "" {
		return Endpoint{}, errors.New("the service name is empty")
	}
	list, err := b.instancesOf(ctx, name{service: service, tags: strings.Join(tags, tagSeparator)})
	if err != nil {
		return Endpoint{}, err
	}
	in, _ := list.draw(nil)
	return in.Endpoint, nil
}

// DialContext is like [net.Dialer.DialContext], but connects the name of a service to one of its instances, and tries others
// if that fails. Without a port, or with port 0, the registered port applies. A connection stays with its instance, so
// limit its lifetime to follow weights and drains.
//
// Drivers differ in what they do around a custom dialer: some resolve the name first, add a default port, or skip TLS.
// See docs/load-balancing.md for recipes.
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

// try calls attempt with one instance after another, as long as it fails without having sent anything.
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

// name selects instances. An explicit port is part of it, so that failures at one port do not affect the others.
type name struct {
	service, tags, datacenter string
	port                      int
}

const tagSeparator = "\x00"

func (n name) tagList() []string {
	if n.tags == "" {
		return nil
	}
	return strings.Split(n.tags, tagSeparator)
}

// String describes the name in errors.
func (n name) String() string {
	text := fmt.Sprintf("service %q", n.service)
	if n.tags != "" {
		text += fmt.Sprintf(" with tags %q", n.tagList())
	}
	if n.datacenter != "" {
		text += fmt.Sprintf(" in datacenter %q", n.datacenter)
	}
	return text
}

// parseName parses a host with an optional port, and reports whether that names a service.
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
	labels, keyword := cutLastLabel(labels)
	if keyword != "service" {
		n.datacenter = keyword
		labels, keyword = cutLastLabel(labels)
	}
	n.tags, n.service = cutLastLabel(labels)
	return n, keyword == "service" && n.service != ""
}

func cutLastLabel(labels string) (before, last string) {
	dot := strings.LastIndexByte(labels, '.')
	return labels[:max(dot, 0)], labels[dot+1:]
}
