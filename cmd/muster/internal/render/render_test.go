package render

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/consul/api"
)

// fakeAgent answers blocking queries from a map, and records the index of each path's last request.
type fakeAgent struct {
	mu        sync.Mutex
	responses map[string]response // by path, followed by the parameters dc, tag and passing
	index     uint64
	changed   chan struct{}
	sent      map[string]uint64
	requests  int
	open      int
	down      bool
	tokenless bool
	log       []string
}

type response struct {
	body     string
	status   int
	filtered bool
	index    uint64
}

func newAgent() *fakeAgent {
	return &fakeAgent{responses: map[string]response{}, index: 10, changed: make(chan struct{}), sent: map[string]uint64{}}
}

// change runs f, wakes all blocking queries, and returns the new index.
func (a *fakeAgent) change(f func()) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.index++
	f()
	close(a.changed)
	a.changed = make(chan struct{})
	return a.index
}

func (a *fakeAgent) set(path string, r response) uint64 {
	return a.change(func() { r.index = a.index; a.responses[path] = r })
}

func (a *fakeAgent) put(key, value string) uint64 { return a.set("/v1/kv/"+key, pairs(key, value)) }

func pairs(keysAndValues ...string) response {
	var list api.KVPairs
	for pair := range slices.Chunk(keysAndValues, 2) {
		list = append(list, &api.KVPair{Key: pair[0], Value: []byte(pair[1])})
	}
	text, _ := json.Marshal(list)
	return response{body: string(text)}
}

// lastIndex returns the index of the last request for a path.
func (a *fakeAgent) lastIndex(path string) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.sent[path]
}

// count returns the number of all requests so far, and of those that are still open.
func (a *fakeAgent) count() (requests, open int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.requests, a.open
}

func (a *fakeAgent) Tokenless() bool { return a.tokenless }

