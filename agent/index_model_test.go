package agent

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/diagnose/consumers"
	"github.com/muster-sd/muster/agent/diagnose/doctor"
	"github.com/muster-sd/muster/agent/diagnose/explain"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/testenv"
	"github.com/muster-sd/muster/internal/testenv/bubble"
	"github.com/muster-sd/muster/kv"
)

// The test in this file checks blocking queries without knowing how their indexes are kept. It
// makes random changes, and reads all rows and every kind of query before and after each change. It
// also keeps a blocking query waiting for each of those reads. It then requires the following:
//
//   - If the result of a query has changed, its blocking query has returned. So does a blocking
//     query that is only now sent with the index of the earlier result.
//   - No query's index has fallen, even if the server has loaded a Raft snapshot of its state, or
//     an operator has restored a snapshot.
//   - A blocking query has returned only if a row that it depends on has changed.
//   - A query for data that did not exist, and still does not, keeps waiting. The exception is a
//     list of keys, which may return early after some key has changed; see [state.View.EndsEarly].

// rows maps each row of the state to a text with all of its fields.
type rows map[row]string

// row identifies one row of the state: a key, a node, an instance, a check or a session. For a
// check of an instance, the field of is that instance's ID.
type row struct{ kind, node, id, service, of string }

const (
	rowKey      = "key"
	rowNode     = "node"
	rowInstance = "instance"
	rowCheck    = "check"
	rowSession  = "session"
)

// watched is one blocking query, with the changes that are allowed to wake it.
type watched struct {
	target string
	// may reports whether a change of the given rows is allowed to wake the query.
	may func(before, after rows, changed []row) bool
}

// model is the HTTP API of an in-memory server, with one waiting blocking query for each of many
// reads.
type model struct {
	t       *testing.T
	r       *rand.Rand
	b       *Agent
	http    http.Handler
	readers []*reader
	now     rows
	archive *state.View // the most recently saved snapshot
	// replaced is set if the last change replaced the whole state, which must wake every blocking
	// query.
	replaced bool
}

// reader repeats one blocking query.
type reader struct {
	watched
	answer answer
	// seen is the response from before the last change.
	seen answer
	// raised is set if the index of a key prefix has risen since the last response although its
	// data is unchanged. That happens when tombstones are reaped, or when the root of an already
	// deleted tree is deleted. A change of a nearby key may then wake the query once.
	raised bool
	next   chan answer // receives the response to the waiting blocking query
}

type answer struct {
	status int
	index  uint64
	body   string
}

func (a answer) String() string { return fmt.Sprintf("%d %s at %d", a.status, a.body, a.index) }

// unmeasured is an [api.Telemetry] that counts no requests.
type unmeasured struct{ api.Telemetry }

func (unmeasured) Answered(time.Duration) {}
func (unmeasured) Requests(string) func(string, time.Duration, bool) {
	return func(string, time.Duration, bool) {}
}
func (unmeasured) RequestFailed(int) {}

