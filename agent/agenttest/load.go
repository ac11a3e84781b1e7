package agenttest

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/internal/sys/errno"
)

const (
	// loadSlots is the number of keys in use at any time, and also the number of service instances.
	loadSlots = 6
	// A [slot] switches to a new key after keyOps operations, or after keyUnknown operations whose
	// outcome is unknown. Few operations per key keep the linearizability check fast.
	keyOps, keyUnknown = 500, 5
	// requestTimeout is how long a client waits for an answer.
	requestTimeout = 12 * time.Second
	// thinkTime is a client's longest pause between two requests, and calmTime replaces it after
	// [Load.Calm]. refusedPause is the pause after a failed request.
	thinkTime, calmTime, refusedPause = 8 * time.Millisecond, 60 * time.Millisecond, 40 * time.Millisecond
	// finishTimeout is how long [Load.Finish] retries its final reads. Although all faults have
	// ended by then, a busy machine can still cause elections.
	finishTimeout = time.Minute
	// blockTime is how long a blocking query waits for a change.
	blockTime = 100 * time.Millisecond
	// hashInterval is how often the load compares the state hashes of all servers.
	hashInterval = 250 * time.Millisecond
)

// Target is an agent to which a [Load] sends requests.
type Target struct {
	Name    string
	Address string // address of the HTTP API, as host:port
	Server  bool

	agent *Agent // nil unless the agent runs in this process
}

// Target returns the agent as a target of a [Load]. A [Virtual] test must get its targets from here.
func (a *Agent) Target() Target {
	return Target{Name: a.Name, Address: a.HTTP, Server: !a.settings.client, agent: a}
}

// Load is a group of clients that concurrently read and write the same keys and service
// registrations. Each client uses one agent, and records its operations in History.
type Load struct {
	History *History

	targets []Target
	name    string
	ctx     context.Context
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	gate    *gate // lets Pause stop all clients between two steps
	client  *http.Client
	slots   []*slot
	locks   []*slot

	followers []*follower

	think atomic.Int64 // the longest pause of a client between two requests, as a duration

	mu         sync.Mutex
	kept       map[string]string    // acknowledged write-once keys, with their values
	denied     map[string]bool      // write-once keys whose write was refused
	local      map[[2]string]string // values of agent registrations, by agent and service name
	states     map[uint64]string    // the servers' state hash at each Raft index
	answered   map[string]int       // number of completed operations, by agent name
	failed     []Failure
	violations faults
}

// Failure describes a request of a [Load] that returned an error.
type Failure struct {
	Agent string        // name of the agent that received the request
	At    time.Duration // time of the failure, from the start of the history
	Text  string        // the error message
}

// slot generates a series of keys. Clients use the slot's current key, and the slot switches to a
// new key before that key's history gets too long to check.
type slot struct {
	name string

	mu      sync.Mutex
	number  int
	ops     int
	unknown int
}

// key counts one operation, and returns the key that the operation should use.
func (s *slot) key() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ops++
	if s.ops > keyOps || s.unknown >= keyUnknown {
		s.number++
		s.ops, s.unknown = 0, 0
	}
	return s.name + "-" + strconv.Itoa(s.number)
}

// countUnknown counts an operation of unknown outcome on the slot's current key.
func (s *slot) countUnknown() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unknown++
}

// all returns every key that the slot has used.
func (s *slot) all() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []string
	for i := range s.number + 1 {
		out = append(out, s.name+"-"+strconv.Itoa(i))
	}
	return out
}

// registrations is the name prefix of slots that store their values in service registrations
// instead of KV keys.
const registrations = "reg"

