package overview

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// world is a test catalog with its history. Step n has the Raft index n, and takes place n seconds
// after time zero.
type world struct {
	Step
	steps    []Step
	removals Removals
}

type edit func(*catalog.Txn, *health.Txn)

func after(edits ...edit) *world {
	w := &world{Catalog: catalog.NewTable(), Health: health.NewTable()}
	for i, do := range edits {
		j := &mvcc.Journal{Meter: unmetered{}, Encode: func(dst []byte, row any) []byte { return fmt.Appendf(dst, "%v", row) }}
		c, h := w.Catalog.Txn(j, uint64(i+1)), w.Health.Txn(j, uint64(i+1))
		do(c, h)
		w.Step = Step{At: int64(i+1) * 1000, Catalog: c.Commit(), Health: h.Commit(), Changes: j.Changes()}
		w.steps = append(w.steps, w.Step)
		w.removals.Note(w.Step)
	}
	return w
}

// source returns a Source for a caller who may read everything except the nodes and services named
// "secret".
func (w *world) source() Source {
	sees := func(name string) bool { return name != "secret" }
	summary := w.Health.Summarize(w.Catalog, w.Health.Tally(w.Catalog, nil), sees, sees)
	return Source{
		Catalog: w.Catalog, Health: w.Health, SeesNode: sees, SeesService: sees, Summary: summary,
		At: w.At, Removals: w.removals.List(w.Catalog, w.At), History: &history{steps: w.steps},
	}
}

// history implements [History]. It dates a check by its index, unless undated is set.
type history struct {
	steps             []Step
	undated, restarts bool
}

func (h *history) Steps(visit func(Step)) int64 {
	for _, s := range slices.Backward(h.steps) {
		visit(s)
	}
	return 0
}

func (h *history) StartOf(c *health.Check) int64 {
	if h.undated {
		return 0
	}
	return int64(c.CreateIndex) * 1000
}

func (h *history) Restarts(string) bool { return h.restarts }

var (
	passing = health.Check{Type: "ttl", Status: health.Passing}
	fresh   = health.Check{Type: "ttl", Status: health.Critical}
	failed  = health.Check{Type: "ttl", Status: health.Critical, Output: "x"}
)

func register(service, node string, check health.Check) edit {
	return func(c *catalog.Txn, h *health.Txn) {
		c.SetNode(catalog.Node{Name: node})
		c.SetService(catalog.Service{Node: node, ID: service, Name: service})
		check.Node, check.ID, check.ServiceID, check.ServiceName = node, service, service, service
		h.SetCheck(check)
	}
}

func deregister(service, node string) edit {
	return func(c *catalog.Txn, h *health.Txn) {
		h.DeleteCheck(node, service)
		c.DeleteService(node, service)
	}
}

func leave(service, node string) edit {
	return func(c *catalog.Txn, h *health.Txn) {
		deregister(service, node)(c, h)
		c.DeleteNode(node)
	}
}

func drain(node, service string) edit {
	return func(_ *catalog.Txn, h *health.Txn) {
		h.SetDrain(health.Drain{Target: health.DrainTarget{Node: node, Service: service, ServiceID: service}, Reason: "why"})
	}
}

func TestCausesAndTotals(t *testing.T) {
	const starts, fails = "planned: 1 instance on a is starting", `critical: 1 instance on a fails check "web"`
	probed := health.Check{Type: "http", Interval: "5s", Timeout: "2s", Status: health.Critical}
	hourly := health.Check{Type: "http", Interval: "1h", Timeout: "2s", Status: health.Critical}
	dies := func(_ *catalog.Txn, h *health.Txn) {
		h.SetCheck(health.Check{Node: "a", ID: health.SerfHealth, Status: health.Critical})
	}
	for name, c := range map[string]struct {
		edits         []edit
		second        int64
		failing, down int
		causes        string
	}{
		"healthy":                 {[]edit{register("web", "a", passing)}, 1, 0, 0, ""},
		"a new TTL check":         {[]edit{register("web", "a", fresh)}, 60, 0, 0, starts},
		"an overdue TTL check":    {[]edit{register("web", "a", fresh)}, 61, 1, 1, fails},
		"a new HTTP check":        {[]edit{register("web", "a", probed)}, 17, 0, 0, starts},
		"an overdue HTTP check":   {[]edit{register("web", "a", probed)}, 18, 1, 1, fails},
		"an overdue hourly check": {[]edit{register("web", "a", hourly)}, 73, 1, 1, fails},
		"a first result":          {[]edit{register("web", "a", failed)}, 1, 1, 1, fails},
		"a silent failure":        {[]edit{register("web", "a", passing), register("web", "a", fresh)}, 2, 1, 1, fails},
		"no agent runs it":        {[]edit{register("web", "a", health.Check{Status: health.Critical})}, 1, 1, 1, fails},
		"on a dead host":          {[]edit{register("web", "a", fresh), dies}, 2, 1, 1, "critical: node a is down"},
		"drained":                 {[]edit{register("web", "a", fresh), drain("a", "")}, 2, 0, 1, "planned: node a is drained"},
		"a deployment":            {[]edit{register("web", "b", passing), register("web", "a", fresh)}, 2, 0, 0, starts},
		"beside a failure":        {[]edit{register("web", "b", failed), register("web", "a", fresh)}, 2, 1, 1, `critical: 1 instance on b fails check "web"; ` + starts},
	} {
		src := after(c.edits...).source()
		cached := Build(&Query{}, src)
		cached.At(0) // must not change it
		r := cached.At(c.second * 1000)
		var causes []string
		for _, cause := range r.Causes {
			causes = append(causes, fmt.Sprint(cause.Severity, ": ", cause.Text))
		}
		if down := len(DownServices(src, c.second*1000)); strings.Join(causes, "; ") != c.causes || r.Totals.Failing != c.failing || r.Totals.Down != c.down || down != c.down {
			t.Errorf("%s: got %q, %+v and %d down", name, causes, r.Totals, down)
		}
	}
}

