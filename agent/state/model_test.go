package state

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/session"
)

var (
	modelTime = flag.Duration("model", 0, "how long TestModel goes on, at least")
	modelSeed = flag.Uint64("model.seed", 0, "where TestModel begins")
)

// modelSteps is the number of commands that the model test runs for each seed.
const modelSteps = 3000

// world is a simple model of the state, which implements the rules directly on Go maps. Names are
// in lower case, and nodes have no IDs.
type world struct {
	index    uint64
	at       int64 // in Unix milliseconds
	nodes    map[string]bool
	services map[[2]string]string       // names by node and ID
	checks   map[[2]string]health.Check // by node and ID
	sessions map[string]session.Session
	keys     map[string]kv.Entry
	delays   map[string]int64 // end of each key's lock delay
	queries  map[string]prepared.Query
}

func newWorld() *world {
	return &world{nodes: map[string]bool{}, services: map[[2]string]string{}, checks: map[[2]string]health.Check{},
		sessions: map[string]session.Session{}, keys: map[string]kv.Entry{}, delays: map[string]int64{}, queries: map[string]prepared.Query{}}
}

func (w *world) clone() *world {
	return &world{w.index, w.at, maps.Clone(w.nodes), maps.Clone(w.services), maps.Clone(w.checks),
		maps.Clone(w.sessions), maps.Clone(w.keys), maps.Clone(w.delays), maps.Clone(w.queries)}
}

// put writes an entry. If its value, flags and lock are unchanged, only its TTL restarts.
func (w *world) put(e kv.Entry) {
	e.Version, e.CreateIndex, e.ModifyIndex = 1, w.index, w.index
	if e.TTL != 0 {
		e.TTLIndex, e.TTLStartedAt = w.index, w.at
	}
	if old, ok := w.keys[e.Key]; ok {
		e.Version, e.CreateIndex = old.Version+1, old.CreateIndex
		if bytes.Equal(old.Value, e.Value) && old.Flags == e.Flags && old.Session == e.Session && old.LockIndex == e.LockIndex {
			old.TTL, old.TTLIndex, old.TTLStartedAt = e.TTL, e.TTLIndex, e.TTLStartedAt
			e = old
		}
	}
	w.keys[e.Key] = e
}

// operate executes a KV operation, and reports whether it succeeded.
func (w *world) operate(o *kv.TxnOp, life time.Duration) bool {
	old, there := w.keys[o.Key]
	e := kv.Entry{Key: o.Key, Value: o.Value, Flags: o.Flags, Session: old.Session, FencingToken: old.FencingToken, TTL: life}
	current := there && old.ModifyIndex == o.Index
	holds := there && old.Session != "" && old.Session == o.Session
	switch o.Verb {
	case kv.VerbSet:
		w.put(e)
	case kv.VerbCAS:
		if !current && (there || o.Index != 0) {
			return false
		}
		w.put(e)
	case kv.VerbLock:
		if w.sessions[o.Session].ID == "" || old.Session != "" && !holds || old.Session == "" && w.delays[o.Key] > w.at {
			return false
		}
		e.LockIndex = old.LockIndex
		if !holds {
			e.Session, e.FencingToken, e.LockIndex = o.Session, w.index, old.LockIndex+1
		}
		w.put(e)
	case kv.VerbUnlock:
		if !holds {
			return false
		}
		e.Session, e.FencingToken, e.LockIndex = "", 0, old.LockIndex
		w.put(e)
	case kv.VerbDelete:
		delete(w.keys, o.Key)
	case kv.VerbDeleteCAS:
		if there && !current {
			return false
		}
		delete(w.keys, o.Key)
	case kv.VerbDeleteTree:
		maps.DeleteFunc(w.keys, func(key string, _ kv.Entry) bool { return strings.HasPrefix(key, o.Key) })
	case kv.VerbGet:
		return there
	case kv.VerbCheckNotExists:
		return !there
	case kv.VerbCheckIndex:
		return current
	case kv.VerbCheckSession:
		return there && old.Session == o.Session
	case kv.VerbCheckFence:
		return w.held(o.Key, o.Index)
	}
	return true
}