// StartLoad starts the given number of clients for each target. The seed determines their random
// choices. names becomes part of the key and service names, so that several loads can share a
// cluster.
func StartLoad(names string, seed uint64, clients int, targets []Target) *Load {
	transport := &http.Transport{MaxIdleConnsPerHost: clients + 1}
	if len(targets) > 0 && targets[0].agent != nil {
		transport.DialContext = targets[0].agent.Dial
	}
	l := &Load{
		History: NewHistory(), targets: targets, name: names, gate: newGate(), client: &http.Client{Transport: transport},
		kept: map[string]string{}, denied: map[string]bool{}, local: map[[2]string]string{}, states: map[uint64]string{}, answered: map[string]int{},
	}
	l.think.Store(int64(thinkTime))
	l.ctx, l.cancel = context.WithCancel(context.Background())
	for i := range loadSlots {
		l.slots = append(l.slots, &slot{name: fmt.Sprintf("%s/%d", names, i)}, &slot{name: fmt.Sprintf("%s%s%d", registrations, names, i)})
	}
	for i, t := range targets {
		for j := range clients {
			w := &worker{load: l, target: t, id: i*clients + j, random: rand.New(rand.NewPCG(seed, uint64(i*clients+j)))}
			l.wg.Go(w.run)
		}
	}
	l.wg.Go(l.watchStates)
	return l
}

// Calm lowers the clients' request rate, which leaves more CPU time for other tests.
func (l *Load) Calm() { l.think.Store(int64(calmTime)) }

// Pause waits for the clients' requests in progress, and blocks new requests until [Load.Resume].
func (l *Load) Pause() { l.gate.close() }

// Resume lets the clients continue after [Load.Pause].
func (l *Load) Resume() { l.gate.open() }

// Stop stops the clients, and waits for their requests in progress.
func (l *Load) Stop() {
	l.cancel()
	l.wg.Wait()
	l.client.CloseIdleConnections()
}

// Answered returns how many operations have completed at the named agent.
func (l *Load) Answered(name string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.answered[name]
}

// Failures returns the failed requests, oldest first.
func (l *Load) Failures() []Failure {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.failed)
}

// ReadAll concurrently reads all keys that are currently in use from the named agent, in the given
// consistency mode. It waits for the responses, and records the reads in the history.
func (l *Load) ReadAll(name, mode string) {
	var wg sync.WaitGroup
	for _, t := range l.targets {
		if t.Name != name {
			continue
		}
		for i, s := range l.slots {
			w := &worker{load: l, target: t, id: -1000 - i}
			wg.Go(func() { w.get(s, s.key(), mode) })
		}
	}
	wg.Wait()
}

// WriteAll overwrites all keys that are in use through one agent. It returns an error
// unless every write is acknowledged.
func (l *Load) WriteAll(name string) error {
	at := slices.IndexFunc(l.targets, func(t Target) bool { return t.Name == name })
	if at < 0 {
		return fmt.Errorf("the load has no agent %q", name)
	}
	w := &worker{load: l, target: l.targets[at], id: -2000}
	for _, s := range l.slots {
		o := Op{Key: s.key(), Kind: Put, Value: fmt.Sprintf("%d.%d", w.id, l.History.Len())}
		if w.change(s, o, 0) != Done {
			return fmt.Errorf("%s did not acknowledge the write of %s", name, o.Key)
		}
	}
	return nil
}

// Lost tells the load that the named agent has lost its data, so the load no longer expects that
// agent's local registrations. Call it before the agent serves any further request.
func (l *Load) Lost(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id := range l.local {
		if id[0] == name {
			delete(l.local, id)
		}
	}
}

// checkLocal waits until the catalog contains every acknowledged registration that the clients made
// at their agents.
func (l *Load) checkLocal(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for id, value := range l.local {
		for {
			var found []struct {
				Node    struct{ Node string }
				Service struct{ Meta map[string]string }
			}
			_, _, err := l.request(ctx, l.targets[0], http.MethodGet, "/v1/health/service/"+id[1]+"?consistent", nil, &found)
			if err == nil && len(found) == 1 && found[0].Node.Node == id[0] && found[0].Service.Meta["value"] == value {
				break
			}
			select {
			case <-ctx.Done():
				return fmt.Errorf("an acknowledged registration is lost: the catalog has %+v for %s, which is registered at %s as %s (%w)", found, id[1], id[0], value, err)
			case <-tick.C:
			}
		}
	}
	return nil
}