func (a *fakeAgent) get(ctx context.Context, path string, parameters url.Values, _ string) (*http.Response, error) {
	path, _ = url.PathUnescape(path)
	for _, name := range []string{"dc", "tag", "passing"} {
		if parameters.Has(name) {
			path += " " + name + parameters.Get(name)
		}
	}
	index, _ := strconv.ParseUint(parameters.Get("index"), 10, 64)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.sent[path] = index
	a.requests++
	a.open++
	defer func() { a.open-- }()
	for timeout := time.After(time.Minute); ; {
		r, exists := a.responses[path]
		if a.down {
			return nil, &net.OpError{Op: "read", Source: &net.TCPAddr{Port: a.requests}, Err: errors.New("connection reset")}
		}
		if !exists {
			r = response{status: http.StatusNotFound, index: 2}
		}
		if r.index != index || timeout == nil {
			header := http.Header{"X-Consul-Index": {fmt.Sprint(r.index)}}
			header.Set("X-Consul-Results-Filtered-By-ACLs", fmt.Sprint(r.filtered))
			return &http.Response{StatusCode: max(r.status, http.StatusOK), Header: header, Body: io.NopCloser(strings.NewReader(r.body))}, nil
		}
		changed := a.changed
		a.mu.Unlock()
		select {
		case <-changed:
		case <-timeout:
			timeout = nil
		case <-ctx.Done():
		}
		a.mu.Lock()
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
}

func (a *fakeAgent) parse(text string) (*Template, error) {
	agent := Agent{Get: a.get, Timeout: time.Minute, Credentials: a}
	return Parse("in.tmpl", text, agent, func(message string) { a.change(func() { a.log = append(a.log, message) }) })
}

func (a *fakeAgent) render(t *testing.T, text string) (string, error) {
	parsed, err := a.parse(text)
	if err != nil {
		return "", err
	}
	out, err := parsed.Render(t.Context())
	return string(out), err
}

// entry returns an instance on the node n1 in JSON. more has further fields of the entry.
func entry(id, address, status string, weight int, more string) string {
	return fmt.Sprintf(`{"Node": {"Node": "n1", "Address": "192.0.2.1", "Meta": {"rack": "r1"}}, "Checks": [{"Status": "passing"}, {"Status": %q}]%s,
		"Service": {"ID": %q, "Service": "web", "Address": %q, "Port": 80, "Tags": [%[3]q, "all", "all"], "Weights": {"Passing": %[5]d, "Warning": 2}}}`, status, more, id, address, weight)
}

func entries(list ...string) response { return response{body: "[" + strings.Join(list, ",") + "]"} }

func TestFunctions(t *testing.T) {
	t.Setenv("TEMPLATE_TEST", "set")
	a := newAgent()
	a.put("app/a", "one\n")
	a.put("app/empty", "")
	a.put("app/json", `{"big": 9007199254740993, "half": 0.5, "list": ["x", 2]}`)
	a.set("/v1/kv/app/denied", response{status: 403, body: "Permission denied"})
	a.set("/v1/kv/dir/", pairs("dir/", "", "dir/a", "1", "dir/sub/", "", "dir/sub/b", "2"))
	a.set("/v1/kv/", pairs("top", "1", "dir/a", "1"))
	a.set("/v1/kv/hidden/", response{status: 404, filtered: true})
	a.set("/v1/catalog/services", response{body: `{"web": ["z", "a"], "db": [], "x~y": [], "z.": []}`})
	a.set("/v1/health/service/web passing", entries(entry("b", "", "critical", 2006, `, "FailOpen": true`), entry("a", "::1", "passing", 1003, ""), entry("c", "", "passing", 0, "")))
	a.set("/v1/health/service/web", entries(entry("p", "", "passing", 3, ""), entry("w", "", "warning", 3, ""), entry("c", "", "unknown", 3, ""),
		entry("o", "", "warning", 3, `, "FailOpen": true`), entry("d", "", "passing", 3, `, "Drained": true`)))
	a.set("/v1/health/service/web dcwest tagv1.2 passing", entries(entry("far", "", "passing", 1, "")))
	const ids = `{{ .ID }}={{ .Weight }} {{ end }}`
	for text, want := range map[string]string{
		`{{ range service "web" }}` + ids:                           "a=128 b=256 c=1 ",
		`{{ range service "web" }}{{ .FullWeight }} {{ end }}`:      "1003 2006 1 ",
		`{{ range service "web" "any" }}` + ids:                     "c=3 o=3 p=3 w=2 ",
		`{{ range service "web|passing, critical" }}` + ids:         "c=3 o=3 p=3 ",
		`{{ range service "web|warning" }}` + ids:                   "o=3 w=2 ",
		`{{ range service "v1.2.web@west" }}` + ids:                 "far=1 ",
		`{{ range (service "web" | byTag).all }}{{ .ID }}{{ end }}`: "abc",
		`{{ with index (service "web") 1 }}{{ .Address }} {{ .Status }} {{ .NodeMeta.rack }}[{{ .ServiceMeta.none }}] {{ .Weights.Passing }}{{ end }}`: "192.0.2.1 critical r1[] 2006",
		`{{ range services }}{{ .Name }}{{ .Tags }} {{ end }}`: "db[] web[a z] ",

		`{{ key "/app/a" }}`: "one\n",
		`{{ keyOrDefault "app/a" "x" }}{{ keyOrDefault "app/empty" "y" }}{{ keyOrDefault "app/none" "z" }}`:                                                 "one\nyz",
		`{{ keyExists "app/empty" }} {{ keyExists "app/none" }}`:                                                                                            "true false",
		`{{ ls "/dir" }} {{ tree "dir/" }} {{ ls "/" }} {{ ls "none" }}`:                                                                                    "[{a dir/a 1}] [{a dir/a 1} {sub/b dir/sub/b 2}] [{top top 1}] []",
		`{{ with key "app/json" | parseJSON }}{{ .big }} {{ gt .big 1 }} {{ gt .half 0.25 }} {{ join "," .list }} {{ in .list 2 }} {{ toJSON . }}{{ end }}`: `9007199254740993 true true x,2 true {"big":9007199254740993,"half":0.5,"list":["x",2]}`,
		`{{ parseJSON "" | len }} {{ parseBool "" }} {{ parseBool "true\n" }} {{ env "TEMPLATE_TEST" }} {{ len timestamp }}`:                                "0 false true set 20",
		`{{ split "," "ab,c" | contains "a" }} {{ "ab,c" | contains "a" }} {{ split "," "" | len }}`:                                                        "false true 0",
		`{{ " v1-a " | trimSpace | trimPrefix "v" | replaceAll "-" "_" | regexReplaceAll "([0-9])" "<$1>" }} {{ regexMatch "^a" "ab" }}`:                    "<1>_a true",
		`{{ indent 2 "a\n\nb" }}`: "  a\n\n  b",

		"\n{{ key \"app/none\" }}":            `error: in.tmpl:2:3: executing "in.tmpl" at <key "app/none">: error calling key: the key "app/none" does not exist`,
		"\n\n{{ secret \"a\" }}":              `error: in.tmpl:3: function "secret" not defined; "muster template -h" lists`,
		`{{ key "" }}`:                        "error: the key is empty",
		`{{ keyOrDefault "app/denied" "x" }}`: "error: status 403: Permission denied",
		`{{ keyExists "app/denied" }}`:        "error: status 403",
		`{{ ls "hidden" }}`:                   "error: ACLs hide all results: the token needs key:read",
		`{{ service "web|healthy" }}`:         `error: the filter "healthy" must be a list of passing`,
		`{{ service "web~_agent" }}`:          "error: must have the form",
		`{{ service "tag." }}`:                "error: must have the form",
		`{{ contains "a" 1 }}`:                "error: expected a list of strings, got int",
		`{{ regexReplaceAll "(" "" "" }}`:     "error: missing closing )",
	} {
		got, err := a.render(t, text)
		if part, fails := strings.CutPrefix(want, "error: "); fails != (err != nil) || (fails && !strings.Contains(err.Error(), part)) || (!fails && got != want) {
			t.Errorf("%s: got %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestEmptyResultsWithoutAToken(t *testing.T) {
	a := newAgent()
	a.tokenless = true
	a.put("a", "1")
	a.set("/v1/health/service/web passing", entries())
	for text, fails := range map[string]bool{`{{ service "web" }}{{ keyExists "b" }}`: true, `{{ service "web" }}{{ key "a" }}`: false, `{{ keyExists "b" }}`: false, "text": false} {
		if _, err := a.render(t, text); (err != nil) != fails {
			t.Errorf("%s: got %v", text, err)
		}
	}
}

// No registration can add text to the files of the samples.
func TestSamplesContainOnlyAddresses(t *testing.T) {
	defer func(real func(context.Context, string, string) ([]netip.Addr, error)) { lookupHost = real }(lookupHost)
	lookupHost = func(_ context.Context, _, host string) ([]netip.Addr, error) {
		switch host {
		case "db.example.com":
			return []netip.Addr{netip.MustParseAddr("2001:db8::1"), netip.MustParseAddr("::ffff:192.0.2.8"), netip.MustParseAddr("::ffff:192.0.2.7")}, nil
		case "six.example.com":
			return []netip.Addr{netip.MustParseAddr("2001:db8::7")}, nil
		}
		return nil, &net.DNSError{Name: host, Err: "failed", IsNotFound: host != "timeout.example.com"}
	}
	render := func(sample string, addresses ...string) (string, error) {
		a := newAgent()
		list := []string{strings.Replace(entry("no port", "192.0.2.99", "passing", 3, ""), `"Port": 80`, `"Port": 0`, 1)}
		for i, address := range addresses {
			list = append(list, entry(fmt.Sprint(i, "; evil"), address, "passing", 3, ""))
		}
		a.set("/v1/health/service/web passing", entries(list...))
		text, err := os.ReadFile("../../../../configs/templates/" + sample + ".tmpl")
		if err != nil {
			t.Fatal(err)
		}
		return a.render(t, string(text))
	}
	unusable := []string{"gone.example.com", "::ffff:0.0.0.0", "1.2.3", "0x7f.1", "-s", "a b; evil", "::1%x; evil", "a\nevil", "{{ evil }}"}
	for sample, line := range map[string]string{"nginx": "server %s:80 weight=3;\n", "haproxy": " %s:80 weight 3\n"} {
		got, err := render(sample, append([]string{"192.0.2.1", "::1", "db.example.com", "six.example.com", "timeout.example.com"}, unusable...)...)
		for _, address := range []string{"192.0.2.1", "[::1]", "192.0.2.7", "[2001:db8::7]"} {
			if err != nil || !strings.Contains(got, fmt.Sprintf(line, address)) || strings.Count(got, "weight") != 4 || strings.Contains(got, "evil") {
				t.Fatalf("%s lacks %s, or has more: %v\n%s", sample, address, err, got)
			}
		}
	}
	got, err := render("traefik", "::1", "timeout.example.com", "a b; evil", "a\nevil", "{{ evil }}")
	if want := `{url: "http://[::1]:80", weight: 3}, {url: "http://timeout.example.com:80", weight: 3}, ]`; err != nil || !strings.HasSuffix(strings.Join(strings.Fields(got), " "), "[ "+want) {
		t.Errorf("the sample for Traefik lacks %s, or has more: %v\n%s", want, err, got)
	}
	if got, err := render("nginx", unusable...); err != nil || !strings.Contains(got, "127.0.0.1:1 down") {
		t.Errorf("without a usable address: %v\n%s", err, got)
	}
	if got, err := render("nginx", "timeout.example.com"); err == nil {
		t.Errorf("an outage of the name server has emptied the list:\n%s", got)
	}
}

// kept is a running [Template.Keep]. Its check rejects files that contain "bad".
type kept struct {
	*fakeAgent
	t      *testing.T
	path   string
	reload func() error
	loads  []string
}

const testWait = 2 * time.Second

// keep runs test in virtual time. start starts the template with the agent's current data.
func keep(t *testing.T, test func(k *kept, start func(text string))) {
	synctest.Test(t, func(t *testing.T) {
		k := &kept{fakeAgent: newAgent(), t: t, path: filepath.Join(t.TempDir(), "out"), reload: func() error { return nil }}
		d := &Destination{Path: k.path,
			Check: func(context.Context) error {
				if strings.Contains(k.file(), "bad") {
					return errors.New("the check failed")
				}
				return nil
			},
			Reload: func(context.Context) error {
				k.mu.Lock()
				content, reload := k.file(), k.reload
				k.mu.Unlock()
				err := reload()
				if err == nil {
					k.change(func() { k.loads = append(k.loads, content) })
				}
				return err
			}}
		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		test(k, func(text string) {
			parsed, err := k.parse(text)
			if err != nil {
				t.Fatal(err)
			}
			running.Go(func() { parsed.Keep(t.Context(), d, testWait) })
			synctest.Wait()
		})
	})
}

func (k *kept) setReload(reload func() error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.reload = reload
}

func (k *kept) file() string {
	text, _ := os.ReadFile(k.path)
	return string(text)
}

// after lets time pass, and compares the file and the contents that were loaded.
func (k *kept) after(d time.Duration, file string, loads ...string) {
	k.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.file() != file || !slices.Equal(k.loads, loads) {
		k.t.Fatalf("the file has %q after the loads %q, want %q after %q; log: %q", k.file(), k.loads, file, loads, k.log)
	}
}

func (k *kept) expectIndex(key string, want uint64) {
	k.t.Helper()
	if got := k.lastIndex("/v1/kv/" + key); got != want {
		k.t.Fatalf("the query of %s has the index %d, want %d", key, got, want)
	}
}

// expectLog compares the messages since its last call.
func (k *kept) expectLog(parts ...string) {
	k.t.Helper()
	k.mu.Lock()
	defer k.mu.Unlock()
	if !slices.EqualFunc(k.log, parts, strings.Contains) {
		k.t.Fatalf("got the log %q, want %q", k.log, parts)
	}
	k.log = nil
}

func TestChangesAreGathered(t *testing.T) {
	keep(t, func(k *kept, start func(string)) {
		k.put("a", "1")
		if err := os.WriteFile(k.path, []byte("1"), 0o600); err != nil {
			t.Fatal(err)
		}
		start(`{{ key "a" | trimSpace }}`)
		k.after(time.Second, "1", "1") // the last process may have died before its reload
		k.put("a", "2")
		k.after(testWait-1500*time.Millisecond, "1", "1")
		k.put("a", "3")
		k.after(1500*time.Millisecond, "3", "1", "3")
		index := k.put("a", "3\n")
		k.after(2*testWait, "3", "1", "3")
		k.expectIndex("a", index)

		before, _ := k.count()
		k.after(10*time.Minute, "3", "1", "3")
		if now, _ := k.count(); now-before > 10 {
			t.Errorf("%d requests at rest", now-before)
		}
		k.expectLog()
	})
}

func TestIndexAdvancesOnlyAfterTheReload(t *testing.T) {
	keep(t, func(k *kept, start func(string)) {
		first := k.put("a", "1")
		k.put("b", "x")
		broken := func() error { return errors.New("the reload failed") }
		k.setReload(broken)
		start(`{{ key "a" }}{{ key "b" }}`)
		k.after(time.Minute, "1x")
		k.expectIndex("a", nothingApplied)
		k.setReload(func() error { return nil })
		k.after(maxRetry, "1x", "1x")
		k.expectIndex("a", first)

		k.setReload(broken)
		second := k.put("a", "2")
		k.after(time.Minute, "2x", "1x")
		before, _ := k.count()
		same := k.put("b", "x")
		k.after(10*time.Second, "2x", "1x")
		k.expectIndex("a", first)
		k.expectIndex("b", same) // the reader has this data already
		if now, _ := k.count(); now-before < 10 || now-before > 12 {
			t.Errorf("%d requests in ten seconds, want one a second", now-before)
		}
		k.setReload(func() error { return nil })
		k.after(maxRetry, "2x", "1x", "2x")
		k.expectIndex("a", second)
		k.expectLog("the reload failed", "up to date again", "the reload failed", "up to date again")
	})
}

// The data returns to its applied value while a slow reload loads another one.
func TestChangeThatIsUndoneDuringAReload(t *testing.T) {
	keep(t, func(k *kept, start func(string)) {
		first := k.put("a", "1")
		start(`{{ key "a" }}`)
		k.setReload(func() error { time.Sleep(10 * time.Second); return nil })
		second := k.put("a", "2")
		k.after(5*time.Second, "2", "1")
		third := k.put("a", "1")
		k.after(5*time.Second, "2", "1")
		k.expectIndex("a", first)
		k.after(5*time.Second, "1", "1", "2")
		k.expectIndex("a", second)
		k.after(10*time.Second, "1", "1", "2", "1")
		k.expectIndex("a", third)
	})
}

func TestGoodFileStays(t *testing.T) {
	keep(t, func(k *kept, start func(string)) {
		k.put("a", "bad")
		k.set("/v1/kv/d/", pairs("d/x", ""))
		start(`{{ key "a" }}{{ range ls "d" }}{{ .Key }}{{ end }}`)
		k.put("a", "bad too")
		k.after(time.Minute, "bad toox") // there is no good file to put back
		k.put("a", "1")
		k.after(time.Minute, "1x", "1x")
		k.change(func() { k.log = nil })
		for _, c := range []struct {
			fault  func()
			logged string
		}{
			{func() { k.put("a", "bad") }, "the check failed; the previous file is back"},
			{func() { k.set("/v1/kv/a", response{status: 404}) }, `the key "a" does not exist`},
			{func() { k.set("/v1/kv/d/", response{status: 404, filtered: true}) }, "ACLs hide all results"},
			{func() { k.change(func() { k.down = true }) }, "connection reset"},
		} {
			c.fault()
			k.after(5*time.Minute, "1x", "1x")
			k.put("a", "1")
			k.set("/v1/kv/d/", pairs("d/x", ""))
			k.change(func() { k.down = false })
			k.after(time.Minute, "1x", "1x")
			k.expectLog(c.logged, "again")
		}
		partial := pairs("d/y", "")
		partial.filtered = true
		k.set("/v1/kv/d/", partial)
		k.after(time.Minute, "1y", "1x", "1y")
		k.put("a", "2")
		k.after(time.Minute, "2y", "1x", "1y", "2y")
		k.expectLog("Warning: ACLs hide some results")
	})
}

func TestOneFailingQueryHoldsBackNoOther(t *testing.T) {
	keep(t, func(k *kept, start func(string)) {
		k.put("a", "1")
		k.put("b", "x")
		start(`{{ key "a" }}{{ key "b" }}`)
		k.set("/v1/kv/b", response{status: 500, body: "No cluster leader"})
		k.put("a", "2")
		k.after(time.Minute, "2x", "1x", "2x")
		k.expectLog("No cluster leader")
	})
}

func TestUnusedQueriesEnd(t *testing.T) {
	keep(t, func(k *kept, start func(string)) {
		k.put("name", "a")
		k.put("a", "1")
		k.put("z", "2")
		start(`{{ key (key "name") }}`)
		for n := range 5 {
			k.put("name", fmt.Sprint("missing", n))
			k.after(5*time.Second, "1", "1")
		}
		if _, open := k.count(); open > 3 {
			t.Errorf("%d queries are open after failed rounds", open)
		}
		k.put("name", "z")
		k.after(5*time.Second, "2", "1", "2")
		if _, open := k.count(); open != 2 {
			t.Errorf("%d queries are open, want 2", open)
		}
	})
}

func TestNameServerFails(t *testing.T) {
	defer func(real func(context.Context, string, string) ([]netip.Addr, error)) { lookupHost = real }(lookupHost)
	keep(t, func(k *kept, start func(string)) {
		var down atomic.Bool
		lookupHost = func(ctx context.Context, _, host string) ([]netip.Addr, error) {
			if down.Load() {
				<-ctx.Done()
				return nil, &net.DNSError{Name: host, Err: "timeout"}
			}
			return []netip.Addr{netip.AddrFrom4([4]byte{192, 0, 2, byte(len(host))})}, nil
		}
		set := func(hosts ...string) {
			list := []string{entry("", "192.0.2.9", "passing", 1, "")}
			for _, host := range hosts {
				list = append(list, entry(host, host, "passing", 1, ""))
			}
			k.set("/v1/health/service/web passing", entries(list...))
		}
		set("a")
		const text = `{{ range service "web" | resolved }}{{ .Address | trimPrefix "192.0.2." }}{{ end }}`
		start(text)
		down.Store(true)
		set("a", "bb")
		k.after(time.Minute, "91", "91") // the known address stays
		down.Store(false)
		k.after(time.Minute, "912", "91", "912")

		down.Store(true)
		ctx, cancel := context.WithTimeout(k.t.Context(), time.Second)
		defer cancel()
		interrupted, _ := k.parse(text)
		if got, err := interrupted.Render(ctx); err == nil {
			t.Errorf("an interrupted round has rendered %q", got)
		}
	})
}

// A new process has applied nothing. The agent must learn that, even if the first round never ends.
func TestFirstRoundClaimsNothing(t *testing.T) {
	const web = "/v1/health/service/web passing"
	defer func(real func(context.Context, string, string) ([]netip.Addr, error)) { lookupHost = real }(lookupHost)
	lookupHost = func(ctx context.Context, _, _ string) ([]netip.Addr, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	for name, text := range map[string]string{
		"missing keys": `{{ key "a" }}{{ key "b" }}{{ service "web" }}`,
		"slow round":   `{{ service "web" | resolved }}`,
	} {
		t.Run(name, func(t *testing.T) {
			keep(t, func(k *kept, start func(string)) {
				k.set(web, entries(entry("a", "slow.example.com", "passing", 1, "")))
				start(text)
				k.after(time.Second, "")
				if got := k.lastIndex(web); got != nothingApplied {
					t.Errorf("the last request has the index %d", got)
				}
			})
		})
	}
}