func (w *world) held(key string, fence uint64) bool {
	return w.keys[key].Session != "" && w.keys[key].FencingToken == fence
}

// endSession ends a session, and applies the effects on its locks, prepared queries and checks.
func (w *world) endSession(id string) {
	s, ok := w.sessions[id]
	if !ok {
		return
	}
	delete(w.sessions, id)
	for key, e := range maps.Clone(w.keys) {
		if e.Session != id {
			continue
		}
		if s.Behavior == session.Delete {
			delete(w.keys, key)
		} else {
			e.Session, e.FencingToken, e.Version, e.ModifyIndex = "", 0, e.Version+1, w.index
			w.keys[key] = e
		}
		if s.LockDelay > 0 {
			w.delays[key] = w.at + min(s.LockDelay, time.Minute).Milliseconds()
		}
	}
	maps.DeleteFunc(w.queries, func(_ string, q prepared.Query) bool { return q.Session == id })
	w.tell(s, health.Critical, "is invalid")
}

// tell sets the status and output of the checks that monitor the session s.
func (w *world) tell(s session.Session, status health.Status, is string) {
	for _, c := range maps.Clone(w.checks) {
		if c.Node == s.Node && c.Type == "session" && c.Definition.SessionName == s.Name {
			c.Status, c.Output = status, "Session '"+s.ID+"' "+is
			w.setCheck(c)
		}
	}
}

func (w *world) setCheck(c health.Check) {
	at := [2]string{c.Node, c.ID}
	old, ok := w.checks[at]
	w.checks[at] = c
	if c.Status == health.Critical && (!ok || old.Status != health.Critical) {
		w.endLinked(c)
	}
}

func (w *world) endLinked(c health.Check) {
	for _, s := range maps.Clone(w.sessions) {
		if s.Node == c.Node && slices.Contains(slices.Collect(s.Linked()), c.ID) {
			w.endSession(s.ID)
		}
	}
}

func (w *world) deleteCheck(node, id string) {
	at := [2]string{node, id}
	if c, ok := w.checks[at]; ok {
		delete(w.checks, at)
		w.endLinked(c)
	}
}

func (w *world) deleteService(node, id string) {
	delete(w.services, [2]string{node, id})
	for at, c := range maps.Clone(w.checks) {
		if c.Node == node && c.ServiceID == id {
			w.deleteCheck(node, at[1])
		}
	}
}

func (w *world) deleteNode(node string) {
	for at := range maps.Clone(w.services) {
		if at[0] == node {
			w.deleteService(node, at[1])
		}
	}
	for at := range maps.Clone(w.checks) {
		if at[0] == node {
			w.deleteCheck(node, at[1])
		}
	}
	for id, s := range maps.Clone(w.sessions) {
		if s.Node == node {
			w.endSession(id)
		}
	}
	delete(w.nodes, node)
}

// writeCheck writes a check. It returns false if the check's node or instance does not exist.
func (w *world) writeCheck(c health.Check) bool {
	if !w.nodes[c.Node] || c.ServiceID != "" && w.services[[2]string{c.Node, c.ServiceID}] == "" {
		return false
	}
	w.setCheck(c)
	return true
}

func (w *world) setQuery(q prepared.Query) bool {
	if q.Session != "" && w.sessions[q.Session].ID == "" {
		return false
	}
	for id, other := range w.queries {
		if id != q.ID && q.Named() && other.Named() && strings.EqualFold(q.Name, other.Name) {
			return false
		}
	}
	q.CreateIndex, q.ModifyIndex = w.index, w.index
	if old, ok := w.queries[q.ID]; ok {
		q.CreateIndex = old.CreateIndex
	}
	w.queries[q.ID] = q
	return true
}