// Finish reads all keys once more at every agent, and then returns an error for any violation that
// the load has recorded. The caller must call [Load.Stop] first.
func (l *Load) Finish() error {
	l.ctx, l.cancel = context.WithCancel(context.Background())
	defer l.cancel()
	defer l.client.CloseIdleConnections()
	var errs []error
	errs = append(errs, l.checkLocal(l.ctx), l.SameState(l.ctx))
	ctx, cancel := context.WithTimeout(l.ctx, finishTimeout)
	defer cancel()
	for i, t := range l.targets {
		w := &worker{load: l, target: t, id: -1 - i}
		for _, s := range l.slots {
			for _, key := range s.all() {
				errs = append(errs, retryUntilSuccess(ctx, func() error {
					if o := w.get(s, key, Consistent); o.Outcome != Done {
						return fmt.Errorf("%s cannot be read at %s in the end", key, t.Name)
					}
					return nil
				}))
			}
		}
		errs = append(errs, w.checkKept(ctx))
		h := &holder{worker{load: l, target: t, id: firstHolder - 1 - i, random: rand.New(rand.NewPCG(0, 0))}}
		for _, s := range l.locks {
			for _, lock := range s.all() {
				h.readLock(s, lock, Consistent)
				h.readLockAndData(s, lock)
			}
		}
	}
	l.mu.Lock()
	errs = append(errs, l.violations.err())
	l.mu.Unlock()
	return errors.Join(append(errs, l.History.Check())...)
}

// retryUntilSuccess calls do until it succeeds or ctx is done, and returns the last error. It
// always calls do at least once.
func retryUntilSuccess(ctx context.Context, do func() error) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		err := do()
		if err == nil || ctx.Err() != nil {
			return err
		}
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
}

// SameState waits until all servers report the same Raft index and state hash. If two servers
// report different hashes for one index, it immediately records a violation for [Load.Finish].
func (l *Load) SameState(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*readyTimeout)
	defer cancel()
	var err error
	for range loop.NowAndTicks(ctx, pollInterval) {
		if err = l.compareStates(ctx); err == nil {
			return nil
		}
	}
	return fmt.Errorf("the servers do not converge: %w", err)
}

// watchStates periodically compares the servers' state hashes until the load is stopped.
func (l *Load) watchStates() {
	for range loop.Ticks(l.ctx, hashInterval) {
		ctx, cancel := context.WithTimeout(l.ctx, hashInterval)
		_ = l.compareStates(ctx) // lag is normal, and compareStates records divergence
		cancel()
	}
}

// compareStates returns an error unless all servers report the same Raft index and state hash. It
// records a violation if it has seen different hashes for one index.
func (l *Load) compareStates(ctx context.Context) error {
	var first string
	for _, t := range l.targets {
		if !t.Server {
			continue
		}
		var self struct{ Stats map[string]map[string]string }
		if _, _, err := l.request(ctx, t, http.MethodGet, "/v1/agent/self", nil, &self); err != nil {
			return fmt.Errorf("%s: %w", t.Name, err)
		}
		state := self.Stats["state"]
		index, err := strconv.ParseUint(state["index"], 10, 64)
		if err != nil {
			return fmt.Errorf("%s: %w", t.Name, err)
		}
		l.mu.Lock()
		if known, ok := l.states[index]; ok && known != state["hash"] {
			l.violations.add("states differ", "at index %d %s has %s, another server %s", index, t.Name, state["hash"], known)
		}
		l.states[index] = state["hash"]
		l.mu.Unlock()
		here := state["index"] + " " + state["hash"]
		if first != "" && here != first {
			return fmt.Errorf("%s is at %s, another server at %s", t.Name, here, first)
		}
		first = here
	}
	return nil
}

