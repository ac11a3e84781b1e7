package cli

import (
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"
)

// fallbacks returns the addresses of the other agents that MUSTER_HTTP_FALLBACK_ADDRS lists. It
// ignores the list if -http-addr is given, if the agent's address is a Unix socket, or if the list
// does not include that address. Such a list may be left over from another cluster, whose agents
// must not receive the token.
func (c *Connection) fallbacks() []string {
	all := strings.Fields(strings.ReplaceAll(c.environment("HTTP_FALLBACK_ADDRS"), ",", " "))
	own := slices.Index(all, c.ServerAddress())
	if own < 0 || c.Address != "" || strings.HasPrefix(all[own], "unix://") {
		return nil
	}
	all = slices.Delete(all, own, own+1)
	return all[:min(len(all), maxFallbacks)]
}

// Configs returns one client configuration for the agent and one for each of its fallbacks. Each
// configuration reaches only its own agent, without failover. connect and request are the timeouts
// for connecting and for a whole request, and apply unless the user has set MUSTER_HTTP_TIMEOUT.
func (c *Connection) Configs(connect, request time.Duration) ([]*api.Config, error) {
	config, err := c.Config()
	if err != nil {
		return nil, err
	}
	resolved := config.HttpClient.Transport.(*resolvedTransport)
	resolved.failover = nil
	if c.environment("HTTP_TIMEOUT") == "" && !strings.HasPrefix(c.ServerAddress(), "unix://") {
		config.HttpClient.Timeout = request
		c.limitConnecting(resolved.base.(*http.Transport), connect)
	}
	return c.withFallbacks(config), nil
}

// withFallbacks returns config, followed by a copy for each fallback.
func (c *Connection) withFallbacks(config *api.Config) []*api.Config {
	configs := []*api.Config{config}
	for _, address := range c.fallbacks() {
		other := *config
		other.Address = address
		if strings.HasPrefix(config.Address, "https://") {
			other.Scheme = "https" // a fallback must not receive the token in plain text
		}
		configs = append(configs, &other)
	}
	return configs
}

// limitConnecting sets the timeouts of the TCP and TLS handshakes to limit, unless the user has set
// MUSTER_HTTP_TIMEOUT.
func (c *Connection) limitConnecting(t *http.Transport, limit time.Duration) {
	if c.environment("HTTP_TIMEOUT") == "" {
		t.DialContext, t.TLSHandshakeTimeout = (&net.Dialer{Timeout: limit}).DialContext, limit
	}
}