func TestUnknownStatusIsNotReportedAsPassing(t *testing.T) {
	unknown, warned := health.Check{Status: "CRITICAL"}, health.Check{Status: health.Warning}
	ofNode := func(_ *catalog.Txn, h *health.Txn) {
		h.SetCheck(health.Check{Node: "c", ID: "disk", Status: "ok", Output: "x"})
	}
	r := Build(&Query{}, after(
		register("web", "a", passing), register("web", "b", passing), register("db", "c", passing),
		register("web", "a", unknown), register("web", "b", warned), ofNode,
	).source())
	var got []string
	for _, c := range r.Causes {
		got = append(got, fmt.Sprint(c.Severity, ": ", c.Text))
	}
	for _, c := range r.Changes[:3] {
		got = append(got, fmt.Sprint(c.Severity, ": ", c.Text))
	}
	want := []string{
		`warning: node c has the unknown status "ok" from check "disk"`,
		`warning: 1 instance on a has the unknown status "CRITICAL" from check "web"`,
		`warning: 1 instance on b has a warning from check "web"`,
		`warning: node c got the unknown status "ok" from check "disk"`,
		`warning: web on b got a warning from check "web"`,
		`warning: web on a got the unknown status "CRITICAL" from check "web"`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
	if n := r.Totals; n.Available != 3 || n.Warned != 3 || n.Attention != 2 || n.Failing+n.Down != 0 {
		t.Errorf("got the totals %+v", n)
	}
}

func TestSeparateOutagesAreNotMerged(t *testing.T) {
	turn := func(status health.Status) func(string) edit {
		return func(node string) edit {
			return func(_ *catalog.Txn, h *health.Txn) {
				h.SetCheck(health.Check{Node: node, ID: health.SerfHealth, Status: status})
			}
		}
	}
	down, up := turn(health.Critical), turn(health.Passing)
	for want, edits := range map[string][]edit{
		"node b went down; node a came back; node a went down":                   {down("a"), up("a"), down("b")},
		"node b came back; node b went down; node a came back; node a went down": {down("a"), up("a"), down("b"), up("b")},
		"2 nodes came back; 2 nodes went down":                                   {down("a"), down("b"), up("a"), up("b")},
		"node a went down (2 times); node a came back":                           {down("a"), up("a"), down("a")},
	} {
		before := []edit{register("web", "a", passing), register("web", "b", passing), up("a"), up("b")}
		var got []string
		for _, c := range Build(&Query{}, after(append(before, edits...)...).source()).Changes {
			if c.Kind == NodeFailed {
				got = append(got, c.Text)
			}
		}
		if strings.Join(got, "; ") != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAbsent(t *testing.T) {
	web := register("web", "a", passing)
	rename := func(c *catalog.Txn, _ *health.Txn) { c.SetService(catalog.Service{Node: "a", ID: "web", Name: "shop"}) }
	long := strings.Repeat("x", maxRemovalBytes)
	for name, c := range map[string]struct {
		edits  []edit
		second int64
		want   string
	}{
		"deregistered":     {[]edit{web, deregister("web", "a")}, 3601, "[{web  a 2000 false false false}] []"},
		"an hour later":    {[]edit{web, deregister("web", "a")}, 3602, "[] []"},
		"renamed":          {[]edit{web, rename}, 2, "[{web  a 2000 false false false}] []"},
		"with its node":    {[]edit{web, leave("web", "a")}, 2, "[{web  a 2000 true false true}] []"},
		"its node returns": {[]edit{web, leave("web", "a"), register("db", "A", passing)}, 3, "[{web  a 2000 true false false}] []"},
		"while failing":    {[]edit{register("web", "a", failed), deregister("web", "a")}, 2, "[{web  a 2000 true true false}] []"},
		"while starting":   {[]edit{register("web", "a", fresh), deregister("web", "a")}, 2, "[{web  a 2000 false false false}] []"},
		"not the last":     {[]edit{web, register("web", "b", passing), leave("web", "a")}, 3, "[] []"},
		"back":             {[]edit{web, leave("web", "a"), register("WEB", "b", passing)}, 3, "[] []"},
		"lost ones first":  {[]edit{web, leave("web", "a"), register("job", "b", passing), deregister("job", "b")}, 4, "[{web  a 2000 true false true} {job  b 4000 false false false}] []"},
		"a hidden service": {[]edit{register("secret", "a", passing), drain("a", "secret"), leave("secret", "a")}, 3, "[] []"},
		"a hidden node":    {[]edit{register("web", "secret", passing), drain("secret", ""), leave("web", "secret")}, 3, "[] []"},
		"a long name":      {[]edit{register(long, "a", passing), leave(long, "a")}, 2, "[] []"},
		"drains":           {[]edit{web, drain("a", ""), drain("b", ""), drain("a", "db")}, 9999, "[] [{b  why} {a db why}]"},
	} {
		r := Build(&Query{}, after(c.edits...).source()).At(c.second * 1000)
		if got := fmt.Sprint(r.Removed, r.AbsentDrains); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestJobsDoNotDisplaceALostService(t *testing.T) {
	edits := []edit{register("web", "a", passing), leave("web", "a")}
	for i := range 2*maxRemovals + 1 {
		job := fmt.Sprint("job-", i)
		edits = append(edits, register(job, "b", passing), deregister(job, "b"), drain("b", job))
	}
	w := after(edits...)
	r := Build(&Query{}, w.source())
	if n := len(w.removals.byService); n > 2*maxRemovals || len(r.Removed) != 100 || len(r.AbsentDrains) != 100 || r.Removed[0].Service != "web" {
		t.Errorf("%d are remembered, and %d are listed, beginning with %v", n, len(r.Removed), r.Removed[0])
	}
	if past := w.removals.List(catalog.NewTable(), 1000); past != nil {
		t.Errorf("the past has %d later removals", len(past))
	}
}

func TestInstanceOfUnknownAgeIsNotStarting(t *testing.T) {
	src := after(register("web", "a", fresh)).source()
	src.History = &history{undated: true}
	if len(DownServices(src, src.At)) != 1 {
		t.Error("it counts as starting")
	}
}

func TestDrainOfANodeNeedsNoServicePermission(t *testing.T) {
	src := after(drain("a", "")).source()
	src.SeesService = func(string) bool { return false }
	if got := Build(&Query{}, src).AbsentDrains; len(got) != 1 {
		t.Errorf("got %v", got)
	}
}

func TestRememberedRemovalsAreBounded(t *testing.T) {
	var all Removals
	if all.Remember([]Removal{{Service: strings.Repeat("x", maxRemovalBytes+1), Time: 1}}); len(all.byService) != 0 {
		t.Error("a long name is remembered")
	}
	for i := range 3 * maxRemovals {
		all.Remember([]Removal{{Service: fmt.Sprint(i), Time: 1}})
	}
	all.Remember([]Removal{{Service: "0", Time: 3}, {Service: "0", Time: 2}})
	if n := len(all.byService); n != 2*maxRemovals+1 || all.byService["0"].Time != 3 {
		t.Errorf("%d are remembered, and the first is %v", n, all.byService["0"])
	}
}

// TestRememberAddsACrashLoop covers a server that started during a crash loop, and saw only the
// loop's last removal. The server must learn from another server that the instance failed.
func TestRememberAddsACrashLoop(t *testing.T) {
	var all Removals
	finished, crashed := Removal{Service: "web", Time: 2}, Removal{Service: "web", Time: 2, Lost: true, Failed: true}
	all.Remember([]Removal{finished, {Service: "web", Time: 1, Lost: true, Failed: true}})
	if got := all.byService["web"]; got != finished {
		t.Errorf("after an earlier failure: got %+v", got)
	}
	all.Remember([]Removal{crashed, finished})
	if got := all.byService["web"]; got != crashed {
		t.Errorf("got %+v, want %+v", got, crashed)
	}
}

// unmetered is a [mvcc.Meter] for which rows use no memory.
type unmetered struct{}

func (unmetered) Measure(any) uint32                  { return 0 }
func (unmetered) Changed(mvcc.Change, uint32, uint32) {}