// refusedError is an HTTP response with a status other than 200.
type refusedError struct {
	status  int
	text    string
	request string
	after   time.Duration
}

func (e *refusedError) Error() string {
	return fmt.Sprintf("%d %s (%s, after %v)", e.status, e.text, e.request, e.after.Round(time.Millisecond))
}

// request sends an HTTP request to a target, and decodes the JSON response into v unless v is nil.
// A 404 response to a GET request is not an error.
func (l *Load) request(ctx context.Context, t Target, method, path string, body io.Reader, v any) (int, http.Header, error) {
	r, err := http.NewRequestWithContext(ctx, method, "http://"+t.Address+path, body)
	if err != nil {
		return 0, nil, err
	}
	began := time.Now()
	response, err := l.client.Do(r)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	b, err := io.ReadAll(response.Body)
	switch {
	case err != nil:
		return 0, nil, err
	case response.StatusCode == http.StatusNotFound && method == http.MethodGet:
		return response.StatusCode, response.Header, nil
	case response.StatusCode != http.StatusOK:
		return response.StatusCode, response.Header, &refusedError{response.StatusCode, strings.TrimSpace(string(b)), method + " " + path, time.Since(began)}
	}
	if v != nil {
		err = json.Unmarshal(b, v)
	}
	return response.StatusCode, response.Header, err
}

// outcomeOf classifies the error of a request. It recognizes the messages with which Muster
// guarantees that a request had no effect.
func outcomeOf(err error) Outcome {
	refused, isRefused := errors.AsType[*refusedError](err)
	switch {
	case err == nil:
		return Done
	case errors.Is(err, errno.Refused):
		return Refused
	case !isRefused:
		return Unknown
	case strings.HasPrefix(refused.text, "No cluster leader"),
		strings.HasPrefix(refused.text, "No known Consul servers"),
		strings.HasPrefix(refused.text, "too little disk space"),
		strings.HasPrefix(refused.text, "Not ready to serve"),
		strings.HasPrefix(refused.text, "the agent is shutting down"):
		return Refused
	}
	return Unknown
}

// outcome classifies the error of a request, and records it in the load's failures unless it is
// nil.
func (w *worker) outcome(err error) Outcome {
	if err != nil {
		w.load.mu.Lock()
		defer w.load.mu.Unlock()
		w.load.failed = append(w.load.failed, Failure{Agent: w.target.Name, At: w.load.History.Now(), Text: err.Error()})
	}
	return outcomeOf(err)
}

// worker is one client of a [Load].
type worker struct {
	load   *Load
	target Target
	id     int
	random *rand.Rand
	count  int
}

// run performs random operations until the load is stopped.
func (w *worker) run() {
	for {
		w.load.gate.enter()
		outcome := w.step()
		w.load.gate.leave()
		pause := time.Duration(w.random.Int64N(w.load.think.Load()))
		if outcome != Done {
			pause = refusedPause
		}
		timer := time.NewTimer(pause)
		select {
		case <-w.load.ctx.Done():
			timer.Stop()
			return
		case <-timer.C:
		}
	}
}

// next returns a value that no other write of the load uses.
func (w *worker) next() string {
	w.count++
	return fmt.Sprintf("%d.%d", w.id, w.count)
}

// modes lists the consistency modes from which a read picks at random.
var modes = []string{Default, Default, Consistent, Stale}

