package e2e

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

const (
	// turns is how many times each of the compared loads is measured, in alternation. turnTime is
	// the length of one measurement. It must not be too short, because the system reports CPU time
	// in hundredths of a second.
	turns    = 5
	turnTime = time.Second
	// fewAuthorizers and manyAuthorizers are the numbers of concurrent clients.
	fewAuthorizers, manyAuthorizers = 16, 64
	// askLimit is the timeout of one request.
	askLimit = 20 * time.Second
)

// question is a benchmark client that repeats one request on its own connection.
type question struct {
	net.Conn
	in    *bufio.Reader
	bytes []byte
	reply []byte // buffer for DNS replies
}

// asking opens authorizers connections to address, and assigns the encoded requests in texts to them in
// rotation. The returned function sends requests on all connections for a given duration, and
// returns the number of requests. The body of a PUT request changes each time.
func asking(b *testing.B, authorizers int, network, address string, texts ...[]byte) func(time.Duration) int {
	b.Helper()
	var all []*question
	for i := range authorizers {
		c, err := net.Dial(network, address)
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { c.Close() })
		all = append(all, &question{Conn: c, in: bufio.NewReaderSize(c, 64<<10), bytes: slices.Clone(texts[i%len(texts)]), reply: make([]byte, dns.MaxMsgSize)})
	}
	ask := (*question).askHTTP
	if network == "udp" {
		ask = (*question).askDNS
	}
	run := func(d time.Duration) int {
		end := time.Now().Add(d)
		var asked atomic.Int64
		var group sync.WaitGroup
		for _, q := range all {
			group.Go(func() {
				n := 0
				defer func() { asked.Add(int64(n)) }()
				for time.Now().Before(end) {
					if err := ask(q); err != nil {
						b.Error(err)
						return
					}
					n++
				}
			})
		}
		group.Wait()
		if b.Failed() {
			b.FailNow()
		}
		return int(asked.Load())
	}
	// Send requests on all connections right away, because the agent closes connections that stay
	// silent.
	run(10 * time.Millisecond)
	return run
}

// changeValue replaces the last eight bytes of a value. Benchmarks of writes must change their data,
// because a write of the stored value skips most of Muster's work.
func changeValue(value []byte) { strconv.AppendInt(value[:len(value)-8], 1e7+rand.Int64N(9e7), 10) }

// askHTTP sends the request and reads the response. It parses as little as possible, to leave the
// machine's CPU time to the agent.
func (q *question) askHTTP() error {
	if bytes.HasPrefix(q.bytes, []byte("PUT ")) {
		changeValue(q.bytes)
	}
	if err := q.SetDeadline(time.Now().Add(askLimit)); err != nil {
		return err
	}
	if _, err := q.Write(q.bytes); err != nil {
		return err
	}
	length := -1
	for first := true; ; first = false {
		line, err := q.in.ReadSlice('\n')
		if err != nil {
			return err
		}
		line = bytes.TrimRight(line, "\r\n")
		if first && !bytes.HasPrefix(line, []byte("HTTP/1.1 200")) {
			return fmt.Errorf("answered with %q", line)
		}
		if len(line) == 0 {
			break
		}
		if value, ok := bytes.CutPrefix(line, []byte("Content-Length: ")); ok {
			if length, err = strconv.Atoi(string(value)); err != nil {
				return err
			}
		}
	}
	if length < 0 {
		return fmt.Errorf("an answer has no length")
	}
	_, err := q.in.Discard(length)
	return err
}

// askDNS sends the DNS query, and returns an error unless the reply is a success with three answer
// records.
func (q *question) askDNS() error {
	if err := q.SetDeadline(time.Now().Add(askLimit)); err != nil {
		return err
	}
	if _, err := q.Write(q.bytes); err != nil {
		return err
	}
	n, err := q.Read(q.reply)
	if err != nil {
		return err
	}
	if n < 12 || !bytes.Equal(q.reply[:2], q.bytes[:2]) || q.reply[3]&0xf != 0 || q.reply[6] != 0 || q.reply[7] != 3 {
		return fmt.Errorf("answered with %x", q.reply[:n])
	}
	return nil
}