// find returns the ID of the prepared query that name selects. It tries an ID first, then an exact
// name, and then the template with the longest matching prefix.
func (w *world) find(name string) string {
	if _, ok := w.queries[strings.ToLower(name)]; ok {
		return strings.ToLower(name)
	}
	found, length := "", -1
	for id, q := range w.queries {
		same := strings.EqualFold(name, q.Name)
		begins := q.Template.Type != "" && strings.HasPrefix(strings.ToLower(name), strings.ToLower(q.Name))
		if q.Named() && (same || begins) && len(q.Name) > length {
			found, length = id, len(q.Name)
		}
	}
	return found
}

// do applies a command to the model. It returns "ok", "no", or a list of the failed operations of a
// transaction.
func (w *world) do(cmd any) string {
	done := true
	switch c := cmd.(type) {
	case *health.Register:
		s := c.Service
		for _, check := range c.Checks {
			if id := check.ServiceID; id != "" && (s == nil || s.ID != id) && w.services[[2]string{c.Node.Name, id}] == "" {
				return "no"
			}
		}
		w.nodes[c.Node.Name] = true
		if s != nil {
			w.services[[2]string{c.Node.Name, s.ID}] = s.Name
		}
		for _, check := range c.Checks {
			w.writeCheck(check)
		}
	case *catalog.Deregister:
		switch {
		case c.ServiceID != "":
			w.deleteService(c.Node, c.ServiceID)
		case c.CheckID != "":
			w.deleteCheck(c.Node, c.CheckID)
		default:
			w.deleteNode(c.Node)
		}
	case *session.Create:
		s := c.Session
		if !w.nodes[s.Node] || w.sessions[s.ID].ID != "" {
			return "no"
		}
		for id := range s.Linked() {
			if check, ok := w.checks[[2]string{s.Node, id}]; !ok || check.Status == health.Critical {
				return "no"
			}
		}
		w.sessions[s.ID] = s
		w.tell(s, health.Passing, "in force")
	case *session.Destroy:
		w.endSession(c.ID)
	case *session.Expire:
		for _, id := range c.IDs {
			w.endSession(id)
		}
	case *kv.Write:
		if c.Lock != "" && !w.held(c.Lock, c.FencingToken) {
			// A write with a wrong fencing token fails before its session is checked.
			done = false
			break
		}
		done = w.operate(&c.Op, c.TTL)
	case *kv.Expire:
		for _, l := range c.Lives {
			if e := w.keys[l.Key]; e.TTL != 0 && e.TTLIndex == l.TTLIndex {
				delete(w.keys, l.Key)
			}
		}
	case *prepared.Create:
		done = w.queries[c.Query.ID].ID == "" && w.setQuery(c.Query)
	case *prepared.Update:
		done = w.queries[c.Query.ID].ID != "" && w.setQuery(c.Query)
	case *prepared.Delete:
		done = w.queries[c.ID].ID != ""
		delete(w.queries, c.ID)
	case *health.Transaction:
		return w.transact(c)
	}
	if !done {
		return "no"
	}
	return "ok"
}

// transact applies a transaction atomically.
func (w *world) transact(t *health.Transaction) string {
	next, failed := w.clone(), ""
	for i, o := range t.Ops {
		ok := true
		switch {
		case o.KV != nil:
			ok = next.operate(o.KV, 0)
		case o.Node != nil && o.Node.Verb == catalog.VerbDelete:
			next.deleteNode(o.Node.Node.Name)
		case o.Node != nil:
			ok = next.nodes[o.Node.Node.Name]
		case o.Check != nil && o.Check.Verb == catalog.VerbDelete:
			next.deleteCheck(o.Check.Check.Node, o.Check.Check.ID)
		case o.Check != nil:
			ok = next.writeCheck(o.Check.Check)
		}
		if !ok {
			failed += fmt.Sprint(" ", i)
		}
	}
	if failed != "" {
		return "fails:" + failed
	}
	*w = *next
	return "ok"
}

