package bootstrap

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/testenv"
)

// testCluster is a set of bootstrapping servers on a network that drops and delays messages. The
// test controls which servers each one sees.
type testCluster struct {
	t       *testing.T
	mu      sync.Mutex
	rand    *rand.Rand
	loss    float64
	servers map[string]*testServer
	expects int
	forgets bool // servers forget the configurations that they have promised
	mixed   bool // some servers have no bootstrap_expect
	leftOut bool // a server has reported errLeftOut
	prompt  bool // no request times out
}

// testServer is a server of a testCluster. It holds the state that survives a restart.
type testServer struct {
	w       *testCluster
	id      string
	expects int
	sees    []string
	up      bool
	dead    bool // the server never returns
	life    int
	voters  []string
	disk    int // counts the server's data directories, including wiped ones
	promise []byte
	run     *server
	stop    context.CancelFunc
	// links has a random source for the requests to each server. With a shared source, the
	// order of goroutines would change the history of a seed.
	links map[string]*rand.Rand
}

func newTestCluster(t *testing.T, seed uint64, servers, expects int) *testCluster {
	w := &testCluster{t: t, rand: rand.New(rand.NewPCG(seed, 1)), expects: expects, servers: map[string]*testServer{}}
	for i := range servers {
		id := fmt.Sprintf("s%d", i)
		links := map[string]*rand.Rand{}
		for j := range servers {
			links[fmt.Sprintf("s%d", j)] = rand.New(rand.NewPCG(seed, w.rand.Uint64()))
		}
		w.servers[id] = &testServer{w: w, id: id, expects: expects, sees: []string{id}, links: links}
	}
	return w
}

// chance returns true with the probability p.
func (w *testCluster) chance(p float64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rand.Float64() < p
}

// loses decides at random whether the network drops a message.
func (w *testCluster) loses(r *rand.Rand) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return r.Float64() < w.loss
}

func (w *testCluster) wait(most time.Duration) {
	w.mu.Lock()
	d := time.Duration(w.rand.Int64N(int64(most)))
	w.mu.Unlock()
	time.Sleep(d)
}

func (w *testCluster) pick(n int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rand.IntN(n)
}

