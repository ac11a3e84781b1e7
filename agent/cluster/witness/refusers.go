package witness

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

// Refuser is a client agent that refuses this server.
type Refuser struct {
	Name string
	ServerRefusal
}

// refusers holds the refusals that client agents have reported to a server, by the agent's name.
type refusers struct {
	mu     sync.Mutex
	byName map[string]reported
}

type reported struct {
	ServerRefusal
	at, expires time.Time
}

// note records the refusal in a request, or the end of that agent's refusal.
func (l *refusers) note(r Request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.byName, r.Agent)
	if r.Refusal.Reason == "" || len(r.Agent)+len(r.Refusal.Reason) > maxReportBytes {
		return
	}
	if l.byName == nil {
		l.byName = map[string]reported{}
	}
	if len(l.byName) >= maxRefusers {
		clear(l.byName) // the agents that still refuse this server repeat their reports
	}
	// Allow for one lost request, and for a slow one.
	l.byName[r.Agent] = reported{r.Refusal, time.Now(), time.Now().Add(3 * min(r.Repeat, maxRepeat))}
}

// Refusers lists the client agents that currently refuse this server, the one with the longest
// remaining time first.
func (s *Responder) Refusers() (out []Refuser) {
	l := &s.refusers
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.byName, func(_ string, r reported) bool { return time.Now().After(r.expires) })
	for name, r := range l.byName {
		r.Remaining = max(min(r.Remaining, maxRefusal)-time.Since(r.at), 0)
		out = append(out, Refuser{name, r.ServerRefusal})
	}
	slices.SortFunc(out, func(a, b Refuser) int {
		return cmp.Or(cmp.Compare(b.Remaining, a.Remaining), cmp.Compare(a.Name, b.Name))
	})
	return out
}

// Warning explains that client agents refuse this server. It returns "" if none does. The text
// names no agent, so any caller may see it.
func (s *Responder) Warning() string {
	all := s.Refusers()
	if len(all) == 0 {
		return ""
	}
	who := "A client agent refuses"
	if len(all) > 1 {
		who = fmt.Sprintf("%d client agents refuse", len(all))
	}
	return fmt.Sprintf(`%s this server %s. If the former servers are gone for good, run "muster join ADDRESS" on this server, with the address of any client agent.`,
		who, all[0].Explanation())
}