// step performs one random operation. A blocking query or a check-and-set is preceded by a read
// that provides its index.
func (w *worker) step() Outcome {
	s := w.load.slots[w.random.IntN(len(w.load.slots))]
	registration := strings.HasPrefix(s.name, registrations)
	key, chance := s.key(), w.random.IntN(100)
	mode := modes[w.random.IntN(len(modes))]
	switch {
	case chance < 47:
		return w.get(s, key, mode).Outcome
	case chance < 50:
		return w.await(s, key, mode)
	case chance < 54:
		return w.writePermanentKey()
	case chance < 55:
		return w.registerLocal()
	case registration && chance < 92, chance < 68:
		return w.change(s, Op{Key: key, Kind: Put, Value: w.next()}, 0)
	case registration, chance < 71:
		return w.change(s, Op{Key: key, Kind: Delete}, 0)
	}
	seen := w.get(s, key, mode)
	if seen.Outcome != Done {
		return seen.Outcome
	}
	o := Op{Key: key, Kind: CAS, Was: seen.Got, Value: w.next()}
	if chance > 92 && seen.Got != "" {
		o.Kind, o.Value = DeleteCAS, ""
	}
	return w.change(s, o, seen.Modified)
}

// requestContext returns a context with the timeout for one request.
func (w *worker) requestContext() (context.Context, context.CancelFunc) {
	// Stopping the load must not cancel a request in progress.
	return context.WithTimeout(context.WithoutCancel(w.load.ctx), requestTimeout)
}

// add fills in the client, return time and outcome of o, and records o in the history.
func (w *worker) add(s *slot, o Op, err error) Op {
	o.Client, o.Agent, o.Server = w.id, w.target.Name, w.target.Server
	o.Return, o.Outcome = w.load.History.Now(), w.outcome(err)
	if o.Outcome == Unknown && o.Kind != Get {
		s.countUnknown()
	}
	if o.Outcome == Done {
		w.load.mu.Lock()
		w.load.answered[w.target.Name]++
		w.load.mu.Unlock()
	}
	w.load.History.Add(o)
	return o
}

// get reads a key or a registration.
func (w *worker) get(s *slot, key, mode string) Op { return w.read(s, key, mode, "") }

// await reads a key or a registration, and then sends a blocking query with the returned index. The
// blocking query is recorded as an ordinary read, because its result must have been current at some
// time after its call.
func (w *worker) await(s *slot, key, mode string) Outcome {
	seen := w.get(s, key, mode)
	if seen.Outcome != Done {
		return seen.Outcome
	}
	return w.read(s, key, mode, fmt.Sprintf("&index=%d&wait=%s", seen.Index, blockTime)).Outcome
}

// read is like get, but appends parameters to the URL's query.
func (w *worker) read(s *slot, key, mode, parameters string) Op {
	ctx, cancel := w.requestContext()
	defer cancel()
	o := Op{Kind: Get, Key: key, Mode: mode, Call: w.load.History.Now()}
	var (
		header http.Header
		err    error
	)
	if strings.HasPrefix(key, registrations) {
		var found []struct {
			Service struct {
				Meta        map[string]string
				ModifyIndex uint64
			}
		}
		_, header, err = w.load.request(ctx, w.target, http.MethodGet, "/v1/health/service/"+url.PathEscape(key)+"?"+mode+parameters, nil, &found)
		if len(found) > 0 {
			o.Got, o.Modified = found[0].Service.Meta["value"], found[0].Service.ModifyIndex
		}
	} else {
		var found []struct {
			Value       string
			ModifyIndex uint64
		}
		_, header, err = w.load.request(ctx, w.target, http.MethodGet, "/v1/kv/"+key+"?"+mode+parameters, nil, &found)
		if len(found) > 0 {
			value, _ := base64.StdEncoding.DecodeString(found[0].Value) // Check reports a garbled value as never written
			o.Got, o.Modified = string(value), found[0].ModifyIndex
		}
	}
	if err == nil {
		o.Index, err = strconv.ParseUint(header.Get("X-Consul-Index"), 10, 64)
	}
	return w.add(s, o, err)
}