// getting returns an encoded HTTP GET request for the path target.
func getting(target string) []byte {
	return []byte("GET " + target + " HTTP/1.1\r\nHost: muster\r\n\r\n")
}

// turn is the result of one measurement period: the requests per second, and each agent's CPU time
// per request, in nanoseconds.
type turn struct {
	rate float64
	cpu  map[*proctest.Agent]float64
}

// measureTurn calls run for turnTime, and measures the request rate and each agent's CPU time.
func measureTurn(b *testing.B, f *proctest.Cluster, run func(time.Duration) int) turn {
	b.Helper()
	before := map[*proctest.Agent]time.Duration{}
	for _, v := range f.Agents() {
		before[v] = usageOf(b, v.Pid()).cpu
	}
	began := time.Now()
	n := float64(run(turnTime))
	t := turn{rate: n / time.Since(began).Seconds(), cpu: map[*proctest.Agent]float64{}}
	for _, v := range f.Agents() {
		t.cpu[v] = float64(usageOf(b, v.Pid()).cpu-before[v]) / n
	}
	return t
}

// of returns the total CPU time that the given agents spent per request, in nanoseconds.
func (t turn) of(vessels ...*proctest.Agent) float64 {
	sum := 0.0
	for _, v := range vessels {
		sum += t.cpu[v]
	}
	return sum
}

// compareTurns measures the runs in alternation, several times each, and returns the measurements
// of each run.
func compareTurns(b *testing.B, f *proctest.Cluster, runs ...func(time.Duration) int) [][]turn {
	b.Helper()
	out := make([][]turn, len(runs))
	for range turns {
		for i, run := range runs {
			out[i] = append(out[i], measureTurn(b, f, run))
		}
	}
	return out
}

// middle applies the function of to each measurement, and returns the median of the results.
func middle(all []turn, of func(turn) float64) float64 {
	values := make([]float64, len(all))
	for i, t := range all {
		values[i] = of(t)
	}
	slices.Sort(values)
	return values[len(values)/2]
}

func rateOf(t turn) float64 { return t.rate }

// together combines several runs into one that executes them concurrently and adds up their request
// counts.
func together(runs ...func(time.Duration) int) func(time.Duration) int {
	return func(d time.Duration) int {
		var sum atomic.Int64
		var group sync.WaitGroup
		for _, run := range runs {
			group.Go(func() { sum.Add(int64(run(d))) })
		}
		group.Wait()
		return int(sum.Load())
	}
}

// idling waits for d without sending requests, and returns the number of whole seconds in d.
func idling(d time.Duration) int {
	rest := time.NewTimer(d)
	<-rest.C
	return int(d / time.Second)
}

// benchFleet starts three servers and a client agent. It stores a key, and registers services with
// 3 and 50 instances. Each instance has its own node and a passing check.
func benchFleet(b *testing.B) (f *proctest.Cluster, leader *proctest.Agent) {
	b.Helper()
	f = startFastCluster(b, 3, 1, "")
	leader = f.Leader(b)
	put := func(path, body string) {
		b.Helper()
		ctx, cancel := context.WithTimeout(context.Background(), askLimit)
		defer cancel()
		status, answer, err := request(ctx, http.DefaultClient, "PUT", "http://"+leader.Address()+path, body)
		if err != nil || status != http.StatusOK {
			b.Fatalf("%s: status %d %s %v", path, status, answer, err)
		}
	}
	put("/v1/kv/bench", strings.Repeat("v", 256))
	for i := range manyAuthorizers {
		put(fmt.Sprintf("/v1/kv/bench/%d", i), strings.Repeat("v", 256))
	}
	for _, instances := range []int{3, 50} {
		for i := range instances {
			put("/v1/catalog/register", fmt.Sprintf(`{"Node": "of%d-%d", "Address": "10.0.%[1]d.%d",
				"Service": {"ID": "of%[1]d-%[2]d", "Service": "of%[1]d", "Port": 8080, "Tags": ["v1", "primary"]},
				"Check": {"CheckID": "alive", "Name": "alive", "Status": "passing", "ServiceID": "of%[1]d-%[2]d", "Output": "HTTP GET: 200 OK"}}`,
				instances, i, i+1))
		}
	}
	return f, leader
}