// String lists the whole state of the model, sorted.
func (w *world) String() string {
	var out []string
	for name := range w.nodes {
		out = append(out, "node "+name)
	}
	for at, name := range w.services {
		out = append(out, fmt.Sprint("service ", at, name))
	}
	for _, c := range w.checks {
		out = append(out, describeCheck(&c))
	}
	for id := range w.sessions {
		out = append(out, "session "+id)
	}
	for _, e := range w.keys {
		out = append(out, fmt.Sprintf("key %+v", e))
	}
	for _, q := range w.queries {
		out = append(out, describeQuery(&q))
	}
	slices.Sort(out)
	return strings.Join(out, "\n")
}

func describeCheck(c *health.Check) string {
	return fmt.Sprintf("check %s %s of %q: %s %s", c.Node, c.ID, c.ServiceID, c.Status, c.Output)
}

func describeQuery(q *prepared.Query) string {
	return fmt.Sprintf("query %s %q by %q since %d, changed at %d", q.ID, q.Name, q.Session, q.CreateIndex, q.ModifyIndex)
}

// describeView lists the state of v in the same format as [world.String].
func describeView(v *View) string {
	var out []string
	v.Rows(func(row any) bool {
		switch r := row.(type) {
		case *catalog.Node:
			out = append(out, "node "+r.Name)
		case *catalog.Service:
			out = append(out, fmt.Sprint("service ", [2]string{r.Node, r.ID}, r.Name))
		case *health.Check:
			out = append(out, describeCheck(r))
		case *session.Session:
			out = append(out, "session "+r.ID)
		case *kv.Entry:
			out = append(out, fmt.Sprintf("key %+v", *r))
		case *prepared.Query:
			out = append(out, describeQuery(r))
		}
		return true
	})
	slices.Sort(out)
	return strings.Join(out, "\n")
}

// anyOf returns a random word from a space-separated list.
func anyOf(r *rand.Rand, words string) string {
	all := strings.Split(words, " ")
	return all[r.IntN(len(all))]
}

// modelNames lists the names with which prepared queries are created and looked up.
const modelNames = "web Web web-db we db x"

