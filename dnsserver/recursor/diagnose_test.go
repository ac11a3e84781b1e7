package recursor

import (
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
)

func TestFaultyRecursorsAreNamed(t *testing.T) {
	looping := serve(t, silent)
	c, _ := client(t, time.Minute, serve(t, reply(dns.RcodeNameError)), serve(t, reply(dns.RcodeRefused)), looping)
	looping.answer(func(w dns.ResponseWriter, r *dns.Msg) {
		_, _ = c.Ask(t.Context(), Question{Name: r.Question[0].Name}, false)
		reply(dns.RcodeServerFailure)(w, r)
	})
	got := c.Test(t.Context())
	if len(got) != 2 || !strings.Contains(got[c.servers[1].address], "REFUSED") || !strings.Contains(got[c.servers[2].address], "loop") {
		t.Errorf("got %v", got)
	}
}
