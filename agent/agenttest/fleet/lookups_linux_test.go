package fleet

import (
	"context"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"
)

const (
	// lookupTimeout is the default timeout of the C library's resolver.
	lookupTimeout  = 5 * time.Second
	lookupInterval = 250 * time.Millisecond
)

// resolver is a real client agent among the simulated ones, which have no DNS server.
type resolver struct {
	b       *testing.B
	address string
	// nodes counts the node names that have been looked up.
	nodes int
}

// startResolver starts the real client agent, and makes it watch as many services as a simulated
// agent does.
func startResolver(b *testing.B) *resolver {
	addr := clientAddr(*agents)
	start(b, addr, `-hcl=acl { enabled = true default_policy = "deny" tokens { default = "`+agentToken+`" } }`)
	r := &resolver{b: b, address: netip.AddrPortFrom(addr, 8600).String()}
	for i := range *watches {
		await(b, func() error { return r.lookUp(followedName(i)) })
	}
	return r
}

func followedName(i int) string { return serviceOf(i%*watches*instances) + ".service.consul." }

func (r *resolver) lookUp(name string) error {
	client := dns.Client{Timeout: lookupTimeout}
	response, _, err := client.Exchange(new(dns.Msg).SetQuestion(name, dns.TypeA), r.address)
	if err == nil && len(response.Answer) == 0 {
		return fmt.Errorf("%s has no records: %s", name, dns.RcodeToString[response.Rcode])
	}
	return err
}

// watch keeps looking up both cached and new DNS names. The returned function stops the lookups,
// and reports how many failed.
func (r *resolver) watch(phase string) (stop func()) {
	ctx, cancel := context.WithCancel(r.b.Context())
	var group sync.WaitGroup
	var failedFollowed, failedNew atomic.Int64
	try := func(name string, failed *atomic.Int64) {
		group.Go(func() {
			if r.lookUp(name) != nil {
				failed.Add(1)
			}
		})
	}
	first := r.nodes
	group.Go(func() {
		for tick := time.Tick(lookupInterval); ctx.Err() == nil; <-tick {
			try(followedName(r.nodes), &failedFollowed)
			try(nodeOf(r.nodes%*agents).Name+".node.consul.", &failedNew)
			r.nodes++
		}
	})
	return func() {
		cancel()
		group.Wait()
		report(r.b, phase+"-lookups-of-each-kind", float64(r.nodes-first))
		report(r.b, phase+"-failed-followed", float64(failedFollowed.Load()))
		report(r.b, phase+"-failed-new", float64(failedNew.Load()))
	}
}
