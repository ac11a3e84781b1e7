package recursor

import (
	"crypto/rand"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// probeDomain is where the names are that are asked for to find loops. It does not exist.
const probeDomain = ".muster-loop."

// probe asks a server, in the background, for a name that nobody else asks for. If the
// question comes back to this agent, the server forwards to it, perhaps by way of others.
func (c *Client) probe(s *server) {
	if !s.dueForProbe(time.Now()) {
		return
	}
	name := strings.ToLower(rand.Text()) + probeDomain
	c.mu.Lock()
	c.probes[name] = s
	c.mu.Unlock()
	go func() {
		q := Question{Name: name, Type: dns.TypeA, Class: dns.ClassINET, Flags: RecursionDesired}
		_, err := c.exchange(s, q, false)
		c.mu.Lock()
		_, unseen := c.probes[name]
		delete(c.probes, name)
		c.mu.Unlock()
		if unseen && err == nil {
			s.setLoops(false)
		}
	}()
}

// suspect has the servers tried for a loop if a question that came back, or that somebody else asks
// too, is still under way a little later. The lock is held.
func (c *Client) suspect(f *flight) {
	if f.suspected {
		return
	}
	f.suspected = true
	time.AfterFunc(loopProbeDelay, func() {
		select {
		case <-f.done:
			return
		default:
		}
		for _, s := range c.servers {
			if s.expected() {
				c.probe(s)
			}
		}
	})
}

// isLoop reports whether a name is that of a probe which came back.
func (c *Client) isLoop(name string) bool {
	if !strings.HasSuffix(name, probeDomain) {
		return false
	}
	c.mu.Lock()
	s := c.probes[name]
	delete(c.probes, name)
	c.mu.Unlock()
	if s != nil {
		s.setLoops(true)
	}
	return s != nil
}