// commandFor returns a random command that is likely to affect existing rows.
func (w *world) commandFor(r *rand.Rand) any {
	node, id := anyOf(r, "n1 n1 n2"), anyOf(r, "a b c d")
	switch r.IntN(20) {
	case 0, 1, 2:
		reg := &health.Register{Node: catalog.Node{Name: node, Address: "10.0.0.1"}}
		if r.IntN(2) == 0 {
			reg.Service = &catalog.Service{ID: anyOf(r, "s1 s2"), Name: anyOf(r, "web db")}
			if reg.Service.ID == "s2" && reg.Service.Name == "db" {
				reg.Service.Ports = somePorts
			}
		}
		if r.IntN(3) > 0 {
			reg.Checks = []health.Check{w.checkFor(r, node)}
		}
		return reg
	case 3:
		return &catalog.Deregister{Node: node, CheckID: anyOf(r, "c1 c2 of-a")}
	case 4:
		d := &catalog.Deregister{Node: node}
		if r.IntN(4) > 0 {
			d.ServiceID = anyOf(r, "s1 s2")
		}
		return d
	case 5, 6, 7:
		s := session.Session{ID: id, Name: id, Node: node, Behavior: anyOf(r, "release release delete"), LockDelay: time.Duration(r.IntN(3)) * 20 * time.Millisecond}
		if r.IntN(2) == 0 {
			s.NodeChecks = []string{anyOf(r, "c1 c2 of-a of-b")}
		}
		return &session.Create{Session: s}
	case 8:
		return &session.Destroy{ID: id}
	case 9:
		if r.IntN(2) == 0 {
			return &session.Expire{IDs: []string{id, anyOf(r, "a b")}}
		}
		expire := &kv.Expire{}
		for key, e := range w.keys {
			expire.Lives = append(expire.Lives, kv.TTLPeriod{Key: key, TTLIndex: e.TTLIndex - uint64(r.IntN(2))})
		}
		slices.SortFunc(expire.Lives, func(a, b kv.TTLPeriod) int { return strings.Compare(a.Key, b.Key) })
		return expire
	case 10, 11, 12:
		return w.queryFor(r)
	case 13, 14:
		t := &health.Transaction{}
		for range 1 + r.IntN(4) {
			switch r.IntN(12) {
			case 0:
				t.Ops = append(t.Ops, health.TxnOp{Check: &health.CheckOp{Verb: catalog.VerbDelete, Check: w.checkFor(r, node)}})
			case 1:
				t.Ops = append(t.Ops, health.TxnOp{Check: &health.CheckOp{Verb: catalog.VerbSet, Check: w.checkFor(r, node)}})
			case 2:
				verb := []catalog.Verb{catalog.VerbGet, catalog.VerbGet, catalog.VerbDelete}[r.IntN(3)]
				t.Ops = append(t.Ops, health.TxnOp{Node: &catalog.NodeOp{Verb: verb, Node: catalog.Node{Name: node}}})
			default:
				t.Ops = append(t.Ops, health.TxnOp{KV: w.operationFor(r, "get get-or-empty get-tree check-index check-session check-not-exists check-fence "+writes)})
			}
		}
		return t
	}
	c := &kv.Write{Op: *w.operationFor(r, writes)}
	if r.IntN(3) == 0 {
		c.Lock = anyOf(r, "k1 k2")
		c.FencingToken = max(1, w.keys[c.Lock].FencingToken-uint64(r.IntN(2)))
	}
	if (c.Op.Verb == kv.VerbSet || c.Op.Verb == kv.VerbCAS) && r.IntN(3) == 0 {
		c.TTL = time.Duration(1+r.IntN(3)) * time.Second
	}
	return c
}

const writes = "set set cas lock lock lock unlock delete delete-cas delete-tree"

// operationFor returns a random KV operation, which often uses the key's current index, session or
// fencing token.
func (w *world) operationFor(r *rand.Rand, verbs string) *kv.TxnOp {
	o := &kv.TxnOp{Verb: kv.Verb(anyOf(r, verbs)), Key: anyOf(r, "k1 k2 k1/a k3"), Value: []byte(anyOf(r, "1 2")), Session: anyOf(r, "a b c d none")}
	e := w.keys[o.Key]
	if r.IntN(3) > 0 {
		o.Index = e.ModifyIndex
		if o.Verb == kv.VerbCheckFence {
			o.Index = e.FencingToken
		}
	}
	if e.Session != "" && r.IntN(2) == 0 {
		o.Session = e.Session
	}
	return o
}

// checkFor returns a random check for a node, which may be a check that monitors a session.
func (w *world) checkFor(r *rand.Rand, node string) health.Check {
	c := health.Check{Node: node, ID: anyOf(r, "c1 c2"), Status: health.Status(anyOf(r, "passing passing warning critical"))}
	switch r.IntN(4) {
	case 0:
		of := anyOf(r, "a b")
		c.ID, c.Type, c.Definition.SessionName = "of-"+of, "session", of
	case 1:
		c.ServiceID = anyOf(r, "s1 s2")
	}
	return c
}

// queryFor returns a random command that creates, updates or deletes a prepared query.
func (w *world) queryFor(r *rand.Rand) any {
	q := prepared.Query{ID: anyOf(r, "q1 q2 q3 q4 web"), Name: anyOf(r, modelNames), Service: prepared.Service{Service: "web"}}
	if r.IntN(2) == 0 {
		q.Session = anyOf(r, "a b c d")
	}
	if r.IntN(3) == 0 {
		q.Template.Type = prepared.NamePrefixMatch
	}
	if r.IntN(6) == 0 && (q.Session != "" || q.Template.Type != "") {
		q.Name = ""
	}
	switch r.IntN(5) {
	case 0:
		return &prepared.Delete{ID: q.ID}
	case 1, 2:
		return &prepared.Update{Query: q}
	}
	return &prepared.Create{Query: q}
}