func newModel(t *testing.T) *model {
	t.Helper()
	b := newLeader(t)
	running := new(config.Running)
	running.Store(new(config.Config))
	// Pass empty stand-ins for the dependencies of the HTTP API that these reads do not use.
	h, err := api.New(api.Deps{Config: api.Config{Datacenter: "dc1", NodeName: "n0"}, Store: b.store,
		Status: struct{ apitype.Status }{}, Local: struct{ api.Local }{}, Agent: struct{ api.Agent }{},
		Settings: running, Consumers: consumers.NewTable(nil), Incidents: new(doctor.Incidents), Why: new(explain.Explainer),
		Budget:    memory.NewAgentBudget(func() memory.Limit { return memory.None }),
		Telemetry: unmeasured{}, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	m := &model{t: t, r: rand.New(rand.NewPCG(0, 1)), b: b, http: h}
	t.Cleanup(h.Drain)
	for _, w := range reads() {
		r := &reader{watched: w}
		r.answer = m.ask(w.target)
		r.seen = r.answer
		m.wait(r)
		m.readers = append(m.readers, r)
	}
	m.now = m.look()
	return m
}

// do sends one request and returns its answer.
func (m *model) do(method, target, body string) answer {
	u, err := url.Parse(target)
	if err != nil {
		m.t.Fatal(err)
	}
	r := httptest.NewRequest(method, u.String(), strings.NewReader(body))
	w := httptest.NewRecorder()
	m.http.ServeHTTP(w, r)
	index, _ := strconv.ParseUint(w.Header().Get("X-Consul-Index"), 10, 64)
	return answer{w.Code, index, w.Body.String()}
}

func (m *model) ask(target string) answer {
	a := m.do(http.MethodGet, target, "")
	if a.status != 200 && a.status != 404 || a.index == 0 {
		m.t.Fatalf("%s: %v", target, a)
	}
	return a
}

// wait starts a blocking query for the response that follows the reader's current one.
func (m *model) wait(r *reader) {
	r.next = make(chan answer, 1)
	next, target := r.next, r.since(r.answer, "10m")
	go func() { next <- m.do(http.MethodGet, target, "") }()
}

// since returns the URL of a blocking query that waits for a change after the response before.
func (r *reader) since(before answer, wait string) string {
	separator := "?"
	if strings.Contains(r.target, "?") {
		separator = "&"
	}
	return fmt.Sprintf("%s%sindex=%d&wait=%s", r.target, separator, before.index, wait)
}

// nothing reports whether a response says that the requested data does not exist. A filtered
// response never does, because the filter may have removed existing data.
func (r *reader) nothing(a answer) bool {
	if strings.Contains(r.target, "filter=") || strings.Contains(r.target, "passing") {
		return false
	}
	return a.status == http.StatusNotFound || slices.Contains([]string{"[]", "{}", "null"}, a.body)
}

// askAgain repeats every reader's query with the index from before the last change, and reports for
// each whether it returned at once.
func (m *model) askAgain() []bool {
	const wait = time.Second
	prompt := make([]bool, len(m.readers))
	var all sync.WaitGroup
	for i, r := range m.readers {
		all.Go(func() {
			began := time.Now()
			m.do(http.MethodGet, r.since(r.seen, wait.String()), "")
			prompt[i] = time.Since(began) < wait
		})
	}
	all.Wait()
	return prompt
}

// look reads all rows of the state.
func (m *model) look() rows {
	out := rows{}
	list := func(target string) (parts []json.RawMessage) {
		a := m.ask(target)
		if a.status == 404 {
			return nil
		}
		if err := json.Unmarshal([]byte(a.body), &parts); err != nil {
			m.t.Fatalf("%s: %v: %s", target, err, a.body)
		}
		return parts
	}
	for _, text := range list("/v1/kv/?recurse") {
		var e struct{ Key string }
		m.parse(text, &e)
		out[row{kind: rowKey, id: e.Key}] = string(text)
	}
	for _, text := range list("/v1/catalog/nodes") {
		var n struct{ Node string }
		m.parse(text, &n)
		out[row{kind: rowNode, node: n.Node}] = string(text)
		var detail struct{ Services []json.RawMessage }
		m.parse([]byte(m.ask("/v1/catalog/node-services/"+n.Node).body), &detail)
		for _, text := range detail.Services {
			var s struct{ ID, Service string }
			m.parse(text, &s)
			out[row{kind: rowInstance, node: n.Node, id: s.ID, service: s.Service}] = string(text)
		}
	}
	for _, text := range list("/v1/health/state/any") {
		var c struct{ Node, CheckID, ServiceID string }
		m.parse(text, &c)
		out[row{kind: rowCheck, node: c.Node, id: c.CheckID, of: c.ServiceID}] = string(text)
	}
	for _, text := range list("/v1/session/list") {
		var s struct{ ID, Node string }
		m.parse(text, &s)
		out[row{kind: rowSession, node: s.Node, id: s.ID}] = string(text)
	}
	return out
}

func (m *model) parse(text []byte, v any) {
	if err := json.Unmarshal(text, v); err != nil {
		m.t.Fatalf("%v: %s", err, text)
	}
}

// difference returns the rows that differ between before and after.
func difference(before, after rows) []row {
	var out []row
	for at, text := range before {
		if after[at] != text {
			out = append(out, at)
		}
	}
	for at := range after {
		if _, ok := before[at]; !ok {
			out = append(out, at)
		}
	}
	return out
}

// step makes one change and compares everything before and after it.
func (m *model) step(number int) {
	m.t.Helper()
	synctest.Wait()
	said := m.change()
	synctest.Wait()
	before := m.now
	m.now = m.look()
	changed := difference(before, m.now)
	prompt := m.askAgain()
	for i, r := range m.readers {
		is := m.ask(r.target)
		about := fmt.Sprintf("step %d, %s, which changed %v: %s\n was %v\n is  %v", number, said, changed, r.target, r.answer, is)
		if is.index < r.answer.index {
			m.t.Fatalf("%s\nthe index fell", about)
		}
		same := is.body == r.seen.body && is.status == r.seen.status
		mayEndEarly := strings.Contains(r.target, "?recurse") && r.nothing(is) && m.ask("/v1/kv/?keys").index > r.answer.index
		if !same && !prompt[i] || same && prompt[i] && r.nothing(is) && !m.replaced && !mayEndEarly {
			m.t.Fatalf("%s\none who asks with index %d is answered at once: %t", about, r.seen.index, prompt[i])
		}
		r.seen = is
		select {
		case got := <-r.next:
			switch {
			case got != is:
				m.t.Fatalf("%s\nthe waiting reader was told %v", about, got)
			case m.replaced:
			case mayEndEarly && r.nothing(r.answer):
			case r.nothing(r.answer) && r.nothing(is):
				m.t.Fatalf("%s\nthe waiting reader was told that there is still nothing", about)
			case got.index <= r.answer.index:
				m.t.Fatalf("%s\nthe waiting reader was answered without news", about)
			case len(changed) == 0 || !r.may(before, m.now, changed) && !r.raised:
				m.t.Fatalf("%s\nthe waiting reader was answered, and nothing that it reads has changed", about)
			}
			r.answer, r.raised = got, false
			m.wait(r)
		default:
			if is.body != r.answer.body || is.status != r.answer.status {
				m.t.Fatalf("%s\nthe reader still waits", about)
			}
			prefix := strings.Contains(r.target, "?recurse") || strings.Contains(r.target, "?keys")
			r.raised = prefix && is.index > r.answer.index
		}
	}
}

func (m *model) pick(list ...string) string { return list[m.r.IntN(len(list))] }

// change sends one random write, and returns a description of it.
func (m *model) change() string {
	method, target, body := http.MethodPut, "", ""
	m.replaced = false
	key := m.pick("a", "a/b", "a/b/c", "a/c", "b", "c/d")
	node, id := m.pick("n0", "n1", "n2"), m.pick("x", "y")
	switch m.r.IntN(19) {
	case 16, 17, 18:
		target, body = m.useSession(node, key)
	case 0:
		if m.r.IntN(3) == 0 {
			return m.replace()
		}
		fallthrough
	case 1, 2:
		target, body = "/v1/kv/"+key+m.pick("", "", "?flags=1", "?cas=0"), m.pick("", "1", "2")
	case 3:
		method, target = http.MethodDelete, "/v1/kv/"+key
	case 4:
		method, target = http.MethodDelete, "/v1/kv/"+m.pick("a", "a/", "a/b", "c", "none", "")+"?recurse"
	case 5:
		if m.r.IntN(3) == 0 {
			return m.reap()
		}
		target = "/v1/txn"
		body = fmt.Sprintf(`[{"KV":{"Verb":"set","Key":%q,"Value":"MQ=="}},{"KV":{"Verb":"delete","Key":%q}}]`, m.pick("a/b", "a/c", "c/d"), m.pick("a", "b"))
	case 6:
		target, body = "/v1/catalog/deregister", fmt.Sprintf(`{"Node":%q,"ServiceID":%q}`, node, id)
	case 7:
		target, body = "/v1/catalog/deregister", fmt.Sprintf(`{"Node":%q,"CheckID":%q}`, node, m.pick("host", "of-x", "of-y"))
	case 8:
		if m.r.IntN(2) == 0 {
			target, body = "/v1/catalog/deregister", fmt.Sprintf(`{"Node":%q}`, node)
			break
		}
		fallthrough
	default:
		target, body = "/v1/catalog/register", m.registration(node, id)
	}
	a := m.do(method, target, body)
	refused := strings.Contains(a.body, "Unknown service ID") || strings.Contains(a.body, "registration") || strings.Contains(a.body, "critical state")
	if a.status != 200 && !(a.status == 500 && refused) {
		m.t.Fatalf("%s %s %s: %v", method, target, body, a)
	}
	return strings.TrimSpace(method + " " + target + " " + body)
}

// useSession returns a random request that creates or destroys a session, or acquires or releases a
// key with one. Some sessions depend on a check, and end when it fails.
func (m *model) useSession(node, key string) (target, body string) {
	var all []string
	for r := range m.now {
		if r.kind == rowSession {
			all = append(all, r.id)
		}
	}
	if len(all) == 0 || m.r.IntN(3) == 0 {
		return "/v1/session/create", fmt.Sprintf(`{"Node":%q,"NodeChecks":%s,"LockDelay":"0s","Behavior":%q}`, node, m.pick("[]", "[]", `["host"]`), m.pick("release", "delete"))
	}
	slices.Sort(all)
	id := m.pick(all...)
	return m.pick("/v1/session/destroy/"+id, "/v1/kv/"+key+"?acquire="+id, "/v1/kv/"+key+"?acquire="+id, "/v1/kv/"+key+"?release="+id), ""
}

// registration returns a random catalog registration of a node, possibly with an instance and a
// check.
func (m *model) registration(node, id string) string {
	parts := []string{fmt.Sprintf(`"Node":%q,"Address":"10.0.0.%d","NodeMeta":{"rack":"%d"},"SkipNodeUpdate":%t`, node, m.r.IntN(2), m.r.IntN(2), m.r.IntN(2) == 0)}
	if m.r.IntN(2) == 0 {
		parts = append(parts, fmt.Sprintf(`"Service":{"ID":%q,"Service":%q,"Tags":[%q],"Port":%d}`, id, m.pick("s0", "s1", "S1", "s2"), m.pick("t", "u"), m.r.IntN(2)))
	}
	switch m.r.IntN(4) {
	case 0:
		parts = append(parts, fmt.Sprintf(`"Check":{"CheckID":"host","Status":%q,"Output":%q}`, m.pick("passing", "critical"), m.pick("", "o")))
	case 1, 2:
		parts = append(parts, fmt.Sprintf(`"Check":{"CheckID":"of-%s","ServiceID":%q,"Status":%q}`, id, id, m.pick("passing", "warning", "critical")))
	}
	return "{" + strings.Join(parts, ",") + "}"
}

// reap removes some or all tombstones of deleted keys.
func (m *model) reap() string {
	index := m.b.machine.View().Index - m.r.Uint64N(3)
	if err := m.b.replica.ApplyOwn(m.t.Context(), mvcc.WriteOptions{}, &kv.Reap{Index: index}); err != nil {
		m.t.Fatal(err)
	}
	return fmt.Sprintf("forget deletions up to %d", index)
}

// replace replaces the whole state, either with a snapshot of itself, as on a server that has
// fallen far behind, or with a snapshot that was saved earlier. It also saves the snapshot for its
// next call.
func (m *model) replace() string {
	m.replaced = true
	now := m.b.machine.View()
	old, said := m.archive, "restore the archive of index "
	if old == nil || m.r.IntN(2) == 0 {
		old, said = now, "read the snapshot of index "
	}
	m.archive = now
	said += strconv.FormatUint(old.Index, 10)
	var b bytes.Buffer
	var err error
	if old == now {
		err = errors.Join(state.WriteSnapshot(&b, old), m.b.machine.Restore(io.NopCloser(&b)))
	} else {
		err = errors.Join(state.WriteUpload(&b, old.Portable()),
			m.b.replica.ApplyOwn(m.t.Context(), mvcc.WriteOptions{}, &state.RestorePart{Upload: said, Data: b.Bytes()}),
			m.b.replica.ApplyOwn(m.t.Context(), mvcc.WriteOptions{}, &state.Restore{Upload: said, Parts: 1}))
	}
	if err != nil {
		m.t.Fatalf("%s: %v", said, err)
	}
	return said
}

// reads returns the blocking queries that the model keeps waiting.
func reads() []watched {
	var out []watched
	add := func(may func(before, after rows, changed []row) bool, targets ...string) {
		for _, target := range targets {
			out = append(out, watched{"/v1/" + target, may})
		}
	}
	for _, key := range []string{"a", "a/b", "none"} {
		add(func(_, _ rows, changed []row) bool { return slices.Contains(changed, row{kind: rowKey, id: key}) },
			"kv/"+key, "kv/"+key+"?raw")
	}
	for _, prefix := range []string{"", "a", "a/", "a/b", "c", "none"} {
		add(func(before, after rows, changed []row) bool {
			inside := func(r row) bool { return r.kind == rowKey && strings.HasPrefix(r.id, prefix) }
			// Deleting the root key of a tree that was deleted before looks like another deletion
			// of the whole tree, so it may wake the query too.
			root := func(r row) bool { return r.kind == rowKey && strings.HasPrefix(prefix, r.id) && after[r] == "" }
			return slices.ContainsFunc(changed, inside) || slices.ContainsFunc(changed, root)
		}, "kv/"+prefix+"?recurse", "kv/"+prefix+"?keys", "kv/"+prefix+"?keys&separator=/")
	}
	add(func(_, _ rows, changed []row) bool { return slices.ContainsFunc(changed, ofKind(rowNode, rowInstance)) },
		"catalog/nodes", "catalog/nodes?node-meta=rack:1", "catalog/nodes?filter=Meta.rack==0")
	add(func(_, _ rows, changed []row) bool { return slices.ContainsFunc(changed, ofKind(rowInstance)) },
		"catalog/services")
	add(func(_, _ rows, changed []row) bool { return slices.ContainsFunc(changed, ofKind(rowNode, rowInstance)) },
		"catalog/services?node-meta=rack:1", "catalog/services?filter=NodeMeta.rack==1", "catalog/services?filter=ServicePort==1")
	for _, node := range []string{"n0", "N1", "none"} {
		add(func(before, after rows, changed []row) bool {
			is := func(r row) bool { return r.kind != rowCheck && strings.EqualFold(r.node, node) }
			return slices.ContainsFunc(changed, is)
		}, "catalog/node/"+node, "catalog/node-services/"+node, "catalog/node/"+node+"?filter=Port==1")
		add(func(_, _ rows, changed []row) bool { return slices.ContainsFunc(changed, ofKind(rowCheck)) }, "health/node/"+node)
	}
	for _, status := range []string{"any", "critical", "passing"} {
		add(func(_, _ rows, changed []row) bool { return slices.ContainsFunc(changed, ofKind(rowCheck)) },
			"health/state/"+status)
	}
	add(func(_, _ rows, changed []row) bool { return slices.ContainsFunc(changed, ofKind(rowSession)) },
		"session/list", "session/node/n0", "session/node/none", "session/info/none")
	// A query with a node-meta filter also depends on the index of the nodes. That index changes
	// with the instances on the nodes, so their changes may wake the query too.
	add(func(_, _ rows, changed []row) bool {
		return slices.ContainsFunc(changed, ofKind(rowCheck, rowNode, rowInstance))
	},
		"health/state/any?node-meta=rack:1")
	for _, service := range []string{"s0", "s1", "s2", "none"} {
		add(func(before, after rows, changed []row) bool { return mayTell(service, before, after, changed) },
			"catalog/service/"+service, "catalog/service/"+service+"?tag=t", "catalog/service/"+service+"?cached",
			"health/service/"+service, "health/service/"+service+"?passing", "health/service/"+service+"?node-meta=rack:1",
			"health/checks/"+service, "health/checks/"+service+"?node-meta=rack:0")
	}
	return out
}

// mayTell reports whether a change is allowed to wake a blocking query for a service. That is the
// case if it affects an instance of the service, the node of such an instance, or a check of
// either.
func mayTell(service string, before, after rows, changed []row) bool {
	instance := func(r row) bool { return r.kind == rowInstance && strings.EqualFold(r.service, service) }
	return slices.ContainsFunc(changed, func(r row) bool {
		concerns := func(i row) bool {
			switch {
			case !instance(i) || i.node != r.node || r.kind == rowKey:
				return false
			case r.kind == rowInstance:
				return i == r
			}
			return r.of == "" || r.of == i.id
		}
		return before.any(concerns) || after.any(concerns)
	})
}

func ofKind(kinds ...string) func(row) bool {
	return func(r row) bool { return slices.Contains(kinds, r.kind) }
}

func (r rows) any(is func(row) bool) bool {
	for at := range r {
		if is(at) {
			return true
		}
	}
	return false
}

func TestReadersAreToldWhatChangesAndNothingElse(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	steps := 250
	if testing.Short() {
		steps = 50
	}
	leaked := bubble.Run(t, func(t *testing.T) {
		m := newModel(t)
		for i := range steps {
			m.step(i)
		}
	})
	if leaked != "" {
		t.Error(leaked)
	}
}
