package simulator

// This file has the stories of TestRecoveries in which the client agents meet servers that lack
// their latest data, while their own servers are down.

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// refusalTime is how long a client agent refuses servers.
const refusalTime = 10 * time.Minute

// An impostor starts servers that lack the cluster's latest data. It leaves the cluster's own
// servers stopped. It returns the other servers, and words from the reason for their refusal.
type impostor func(*recoveries) (servers []*server, reason string)

func (r *recoveries) outdatedCopies() ([]*server, string) {
	old := r.move()
	crashAll(r.servers...)
	startAll(old...)
	return old, "an outdated copy"
}

func (r *recoveries) secondCluster() ([]*server, string) {
	own, empty := r.servers, r.all[3:3+len(r.servers)]
	r.separate(time.Minute, empty...)
	r.formed.Store(false)
	r.servers = empty
	r.form()
	r.servers = own
	sleep(r.ctx, time.Minute+upTo(r.rand, time.Minute))
	crashAll(own...)
	return empty, "a second cluster"
}

func (r *recoveries) rehearsedRecovery() ([]*server, string) {
	backup := r.backup()
	r.checkWrites()
	sleep(r.ctx, 5*time.Second)
	host := r.rehearse(backup, 30*time.Second)
	sleep(r.ctx, 30*time.Second+upTo(r.rand, time.Minute))
	crashAll(r.servers...)
	return []*server{host}, "a rehearsal"
}

// refusalStory returns a story in which the client agents refuse an impostor's servers, until end ends
// that refusal.
func refusalStory(start impostor, end func(r *recoveries, others []*server)) func(*recoveries) {
	return func(r *recoveries) {
		others, reason := start(r)
		r.awaitLeads(others...)
		if r.seed%2 == 0 {
			r.restartClient()
		}
		for _, c := range r.clients {
			r.awaitRefusal(c, reason)
			r.expectRefusalDiagnosis(c, reason)
		}
		r.expectRefusalDiagnosis(pick(r.rand, others...), reason)
		end(r, others)
	}
}

// awaitRefusal waits until the error of a write explains the refusal. No write may succeed.
func (r *recoveries) awaitRefusal(c *server, reason string) {
	r.await(c.name+" explains its refusal", 2*convergeTime, func() error {
		ctx, cancel := context.WithTimeout(r.ctx, 10*time.Second)
		defer cancel()
		_, err := r.request(ctx, c, "PUT /v1/kv/lost", "", nil)
		if err == nil {
			r.fail("%s has written to servers that lack its data", c.name)
			return nil
		}
		for _, want := range []string{reason, "for another ", "muster join " + c.address(8301)} {
			if !strings.Contains(err.Error(), want) {
				return err
			}
		}
		return nil
	})
}

// expectRefusalDiagnosis checks that the doctor names the refusal first, and does not blame the
// client agents or their network.
func (r *recoveries) expectRefusalDiagnosis(at *server, reason string) {
	r.expectDoctor(at, reason, "for another ", "muster join")
	r.await("the doctor at "+at.name+" blames only the refusal", 2*convergeTime, func() error {
		var d struct {
			Findings []struct{ Kind, Node, Summary string }
		}
		got, err := r.request(r.ctx, at, "GET /v1/operator/doctor", "", &d)
		if err != nil {
			return err
		}
		for i, f := range d.Findings {
			misleads := slices.Contains([]string{"cannot-join", "gossip-link", "no-report", "no-server", "node-failed"}, f.Kind) &&
				slices.ContainsFunc([]string{"c1", "c2"}, func(name string) bool {
					isExamined := name == at.name || !slices.Contains(r.clients, at)
					return isExamined && (f.Node == name || regexp.MustCompile(`\b`+name+`\b`).MatchString(f.Summary))
				})
			if misleads || (i == 0) != (f.Kind == "server-refused") {
				return errors.New(got.body)
			}
		}
		return nil
	})
}

// ownServersReturn starts the cluster's servers again, while the others keep running.
func (r *recoveries) ownServersReturn(others []*server) {
	sleep(r.ctx, upTo(r.rand, 3*time.Minute))
	giveUp(others...)
	startAll(r.servers...)
	r.checkWrites()
	sleep(r.ctx, 2*time.Minute) // the exclusion of the other servers expires
	r.checkWrites()
}

// operatorJoins runs "muster join" on one of the other servers, which may restart at once.
func (r *recoveries) operatorJoins(others []*server) {
	s := pick(r.rand, others...)
	r.awaitRequest(s, "PUT /v1/agent/join/"+pick(r.rand, r.clients...).addr.String(), "")
	if r.rand.IntN(2) == 0 {
		crashAll(s)
		s.start()
	}
	r.giveUpData(others)
}

// refusalExpires waits until the client agents follow the other servers by themselves.
func (r *recoveries) refusalExpires(others []*server) {
	sleep(r.ctx, refusalTime-3*time.Minute)
	for _, c := range r.clients {
		r.awaitRefusal(c, "")
	}
	sleep(r.ctx, 3*time.Minute)
	r.giveUpData(others)
}

// giveUpData makes the other servers the cluster that must survive.
func (r *recoveries) giveUpData(others []*server) { r.servers, r.written = others, nil }

// wipedServers replaces all servers with empty ones, at the same addresses or at others. The client
// agents must follow by themselves.
func (r *recoveries) wipedServers() {
	for round := range 2 {
		sleep(r.ctx, 5*time.Second)
		crashAll(r.servers...)
		for i, s := range r.servers {
			s.wipe()
			s.id = fmt.Sprintf("00000000-0000-0000-0000-000000000%d0%d", round+1, i)
			s.node = fmt.Sprint(s.name, "-", round)
		}
		sleep(r.ctx, upTo(r.rand, 20*time.Second))
		first := r.rand.IntN(4)
		r.formed.Store(false)
		r.giveUpData(r.all[first : first+len(r.servers)])
		r.form()
		r.checkWrites()
	}
}
