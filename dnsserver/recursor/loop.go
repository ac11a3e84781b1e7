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
	q := c.beginProbe(s)
	go func() {
		_, err := c.exchange(s, q, false)
		if !c.endProbe(q) && err == nil {
			s.setLoops(false)
		}
	}()
}

// beginProbe returns a question that is recognized if it comes back.
func (c *Client) beginProbe(s *server) Question {
	name := strings.ToLower(rand.Text()) + probeDomain
	c.mu.Lock()
	defer c.mu.Unlock()
	c.probes[name] = s
	return Question{Name: name, Type: dns.TypeA, Class: dns.ClassINET, Flags: RecursionDesired}
}

// endProbe reports whether the question came back.
func (c *Client) endProbe(q Question) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, unseen := c.probes[q.Name]
	delete(c.probes, q.Name)
	return !unseen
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
