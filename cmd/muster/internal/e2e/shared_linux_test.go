package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/testenv"
)

// podRequest is a request of an application about its instance. The check is an HTTP check if URL is set.
type podRequest struct{ Op, ID, Address, URL, TTL string }

var errUnknownID = errors.New("status 404")

func goPodClient(t *testing.T, port int) func(podRequest) error {
	client, err := api.NewClient(&api.Config{Address: fmt.Sprint("127.0.0.1:", port)})
	if err != nil {
		t.Fatal(err)
	}
	return func(r podRequest) (err error) {
		switch r.Op {
		case "register":
			check := &api.AgentServiceCheck{TTL: r.TTL}
			if r.URL != "" {
				check = &api.AgentServiceCheck{HTTP: r.URL, Interval: "1s"}
			}
			err = client.Agent().ServiceRegister(&api.AgentServiceRegistration{Name: "web", ID: r.ID, Address: r.Address, Port: 80, Check: check})
		case "pass":
			err = client.Agent().UpdateTTL("service:"+r.ID, "", api.HealthPassing)
		default:
			err = client.Agent().ServiceDeregister(r.ID)
		}
		if e, ok := errors.AsType[api.StatusError](err); ok && e.Code == http.StatusNotFound {
			return errUnknownID
		}
		return err
	}
}

func pythonPodClient(t *testing.T, port int) func(podRequest) error {
	command := exec.Command("/usr/bin/python3", "testdata/shared_client.py", fmt.Sprint(port))
	in, inErr := command.StdinPipe()
	out, outErr := command.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		t.Fatal(err)
	}
	proctest.Start(t, command)
	lines := bufio.NewScanner(out)
	return func(r podRequest) error {
		if err := json.NewEncoder(in).Encode(r); err != nil || !lines.Scan() {
			return errors.Join(err, errors.New("python has exited"))
		}
		if err, known := map[string]error{"ok": nil, "404": errUnknownID}[lines.Text()]; known {
			return err
		}
		return errors.New(lines.Text())
	}
}

// deployment runs instances of one service through a load balancer.
type deployment struct {
	t       *testing.T
	clients []func(podRequest) error
	url     string

	sending   sync.Mutex
	reporting map[int]bool

	mu sync.Mutex
	// healthy says, by instance number, whether DNS must return the instance (true) or must omit it
	// (false). Instances that are still changing have no entry.
	healthy map[int]bool
	// up holds the servers whose DNS is watched.
	up []*proctest.Agent
}

func podAddress(n int) string { return fmt.Sprint("192.0.2.", n+1) }

// send retries a request, as an application would while a server is killed. It accepts a 404 only for a repeated
// deregistration.
func (d *deployment) send(op string, n int) {
	d.sending.Lock()
	defer d.sending.Unlock()
	r := podRequest{Op: op, ID: fmt.Sprint("web-", n), Address: podAddress(n), TTL: "15s"}
	if n%4 < 2 {
		r.URL = d.url
	}
	if op != "pass" {
		d.reporting[n] = op == "register" && r.URL == ""
	} else if !d.reporting[n] {
		return
	}
	for began, repeated := time.Now(), false; ; repeated = true {
		err := d.clients[n%2](r)
		if err == nil || err == errUnknownID && repeated && op == "deregister" {
			return
		}
		if err == errUnknownID || time.Since(began) > time.Minute || !backoff.Sleep(d.t.Context(), 100*time.Millisecond) {
			d.t.Errorf("%+v: %v", r, err)
			return
		}
	}
}

// compare returns an error if the DNS of a watched server disagrees with want. The caller holds mu.
func (d *deployment) compare(want map[int]bool) error {
	for _, s := range d.up {
		reply, _, err := (&dns.Client{Net: "tcp", Timeout: 10 * time.Second}).Exchange(new(dns.Msg).SetQuestion("web.service.consul.", dns.TypeA), s.DNSAddress())
		if err != nil {
			return err
		}
		for n, healthy := range want {
			if has := slices.ContainsFunc(reply.Answer, func(r dns.RR) bool { return r.(*dns.A).A.String() == podAddress(n) }); has != healthy {
				return fmt.Errorf("%s: web-%d is in DNS: %t", s.Name, n, has)
			}
		}
	}
	return nil
}

func (d *deployment) locked(do func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	do()
}

// change registers or deregisters a range of instances, and waits until DNS shows that.
func (d *deployment) change(op string, from, to int) {
	want := map[int]bool{}
	for n := from; n < to; n++ {
		d.locked(func() { delete(d.healthy, n) })
		d.send(op, n)
		want[n] = op == "register"
	}
	proctest.Eventually(d.t, time.Minute, "DNS shows the change", func(context.Context) (err error) {
		d.locked(func() { err = d.compare(want) })
		return err
	})
	d.locked(func() { maps.Copy(d.healthy, want) })
}

// Two clients deploy 50 instances through HAProxy and replace them all, while each server in turn is killed.
func TestE2ESharedNode(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	program := findProgram(t, "haproxy")
	if exec.Command("/usr/bin/python3", "-c", "import consul").Run() != nil {
		t.Skip("python-consul is not on this machine")
	}
	c, port := proctest.NewCluster(t, 3, 0, `shared_node = "apps"`), proctest.FreePorts(t).HTTP
	c.Start(t)
	sample := replaceOnce(t, readPage(t, sourceTop+"/configs/haproxy-servers.cfg"), "8500", fmt.Sprint(port))
	for i, s := range c.Servers {
		sample = strings.ReplaceAll(sample, fmt.Sprintf("127.0.0.1%d:${MUSTER_PORT}", i+1), s.Address())
	}
	runProgram(t, program, sample, "-db", "-f", "")
	target := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer target.Close()
	d := &deployment{
		t: t, clients: []func(podRequest) error{goPodClient(t, port), pythonPodClient(t, port)}, url: target.URL,
		reporting: map[int]bool{}, healthy: map[int]bool{}, up: c.Servers,
	}

	const count = 50
	var tasks sync.WaitGroup
	defer tasks.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	tasks.Go(func() {
		for n := 0; backoff.Sleep(ctx, 10*time.Millisecond) && !t.Failed(); n++ {
			d.send("pass", n%(2*count))
		}
	})
	tasks.Go(func() {
		for backoff.Sleep(ctx, 50*time.Millisecond) && !t.Failed() {
			d.locked(func() {
				if err := d.compare(d.healthy); err != nil {
					t.Error(err)
				}
			})
		}
	})
	d.change("register", 0, count)
	for i, s := range c.Servers {
		d.locked(func() { d.up = c.Followers(s) })
		s.Kill(t)
		from, to := i*count/3, (i+1)*count/3
		d.change("register", count+from, count+to)
		d.change("deregister", from, to)
		s.Start(t)
		c.AwaitHealthy(t)
	}
	for _, s := range c.Servers {
		if services, err := s.Client.Agent().Services(); len(services) != count {
			t.Errorf("%s lists %d instances (%v), want %d", s.Name, len(services), err, count)
		}
	}
}