func (w *testCluster) ids() []string {
	var ids []string
	for id, s := range w.servers {
		if !s.dead {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// start starts or restarts the server's process.
func (s *testServer) start() {
	s.w.mu.Lock()
	s.up = true
	s.life++
	life := s.life
	s.w.mu.Unlock()
	alive := func() bool {
		s.w.mu.Lock()
		defer s.w.mu.Unlock()
		return s.up && s.life == life
	}
	f := &server{
		id: s.id, expects: s.expects, woken: make(chan struct{}, 1),
		node: testNode{s, alive}, logBootstrap: func(string) {},
		visibleServers: func() visible {
			s.w.mu.Lock()
			defer s.w.mu.Unlock()
			if !s.w.mixed {
				return visible{expecting: slices.Clone(s.sees)}
			}
			var members []gossip.Member
			for _, id := range s.sees {
				m := gossip.Member{ID: id}
				if n := s.w.servers[id].expects; n > 0 {
					m.Tags = map[string]string{"expect": fmt.Sprint(n)}
				}
				members = append(members, m)
			}
			return visibleTo(s.id, s.expects, members)
		},
		ask: func(ctx context.Context, id string, call request) (response, error) {
			return s.w.carry(ctx, s.links[id], id, call)
		},
	}
	s.w.mu.Lock()
	s.run = f
	s.w.mu.Unlock()
	ctx, cancel := context.WithCancel(s.w.t.Context())
	s.stop = cancel
	go func() {
		for ctx.Err() == nil && len(f.node.Voters()) == 0 {
			err := f.try(ctx)
			s.w.mu.Lock()
			s.w.leftOut = s.w.leftOut || errors.Is(err, errLeftOut)
			s.w.mu.Unlock()
			select {
			case <-ctx.Done():
			case <-f.woken:
			case <-time.After(expectInterval):
			}
		}
	}()
	synctest.Wait() // the first attempt precedes the test's next change
}

func (s *testServer) kill() {
	s.w.mu.Lock()
	s.up = false
	s.w.mu.Unlock()
	s.stop()
}

// carry delivers a request to a server. It may delay or drop the request, and may deliver it even
// after the caller has stopped waiting.
func (w *testCluster) carry(ctx context.Context, link *rand.Rand, id string, call request) (response, error) {
	type result struct {
		a   response
		err error
	}
	done := make(chan result, 1)
	lost := errors.New("lost")
	w.mu.Lock()
	r := rand.New(rand.NewPCG(link.Uint64(), link.Uint64()))
	late := r.Float64() < 0.05 && !w.prompt
	w.mu.Unlock()
	delay := func(most time.Duration) { time.Sleep(time.Duration(r.Int64N(int64(most)))) }
	go func() {
		delay(20 * time.Millisecond)
		if late {
			delay(3 * time.Second)
		}
		body, err := json.Marshal(call)
		if err != nil {
			w.t.Error(err)
		}
		read, err := parseRequest(body)
		if err != nil {
			w.t.Errorf("%s: %v", body, err)
		}
		w.mu.Lock()
		var f *server
		if s := w.servers[id]; s.up {
			f = s.run
		}
		w.mu.Unlock()
		if f == nil || w.loses(r) {
			done <- result{err: lost}
			return
		}
		a, err := f.answer(read)
		delay(20 * time.Millisecond)
		if w.loses(r) {
			err = lost
		}
		done <- result{a, err}
	}()
	select {
	case r := <-done:
		return r.a, r.err
	case <-ctx.Done():
		return response{}, ctx.Err()
	}
}

// testNode is the fake Raft node of a testServer.
type testNode struct {
	s     *testServer
	alive func() bool
}

func (n testNode) Voters() []string {
	n.s.w.mu.Lock()
	defer n.s.w.mu.Unlock()
	return n.s.voters
}

func (n testNode) LastIndex() uint64 { return uint64(min(len(n.Voters()), 1)) }

func (n testNode) Nonce() string {
	n.s.w.mu.Lock()
	defer n.s.w.mu.Unlock()
	if n.s.voters != nil {
		return ""
	}
	return fmt.Sprintf("%s-%d", n.s.id, n.s.disk)
}

func (n testNode) Promise() []byte {
	n.s.w.mu.Lock()
	defer n.s.w.mu.Unlock()
	if n.s.w.forgets {
		// Simulate a server that forgets the configurations that it has promised. It keeps only its
		// ballots.
		var p promise
		if json.Unmarshal(n.s.promise, &p) != nil || p.Servers == nil {
			return n.s.promise
		}
		p.Servers, p.Past = nil, nil
		b, _ := json.Marshal(p)
		return b
	}
	return n.s.promise
}

func (n testNode) KeepPromise(b []byte) error {
	if !n.alive() {
		return errors.New("it died")
	}
	n.s.w.mu.Lock()
	defer n.s.w.mu.Unlock()
	n.s.promise = b
	return nil
}

func (n testNode) BootstrapServers(ids []string) (bool, error) {
	if !n.alive() {
		return false, errors.New("it died")
	}
	n.s.w.mu.Lock()
	defer n.s.w.mu.Unlock()
	if n.s.voters != nil {
		return false, nil
	}
	n.s.voters, n.s.promise = slices.Clone(ids), nil
	return true, nil
}

// made returns the installed configurations, each with the number of servers that have installed
// it.
func (w *testCluster) made() map[string]int {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := map[string]int{}
	for _, s := range w.servers {
		if s.voters != nil {
			out[strings.Join(s.voters, " ")]++
		}
	}
	return out
}

// clusters returns the configurations that a quorum has installed, and reports whether two of them
// share a server.
func (w *testCluster) clusters() (electable [][]string, split bool) {
	for text, by := range w.made() {
		voters := strings.Fields(text)
		if by < quorum(len(voters)) {
			continue
		}
		for _, other := range electable {
			split = split || slices.ContainsFunc(voters, func(id string) bool { return slices.Contains(other, id) })
		}
		electable = append(electable, voters)
	}
	return electable, split
}

// lost reports whether a surviving server has installed a configuration that can never reach a
// quorum, because too many of its servers died permanently after they promised it.
func (w *testCluster) lost() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.servers {
		living := slices.DeleteFunc(slices.Clone(s.voters), func(id string) bool { return w.servers[id].dead })
		if !s.dead && s.voters != nil && len(living) < quorum(len(s.voters)) {
			return true
		}
	}
	return false
}

// see chooses random groups of servers that see each other, so that the servers have inconsistent
// member lists.
func (w *testCluster) see() {
	ids := w.ids()
	for _, i := range []int{0, 1} { // two groups at a time, which may overlap
		size := min(len(ids), w.expects+w.pick(2))
		order := slices.Clone(ids)
		w.mu.Lock()
		w.rand.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
		w.mu.Unlock()
		group := order[:size]
		slices.Sort(group)
		for _, id := range group {
			if i == 1 && w.chance(0.3) {
				continue
			}
			sees := group
			if w.chance(0.05) {
				sees = without(group, order[w.pick(size)])
			}
			if !slices.Contains(sees, id) {
				sees = append([]string{id}, sees...)
				slices.Sort(sees)
			}
			w.mu.Lock()
			w.servers[id].sees = slices.Clone(sees)
			w.mu.Unlock()
		}
	}
}

// awaitCluster reports whether a configuration gets a quorum in time.
func (w *testCluster) awaitCluster() bool {
	for range 100 {
		if list, _ := w.clusters(); len(list) > 0 {
			return true
		}
		time.Sleep(expectInterval)
	}
	return false
}

// followLeftOutRemedy acts as an operator who follows the advice in errLeftOut. If a server has
// reported that error, it gives every server a bootstrap_expect.
func (w *testCluster) followLeftOutRemedy() {
	w.mu.Lock()
	advised := w.leftOut
	w.mu.Unlock()
	if !advised {
		return
	}
	for _, id := range w.ids() {
		if s := w.servers[id]; s.expects == 0 {
			s.kill()
			w.mu.Lock()
			s.expects = w.expects
			w.mu.Unlock()
			s.start()
		}
	}
	w.awaitCluster()
}

// found runs a random schedule in which the servers first have inconsistent member lists, and then
// all see each other. It reports whether that resulted in two clusters that share a server.
func found(t *testing.T, seed uint64, forgets, mixed bool) (split bool) {
	synctest.Test(t, func(t *testing.T) {
		r := rand.New(rand.NewPCG(seed, 2))
		servers := 3 + r.IntN(4)
		expects := 2 + r.IntN(servers-1)
		w := newTestCluster(t, seed, servers, expects)
		w.forgets, w.mixed = forgets, mixed
		keeper := "" // has bootstrap_expect, and is never lost
		if mixed {
			order := r.Perm(servers)
			keeper = w.ids()[order[0]]
			for _, i := range order[1+r.IntN(servers-1):] {
				w.servers[w.ids()[i]].expects = 0
			}
		}
		w.loss = max(0, 0.4*r.Float64()-0.1)
		dying := 0 // how many servers may die permanently; two might have formed a cluster
		if r.IntN(3) == 0 {
			dying = min(servers-expects, 1)
		}
		for _, s := range w.servers {
			s.start()
		}
		defer func() {
			for _, s := range w.servers {
				s.kill()
			}
			time.Sleep(10 * time.Second) // let the requests in flight end
		}()
		for range 10 + r.IntN(30) {
			w.see()
			w.wait(400 * time.Millisecond)
			if w.chance(0.2) {
				ids := w.ids()
				s := w.servers[ids[w.pick(len(ids))]]
				s.kill()
				if dying > 0 && s.id != keeper && w.chance(0.5) && len(w.made()) == 0 {
					dying--
					s.dead = true
				} else {
					w.wait(500 * time.Millisecond)
					s.start()
				}
			}
			var list [][]string
			if list, split = w.clusters(); split {
				if !forgets {
					t.Errorf("seed %d: two clusters: %v", seed, list)
				}
				break
			}
		}
		// From now on, no message is lost, and all live servers see each other.
		w.mu.Lock()
		w.loss, w.leftOut = 0, false
		w.mu.Unlock()
		ids := w.ids()
		for _, id := range ids {
			w.mu.Lock()
			w.servers[id].sees = ids
			w.mu.Unlock()
		}
		if !w.awaitCluster() && len(ids) < servers {
			w.followLeftOutRemedy()
		}
		list, again := w.clusters()
		split = split || again
		if !forgets {
			if again {
				t.Errorf("seed %d: two clusters: %v", seed, list)
			}
			if len(list) == 0 {
				w.mu.Lock()
				w.prompt = true // a timeout would hide the diagnosis
				w.mu.Unlock()
				var states []string
				void := false
				for _, id := range ids {
					s := w.servers[id]
					err := s.run.try(t.Context())
					// These errors are acceptable outcomes, which only an operator can resolve.
					void = void || errors.Is(err, errVoid) || errors.Is(err, errStuck) && w.lost()
					states = append(states, fmt.Sprintf("%s has %v, promised %s: %v", id, s.voters, s.promise, err))
				}
				if void {
					return
				}
				t.Errorf("seed %d: %d servers that expect %d, of which %d live, began nothing:\n%s", seed, servers, expects, len(ids), strings.Join(states, "\n"))
			}
		}
	})
	return split
}

// No two clusters share a server, despite inconsistent member lists, lost messages, crashes and
// restarts. A cluster is bootstrapped as soon as all servers see each other.
func TestServersThatSeeDifferentOthersBeginOneCluster(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	first := testenv.Seed(t)
	for seed := first; seed < first+300; seed++ {
		found(t, seed, false, false)
		if found(t, seed, false, true); t.Failed() {
			return
		}
	}
}

// If servers forget their promises, two clusters do form. That shows that
// TestServersThatSeeDifferentOthersBeginOneCluster can detect the fault.
func TestWithoutPromisesTwoClustersBegin(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for seed := range uint64(3000) {
		if found(t, seed, true, false) {
			return
		}
	}
	t.Error("no two clusters were found")
}

// A server in bootstrap mode searches for a cluster as long as other agents may exist.
func TestHowLongBootstrapModeLooks(t *testing.T) {
	refused, slow := errors.New("dial tcp: connect: connection refused"), errors.New("i/o timeout")
	for _, c := range []struct {
		name      string
		joined    error
		pending   bool
		remembers bool
		meets     bool
		looks     time.Duration
	}{
		{name: "its own address"},
		{name: "nobody listens", joined: errors.Join(fmt.Errorf("first: %w", refused), errors.Join(refused, refused))},
		{name: "one is slow", joined: errors.Join(refused, slow), looks: aloneSearch},
		{name: "others are known", meets: true, looks: aloneSearch},
		{name: "others were known", remembers: true, looks: aloneSearch},
		{name: "not all were asked", pending: true, looks: aloneLimit},
	} {
		members := pool{{ID: "self"}}
		if c.meets {
			members = append(members, gossip.Member{ID: "other"})
		}
		b := &Bootstrapper{
			ID: "self", Pool: members, KnewMembers: c.remembers,
			server: &server{woken: make(chan struct{}, 1)}, searched: make(chan struct{}),
		}
		if !c.pending {
			b.Searched(c.joined)
		}
		if c.looks > 0 && b.mayBootstrap(c.looks-1) || !b.mayBootstrap(c.looks) {
			t.Errorf("%s: it does not look for %s", c.name, c.looks)
		}
	}
}

// pool is a pool whose members do not change.
type pool []gossip.Member

func (p pool) Members() []gossip.Member { return slices.Clone(p) }

func (pool) Subscribe() (<-chan struct{}, func()) { return nil, func() {} }

// Any bootstrap request is either parsed or rejected with an error.
func FuzzRequest(f *testing.F) {
	for _, seed := range []string{
		`{"Op":"look"}`,
		`{"Op":"prepare","Ballot":{"Round":1,"By":"a"}}`,
		`{"Op":"accept","Ballot":{"Round":1,"By":"a"},"Servers":["a","b"],"Nonces":["a-0","b-0"],"Dead":[{"First":{"Round":1,"By":"b"},"Ballot":{"Round":1,"By":"b"},"Servers":["b","c"],"Nonces":["b-0","c-0"]}]}`,
		`{"Op":"accept","Ballot":{"Round":1,"By":"a"},"Servers":["a","b"],"Nonces":["a-0"]}`,
		`{"Op":"accept","Ballot":{"Round":1,"By":"a"},"Servers":["b","a"]}`,
		`{"Op":"accept"`, `null`, `[]`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		c, err := parseRequest(body)
		if err != nil {
			return
		}
		again, err := json.Marshal(c)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := parseRequest(again); err != nil {
			t.Errorf("%s is read, but not %s: %v", body, again, err)
		}
		s := &testServer{w: newTestCluster(nil, 1, 1, 2), id: "a", sees: []string{"a", "b"}}
		run := &server{
			id: "a", expects: 2, woken: make(chan struct{}, 1), node: testNode{s, func() bool { return true }},
			visibleServers: func() visible { return visible{expecting: s.sees} },
		}
		got, err := run.answer(c)
		if err != nil {
			t.Fatal(err)
		}
		if len(got.Promise.Servers) > 0 && !slices.Equal(got.Promise.Servers, s.sees) {
			t.Errorf("%s makes it promise %q", body, got.Promise.Servers)
		}
	})
}

func TestServersThatStartAreNoAlarm(t *testing.T) {
	other := errors.New("connection refused")
	for _, c := range []struct{ err, want error }{
		{nil, nil},
		{other, other},
		{fmt.Errorf("cannot ask: %w", &rpc.HandshakeError{Status: rpc.StatusNotServed, Protocol: 2}), errStarting},
	} {
		if got := startingOr(c.err); !errors.Is(got, c.want) || got != nil && strings.Contains(got.Error(), "protocol") {
			t.Errorf("%v is told as %v, want %v", c.err, got, c.want)
		}
	}
	refused := &rpc.HandshakeError{Status: rpc.StatusWrongCluster}
	if got := startingOr(refused); got != error(refused) {
		t.Errorf("%v is told as %v", refused, got)
	}
}

// The result of visibleTo, and therefore the log message, does not depend on the order of the
// servers.
func TestElectorateHasNoOrder(t *testing.T) {
	var servers []gossip.Member
	for i, tags := range []map[string]string{
		{"expect": "3"}, {"expect": "3"}, {"expect": "5"}, {"expect": "2"}, {}, {"bootstrap": "1"}, {"bootstrap": "1"},
	} {
		servers = append(servers, gossip.Member{Name: fmt.Sprintf("n%d", i), ID: fmt.Sprintf("id%d", i), Tags: tags})
	}
	want := visible{
		expecting: []string{"id0", "id1", "id4"}, others: []string{"id2", "id3", "id5", "id6"},
		soloServer: "n5", disagrees: `n2 expects "5", n3 expects "2"`,
	}
	random := rand.New(rand.NewPCG(1, 1))
	for range 100 {
		random.Shuffle(len(servers), func(i, j int) { servers[i], servers[j] = servers[j], servers[i] })
		if got := visibleTo("id0", 3, servers); !reflect.DeepEqual(got, want) {
			t.Fatalf("it sees %+v, want %+v", got, want)
		}
	}
	for i := range 20 {
		servers = append(servers, gossip.Member{Name: fmt.Sprintf("more%02d", i), ID: fmt.Sprintf("more%02d", i), Tags: map[string]string{"expect": "7"}})
	}
	if got := visibleTo("id0", 3, servers).disagrees; !strings.HasSuffix(got, ", 12 more servers have other values") {
		t.Errorf("of many that disagree it says %q", got)
	}
}

func TestServersWithoutANumber(t *testing.T) {
	for _, c := range []struct {
		expects  []int
		promised bool // s0 has collected all promises, and failed
		want     string
	}{
		{expects: []int{3, 0, 0}, want: "map[s0 s1 s2:3]"},
		{expects: []int{0, 0, 3}, want: "map[s0 s1 s2:3]"},
		{expects: []int{0, 3, 3, 3}, want: "map[s1 s2 s3:3]"},
		{expects: []int{3, 0, 0}, promised: true, want: "map[s0 s1 s2:2]"},
		{expects: []int{0, 3}, want: "map[]"},
		{expects: []int{0, 0, 0}, want: "map[]"},
		{expects: []int{0, 0, 2, 3}, want: "map[]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newTestCluster(t, 1, len(c.expects), 0)
			w.mixed = true
			ids := w.ids()
			for i, id := range ids {
				s := w.servers[id]
				if s.expects, s.sees = c.expects[i], ids; c.promised {
					first := ballot{1, "s0"}
					s.promise, _ = json.Marshal(promise{Floor: first, First: first, Ballot: first, Servers: ids})
					s.sees, s.dead = ids[1:], i == 0
				}
			}
			defer time.Sleep(10 * time.Second) // let the requests in flight end
			for _, id := range w.ids() {
				w.servers[id].start()
				defer w.servers[id].kill()
			}
			time.Sleep(time.Minute)
			if got := fmt.Sprint(w.made()); got != c.want {
				t.Errorf("%+v: the configurations are %s", c, got)
			}
		})
	}
}