// change writes or deletes a key or a registration. For a CAS or DeleteCAS, index is the expected
// ModifyIndex.
func (w *worker) change(s *slot, o Op, index uint64) Outcome {
	ctx, cancel := w.requestContext()
	defer cancel()
	o.Call = w.load.History.Now()
	method, path, body := http.MethodPut, "/v1/kv/"+o.Key, o.Value
	switch {
	case strings.HasPrefix(o.Key, registrations) && o.Kind == Put:
		path = "/v1/catalog/register"
		body = fmt.Sprintf(`{"Node":%q,"Address":"192.0.2.1","Service":{"ID":%q,"Service":%q,"Meta":{"value":%q}}}`, o.Key, o.Key, o.Key, o.Value)
	case strings.HasPrefix(o.Key, registrations):
		path = "/v1/catalog/deregister"
		body = fmt.Sprintf(`{"Node":%q}`, o.Key)
	case o.Kind == CAS:
		path += "?cas=" + strconv.FormatUint(index, 10)
	case o.Kind == Delete:
		method = http.MethodDelete
	case o.Kind == DeleteCAS:
		method = http.MethodDelete
		path += "?cas=" + strconv.FormatUint(index, 10)
	}
	_, _, err := w.load.request(ctx, w.target, method, path, strings.NewReader(body), &o.OK)
	return w.add(s, o, err).Outcome
}

// writePermanentKey writes a new key that is never changed again. checkKept later verifies that the
// key exists if the write was acknowledged.
func (w *worker) writePermanentKey() Outcome {
	ctx, cancel := w.requestContext()
	defer cancel()
	value := w.next()
	key := w.load.name + "-kept/" + value
	_, _, err := w.load.request(ctx, w.target, http.MethodPut, "/v1/kv/"+key, strings.NewReader(value), nil)
	outcome := w.outcome(err)
	w.load.mu.Lock()
	defer w.load.mu.Unlock()
	switch outcome {
	case Done:
		w.load.kept[key] = value
	case Refused:
		w.load.denied[key] = true
	}
	return outcome
}

// registerLocal registers an instance with the agent itself. The agent's anti-entropy sync later
// copies the instance to the catalog.
func (w *worker) registerLocal() Outcome {
	ctx, cancel := w.requestContext()
	defer cancel()
	value, id := w.next(), fmt.Sprintf("local-%s-%d", w.target.Name, w.id)
	body := fmt.Sprintf(`{"Name":%q,"Meta":{"value":%q}}`, id, value)
	_, _, err := w.load.request(ctx, w.target, http.MethodPut, "/v1/agent/service/register", strings.NewReader(body), nil)
	outcome := w.outcome(err)
	w.load.mu.Lock()
	defer w.load.mu.Unlock()
	switch outcome {
	case Done:
		w.load.local[[2]string{w.target.Name, id}] = value
	case Unknown:
		delete(w.load.local, [2]string{w.target.Name, id})
	}
	return outcome
}

// checkKept verifies the keys from writePermanentKey at the worker's agent. Every acknowledged key
// must exist, and no refused key may. It retries until the agent serves the read.
func (w *worker) checkKept(ctx context.Context) error {
	var pairs []struct{ Key, Value string }
	mode := Consistent
	if w.target.Server {
		mode = Stale // read this server's own replica
	}
	err := retryUntilSuccess(ctx, func() error {
		limited, cancel := w.requestContext()
		defer cancel()
		_, _, err := w.load.request(limited, w.target, http.MethodGet, "/v1/kv/"+w.load.name+"-kept/?recurse&"+mode, nil, &pairs)
		return err
	})
	if err != nil {
		return fmt.Errorf("cannot read the stored keys at %s: %w", w.target.Name, err)
	}
	found := map[string]string{}
	var f faults
	w.load.mu.Lock()
	defer w.load.mu.Unlock()
	for _, p := range pairs {
		value, _ := base64.StdEncoding.DecodeString(p.Value) // a garbled value fails the comparison below
		found[p.Key] = string(value)
		if w.load.denied[p.Key] {
			f.add("a rejected write was applied", "%s at %s", p.Key, w.target.Name)
		}
	}
	for key, value := range w.load.kept {
		if found[key] != value {
			f.add("an acknowledged write is lost", "%s at %s has %q instead of %q", key, w.target.Name, found[key], value)
		}
	}
	return f.err()
}