// everyTarget returns one GET request for each client, with the client's number in place of %d in
// pattern. If pattern has no %d, it returns a single request.
func everyTarget(pattern string) (texts [][]byte) {
	if !strings.Contains(pattern, "%d") {
		return [][]byte{getting(pattern)}
	}
	for i := range manyAuthorizers {
		texts = append(texts, getting(fmt.Sprintf(pattern, i)))
	}
	return texts
}

// BenchmarkClusterReads measures the CPU time that one read in the default consistency mode costs
// the cluster's processes. It alternates between reading from the leader, a follower, all servers
// and a client agent, and reports the median for each.
//
// The reported shares are relative to the cost of a read that is sent directly to the leader. They
// exclude the CPU time that the processes use when idle.
func BenchmarkClusterReads(b *testing.B) {
	f, leader := benchFleet(b)
	for _, c := range []struct{ name, target string }{
		{"key", "/v1/kv/bench"},
		{"keys", "/v1/kv/bench/%d"}, // each client reads its own key
		{"health-3", "/v1/health/service/of3?passing"},
		{"health-50", "/v1/health/service/of50?passing"},
	} {
		for _, authorizers := range []int{fewAuthorizers, manyAuthorizers} {
			b.Run(fmt.Sprint(c.name, "/", authorizers), func(b *testing.B) {
				for b.Loop() {
					benchReads(b, f, leader, authorizers, everyTarget(c.target))
				}
			})
		}
	}
	mustLead(b, f, leader)
}

func benchReads(b *testing.B, f *proctest.Cluster, leader *proctest.Agent, authorizers int, texts [][]byte) {
	follower, client := f.Followers(leader)[0], f.Clients[0]
	to := func(v *proctest.Agent) func(time.Duration) int {
		return asking(b, authorizers, "tcp", v.Address(), texts...)
	}
	var three []func(time.Duration) int
	for _, v := range f.Servers {
		three = append(three, to(v))
	}
	got := compareTurns(b, f, idling, to(leader), to(follower), together(three...), to(client))
	idle, own, followed, shared, asked := got[0], got[1], got[2], got[3], got[4]
	spent := func(turns []turn, by ...*proctest.Agent) float64 {
		return middle(turns, func(t turn) float64 { return t.of(by...) })
	}
	// busy returns the CPU time per read, after subtracting the CPU time that the processes use
	// while they are idle.
	busy := func(turns []turn, by ...*proctest.Agent) float64 {
		return middle(turns, func(t turn) float64 { return t.of(by...) - spent(idle, by...)/t.rate })
	}
	b.ReportMetric(spent(idle, leader)/1e6, "leader-idle-cpu-ms/s")
	b.ReportMetric(spent(idle, f.Agents()...)/1e6, "all-idle-cpu-ms/s")
	b.ReportMetric(spent(own, leader), "leader-cpu-ns/read")
	b.ReportMetric(spent(followed, leader), "leader-cpu-ns/followed-read")
	b.ReportMetric(busy(followed, leader)/busy(own, leader), "leader-share")
	b.ReportMetric(spent(followed, follower), "follower-cpu-ns/read")
	b.ReportMetric(spent(asked, client), "client-cpu-ns/read")
	b.ReportMetric(spent(asked, f.Agents()...), "client-all-cpu-ns/read")
	b.ReportMetric(busy(asked, client)/busy(own, leader), "client-share")
	b.ReportMetric(busy(asked, f.Agents()...)/busy(own, leader), "client-all-share")
	b.ReportMetric(middle(own, rateOf), "leader-reads/s")
	b.ReportMetric(middle(followed, rateOf), "follower-reads/s")
	b.ReportMetric(middle(shared, rateOf), "three-reads/s")
	b.ReportMetric(middle(asked, rateOf), "client-reads/s")
}

// mustLead fails the benchmark if the given server is no longer the leader, because the results
// would then include a change of leader.
func mustLead(b *testing.B, f *proctest.Cluster, leader *proctest.Agent) {
	b.Helper()
	if now := f.Leader(b); now != leader {
		b.Errorf("%s leads, and %s did at first: the figures are of a change", now.Name, leader.Name)
	}
}