// came converts a command's result to the format that [world.do] returns.
func came(r Result) string {
	switch {
	case r.Txn != nil && len(r.Txn.Errors) > 0:
		out := "fails:"
		for _, e := range r.Txn.Errors {
			out += fmt.Sprint(" ", e.Op)
		}
		return out
	case r.Err != nil || !r.OK:
		return "no"
	}
	return "ok"
}

// TestModel applies the same random commands to the state machine and to a simple model. The
// commands cover nodes, instances, checks, sessions, locks with their delays and fencing tokens,
// TTLs, transactions and prepared queries. After each command both must have the same state, and so
// must a server that has restarted from a snapshot.
func TestModel(t *testing.T) {
	began, steps := time.Now(), 0
	for seed := *modelSeed; steps < modelSteps || time.Since(began) < *modelTime; seed++ {
		runModel(t, seed)
		if steps += modelSteps; t.Failed() {
			break
		}
	}
	t.Logf("%d commands", steps)
}

func runModel(t *testing.T, seed uint64) {
	r := rand.New(rand.NewPCG(seed, 5))
	m, w := NewMachine(), newWorld()
	clock := int64(1_700_000_000_000)
	for step := range modelSteps {
		clock += int64(r.IntN(12)) - 1
		w.index, w.at = uint64(step+1), max(clock, m.View().At)
		cmd := w.commandFor(r)
		if refusal := Prepare(cmd); refusal != nil {
			t.Fatalf("seed %d, step %d: %T %+v is refused: %+v", seed, step, cmd, cmd, refusal)
		}
		b, err := Encode(cmd, clock, mvcc.Origin{})
		if err != nil {
			t.Fatal(err)
		}
		before := w.String()
		want := w.do(cmd)
		result := m.Apply(&raft.Log{Index: w.index, Type: raft.LogCommand, Data: b}).(Result)
		v := m.View()
		if got := came(result); got != want {
			t.Fatalf("seed %d, step %d: %T %+v comes to %s (%+v), want %s, after\n%s", seed, step, cmd, cmd, got, result, want, before)
		}
		if got, want := describeView(v), w.String(); got != want {
			t.Fatalf("seed %d, step %d: after %T %+v there is\n%s\nwant\n%s\nbefore there was\n%s", seed, step, cmd, cmd, got, want, before)
		}
		for name := range strings.SplitSeq(modelNames+" q1 Q2 web-other", " ") {
			found := ""
			if q := v.Prepared.Find(name); q != nil {
				found = q.ID
			}
			if want := w.find(name); found != want {
				t.Fatalf("seed %d, step %d: %q leads to the query %q, want %q of\n%s", seed, step, name, found, want, w)
			}
		}
		if lock, ok := cmd.(*kv.Write); ok && result.Fence != 0 && result.Fence != w.keys[lock.Op.Key].FencingToken {
			t.Fatalf("seed %d, step %d: %+v gives the fence %d", seed, step, lock, result.Fence)
		}
		if step%97 == 0 {
			m = restarted(t, m)
		}
	}
}

// restarted returns a new machine that has loaded a snapshot of m.
func restarted(t *testing.T, m *Machine) *Machine {
	t.Helper()
	if kept, counted := m.View().Hash(), m.View().Recount(); kept != counted {
		t.Fatalf("the hash is %s, recounted %s", kept, counted)
	}
	var b bytes.Buffer
	if err := WriteSnapshot(&b, m.View()); err != nil {
		t.Fatal(err)
	}
	next := NewMachine()
	if err := next.Restore(io.NopCloser(&b)); err != nil {
		t.Fatal(err)
	}
	return next
}
