package simulator

// This file simulates applications on hosts, and the changes that operators make to them every day.
// truth_test.go checks the resulting catalog.

import (
	"bufio"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/internal/sys/errno"
)

const (
	// operationsTime is how long the test keeps changing the hosts and their applications.
	operationsTime = 3 * time.Minute
	probeTimeout   = 3 * time.Second
	// ownCheck is the name of the check that tests an application. Its other checks use ports from sidecarPort on, and pass.
	ownCheck    = "own"
	sidecarPort = 9000
)

// site is a cluster whose hosts run applications.
type site struct {
	*history
	hosts []*appHost
	// serverTurn is a semaphore that lets only one server restart at a time.
	serverTurn chan struct{}
}

// appHost is the machine of a server or client agent. One goroutine operates it.
type appHost struct {
	*server
	site *site
	rand *rand.Rand
	apps []*app
	// mu guards the applications' fields that other goroutines use.
	mu sync.Mutex

	lastPort          int
	maintenance, down bool
	isCut             bool // its link is down, or has just returned
	outages           []outage
	cuts              []interval
}

// app is an instance of "web".
type app struct {
	id, kind, thresholds string
	fromFile             bool
	silent               bool // when it is not running, connections time out

	attributes
	// checks lists the application's checks, none of which has an explicit ID. Zero stands for the
	// check of the application itself, and any other value is the port of a sidecar to check.
	checks                  []int
	code                    int // its HTTP status, or zero if it is not running
	registered, maintenance bool

	truths []truth
	passes []time.Time // when it has passed a run, or sent a report
}

// operate runs a history of everyday operations on applications. It starts one server for each of
// the given values of raft_multiplier.
func (h *history) operate(multipliers ...int) {
	h.addServers(multipliers...)
	if len(multipliers) == 1 {
		h.retryJoin = `retry_join = ["10.0.0.1"]`
	}
	s := &site{history: h, serverTurn: make(chan struct{}, 1)}
	h.clientAgents = []*server{h.newClient(0), h.newClient(1)}
	for _, machine := range h.agents() {
		s.hosts = append(s.hosts, s.newHost(machine))
	}
	h.form()
	for _, c := range h.clientAgents {
		c.start()
	}
	var operators sync.WaitGroup
	for _, host := range s.hosts {
		h.tasks.Go(host.report)
		operators.Go(host.work)
	}
	operators.Wait()
	sleep(h.ctx, settleTime+time.Second)
	s.judge()
}

func (s *site) newHost(machine *server) *appHost {
	o := &appHost{server: machine, site: s, rand: s.random()}
	machine.dialCheck = o.dial
	for _, source := range []string{"api", "file"} {
		for _, kind := range []string{"http", "tcp", "ttl"} {
			o.lastPort++
			o.apps = append(o.apps, &app{
				id: source + "-" + kind, kind: kind, fromFile: source == "file", silent: o.rand.IntN(2) == 0,
				port: o.lastPort, weight: 5, tag: "replica",
				checks:     o.randomChecks(),
				thresholds: pick(o.rand, "", "", `, "failures_before_critical": 3`, `, "failures_before_warning": 1, "failures_before_critical": 3`, `, "success_before_passing": 2`),
			})
		}
	}
	return o
}

// randomChecks returns a value for [app.checks].
func (o *appHost) randomChecks() []int {
	var checks []int
	for _, n := range o.rand.Perm(3)[:o.rand.IntN(3)] {
		checks = append(checks, sidecarPort+n)
	}
	return slices.Insert(checks, o.rand.IntN(len(checks)+1), 0)
}

// dial connects a check to its application.
func (o *appHost) dial(ctx context.Context, _, address string) (net.Conn, error) {
	code, silent, port := 0, false, int(netip.MustParseAddrPort(address).Port())
	if port >= sidecarPort {
		code = http.StatusOK
	}
	o.mu.Lock()
	for _, a := range o.apps {
		if a.port == port {
			code, silent = a.code, a.silent
			if a.works() {
				a.passes = append(a.passes, time.Now())
			}
		}
	}
	o.mu.Unlock()
	if code == 0 && silent {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if code == 0 {
		return nil, errno.Refused
	}
	near, far := net.Pipe()
	go func() {
		defer far.Close()
		if _, err := http.ReadRequest(bufio.NewReader(far)); err == nil {
			fmt.Fprintf(far, "HTTP/1.0 %d X\r\n\r\n", code)
		}
	}()
	return near, nil
}

// report renews the TTLs of the running applications.
func (o *appHost) report() {
	for sleep(o.h.ctx, time.Second) {
		for _, a := range o.apps {
			o.mu.Lock()
			id, reports := a.checkID(), a.kind == "ttl" && a.works() && o.running() != nil
			if reports {
				a.passes = append(a.passes, time.Now())
			}
			o.mu.Unlock()
			if reports {
				ctx, cancel := context.WithTimeout(o.h.ctx, 100*time.Millisecond)
				_, _ = o.h.request(ctx, o.server, "PUT /v1/agent/check/pass/"+id, "", nil) // ignore errors, because the check may not be registered
				cancel()
			}
		}
	}
}

func (a *app) works() bool { return a.code == http.StatusOK || a.code == http.StatusTooManyRequests }

// checkID returns the default ID of the application's own check.
func (a *app) checkID() string {
	if len(a.checks) == 1 {
		return "service:" + a.id
	}
	return fmt.Sprintf("service:%s:%d", a.id, slices.Index(a.checks, 0)+1)
}

func (a *app) definition() string {
	check := `"ttl": "6s"`
	if a.kind != "ttl" {
		scheme := map[string]string{"http": "http://"}[a.kind]
		check = fmt.Sprintf(`%q: "%s192.0.2.1:%d", "interval": "4s", "timeout": "%v"%s`, a.kind, scheme, a.port, probeTimeout, a.thresholds)
	}
	if !a.fromFile {
		check = strings.ReplaceAll(check, "_", "")
	}
	checks := make([]string, len(a.checks))
	for i, port := range a.checks {
		checks[i] = fmt.Sprintf(`{"tcp": "192.0.2.1:%d", "interval": "4s", "status": "passing"}`, port)
	}
	checks[slices.Index(a.checks, 0)] = fmt.Sprintf(`{"name": %q, %s}`, ownCheck, check)
	return fmt.Sprintf(`{"name": "web", "id": %q, "port": %d, "tags": [%q], "enable_tag_override": true, "weights": {"passing": %d, "warning": 1}, "checks": [%s]}`,
		a.id, a.port, a.tag, a.weight, strings.Join(checks, ", "))
}

// change calls edit, and records the applications' resulting condition as the expected state,
// before the agent can learn of the edit.
func (o *appHost) change(what string, edit func()) {
	o.h.trace.add("%s: %s", o.name, what)
	o.mu.Lock()
	defer o.mu.Unlock()
	edit()
	for _, a := range o.apps {
		next := condition{attributes: a.attributes, offered: a.registered && !a.maintenance && !o.maintenance, works: a.works(), down: o.down || o.isCut}
		if len(a.truths) == 0 || a.truths[len(a.truths)-1].condition != next {
			a.truths = append(a.truths, truth{next, time.Now()})
		}
	}
}

func (o *appHost) put(path, body string) { o.h.awaitRequest(o.server, "PUT /v1/agent/"+path, body) }

// define changes an application's service definition, and passes it to the agent. A stopped agent
// instead reads the definition from its files when it starts.
func (o *appHost) define(a *app, what string, edit func()) {
	o.change(what+" "+a.id, edit)
	var files []string
	for _, a := range o.apps {
		if a.fromFile && a.registered {
			files = append(files, strings.ReplaceAll(a.definition(), `": `, `" = `))
		}
	}
	o.definitions = "services = [" + strings.Join(files, ", ") + "]"
	switch {
	case o.down:
	case a.fromFile:
		o.reload()
	case a.registered:
		o.put("service/register?replace-existing-checks", a.definition())
	default:
		o.put("service/deregister/"+a.id, "")
	}
}

func (o *appHost) work() {
	for _, a := range o.apps {
		o.repair(a)
	}
	operations := []func(*app){
		o.kill, o.degrade, o.repeat, o.reweigh, o.switchRole, o.deploy, o.deregister, o.toggleMaintenance, o.toggleNodeMaintenance,
		o.restartAgent, o.stopAgent, o.stopAgent, o.reboot, o.emptyDataDirectory, o.editChecks, o.editFailedChecks, o.cutLink,
	}
	pause := 8 * time.Second
	for began := time.Now(); time.Since(began) < operationsTime && sleep(o.h.ctx, pause); {
		a := pick(o.rand, o.apps...)
		if !a.registered || !a.truths[len(a.truths)-1].isHealthy() && o.rand.IntN(10) < 7 {
			o.repair(a)
		} else {
			pick(o.rand, operations...)(a)
		}
		pause = pick[time.Duration](o.rand, 1, 100, 1000, 3000, 6000) * time.Millisecond
	}
}

func (o *appHost) repair(a *app) {
	o.change("run "+a.id, func() { a.code = http.StatusOK })
	if !a.registered {
		o.define(a, "register", func() { a.registered = true })
	}
	if a.maintenance {
		o.toggleMaintenance(a)
	}
	if o.maintenance {
		o.toggleNodeMaintenance(a)
	}
}

func (o *appHost) kill(a *app)    { o.change("crash "+a.id, func() { a.code = 0 }) }
func (o *appHost) repeat(a *app)  { o.define(a, "repeat", func() {}) }
func (o *appHost) reweigh(a *app) { o.define(a, "reweigh", func() { a.weight++ }) }

func (o *appHost) degrade(a *app) {
	if a.kind == "http" {
		code := pick(o.rand, http.StatusTooManyRequests, http.StatusServiceUnavailable)
		o.change(fmt.Sprint("status ", code, " ", a.id), func() { a.code = code })
	}
}

func (o *appHost) switchRole(a *app) {
	o.define(a, "switch the role of", func() { a.tag = map[string]string{"primary": "replica", "replica": "primary"}[a.tag] })
}

// editChecks adds, removes and moves checks.
func (o *appHost) editChecks(a *app) {
	checks := o.randomChecks()
	o.define(a, fmt.Sprint("list the checks ", checks, " of"), func() { a.checks = checks })
}

// editFailedChecks is like editChecks, but first crashes the application. A definition in a file is
// applied by either a reload or a restart of the agent.
func (o *appHost) editFailedChecks(a *app) {
	o.kill(a)
	sleep(o.h.ctx, 8*time.Second)
	if a.fromFile && o.rand.IntN(2) == 0 {
		o.interrupt("kill", 0, func() { o.editChecks(a) })
	} else {
		o.editChecks(a)
	}
}

// cutLink isolates the host of a client agent, on which an instance meanwhile stops serving.
func (o *appHost) cutLink(a *app) {
	if o.isServer() {
		return
	}
	length := pick[time.Duration](o.rand, 4, 12, 30) * time.Second
	cut := interval{time.Now(), time.Now().Add(length)}
	o.cuts = append(o.cuts, cut)
	o.change(fmt.Sprint("cut the link for ", length), func() { o.isCut = true })
	o.h.sever([]*server{o.server}, o.h.agents(), length)
	sleep(o.h.ctx, upTo(o.rand, 2*time.Second))
	pick(o.rand, o.kill, o.kill, o.deregister, o.deploy, o.switchRole, o.toggleMaintenance, o.toggleNodeMaintenance)(a)
	sleep(o.h.ctx, time.Until(cut.ended)+catchUpTime)
	o.change("the link has settled", func() { o.isCut = false })
}

// deploy registers a new port before the application listens there.
func (o *appHost) deploy(a *app) {
	o.lastPort++
	o.define(a, "deploy", func() { a.code, a.port = 0, o.lastPort })
}

func (o *appHost) deregister(a *app) {
	o.define(a, "deregister", func() { a.registered, a.maintenance = false, false })
}

func (o *appHost) toggleMaintenance(a *app) {
	o.change(fmt.Sprint("maintenance ", !a.maintenance, " ", a.id), func() { a.maintenance = !a.maintenance })
	o.put(fmt.Sprintf("service/maintenance/%s?enable=%t", a.id, a.maintenance), "")
}

func (o *appHost) toggleNodeMaintenance(*app) {
	o.change(fmt.Sprint("node maintenance ", !o.maintenance), func() { o.maintenance = !o.maintenance })
	o.put(fmt.Sprint("maintenance?enable=", o.maintenance), "")
}

func (o *appHost) restartAgent(*app) { o.interrupt("restart", 0, func() {}) }

func (o *appHost) stopAgent(a *app) {
	meanwhile := o.kill
	if a.fromFile {
		meanwhile = pick(o.rand, o.kill, o.deregister, o.deploy, o.switchRole, o.editChecks)
	}
	o.interrupt(pick(o.rand, "stop", "kill"), pick[time.Duration](o.rand, 0, 3, 8, 12)*time.Second, func() { meanwhile(a) })
}

func (o *appHost) reboot(*app) {
	o.interrupt(pick(o.rand, "stop", "kill"), 3*time.Second, func() {
		o.boots++
		for _, a := range o.apps {
			o.kill(a)
		}
	})
	sleep(o.h.ctx, 2*time.Second)
	for _, a := range o.apps {
		o.repair(a)
	}
}

func (o *appHost) emptyDataDirectory(a *app) {
	if o.isServer() {
		return
	}
	o.interrupt(pick(o.rand, "stop", "kill"), pick(o.rand, 0, 3*time.Second), func() {
		if slices.ContainsFunc(o.apps, o.hasUnsyncedFileTag) {
			o.h.trace.add("%s keeps its data directory", o.name)
			return
		}
		o.wipe()
		o.kill(a)
		o.change("empty the data directory", func() {
			o.maintenance = false
			for _, a := range o.apps {
				a.registered, a.maintenance = a.registered && a.fromFile, false
			}
		})
	})
}

// hasUnsyncedFileTag reports whether the application's tag in the catalog differs from the tag in
// its definition file. An agent that has lost its data directory mistakes the catalog's tag for
// another program's override. docs/reference/limits.md lists that as a known wrong answer.
func (o *appHost) hasUnsyncedFileTag(a *app) bool {
	listed := listingOf(o.h.reference.last(), o.name, a.id).tag
	return a.fromFile && listed != "" && listed != a.tag
}

func (o *appHost) isServer() bool { return o.clientConfig == "" }

// interrupt ends the agent's process, and starts a new one. Only one server is interrupted at a
// time.
func (o *appHost) interrupt(how string, length time.Duration, meanwhile func()) {
	if o.isServer() {
		select {
		case o.site.serverTurn <- struct{}{}:
		default:
			return
		}
		defer o.h.tasks.Go(func() {
			o.h.await("all servers are healthy voters", convergeTime, o.h.healthy)
			sleep(o.h.ctx, 2*electionTime)
			<-o.site.serverTurn
		})
	}
	p, boots, began := o.process.Load(), o.boots, time.Now()
	o.change(how+" the agent", func() { o.down = how != "restart" })
	switch {
	case how == "kill":
		p.crash()
	case how == "stop" && !o.isServer() && p.agent.CheckRejoin(o.h.ctx) == nil:
		_ = p.agent.Leave(o.h.ctx) // fails only if the test run has ended
	default:
		p.agent.AnnounceStop()
		p.stop()
	}
	<-p.ended
	o.h.http.CloseIdleConnections()
	sleep(o.h.ctx, length+100*time.Millisecond)
	meanwhile()
	o.outages = append(o.outages, outage{interval: interval{began, time.Now()}, rebooted: o.boots != boots, long: length > 10*time.Second})
	o.start()
	o.change("the agent has started", func() { o.down = false })
}
