package integration_test

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/internal/testenv"
)

var update = flag.Bool("update", false, "rewrite docs/reference/api-reference.md")

const (
	referenceSource = "../../testdata/reference.txt"
	referencePage   = "../../../docs/reference/api-reference.md"
)

// endpoint is a paragraph of the reference's source: "### METHOD path", a summary, and directives.
//
//	@acl TEXT               the required ACL, unless the route table has it
//	@supports WORD...       blocking, hash, stream, consistency, or a common parameter
//	@param NAMES: TEXT      query parameters
//	@field NAMES: TEXT      fields of the body
//	@result NAMES: TEXT     fields of the response that need an explanation
//	@example PATH [BODY]    defaults to the path of the heading
//	@token TOKEN            the example's token, if not the management token
//	@setup [DELETE] PATH    a request to send first, by default a PUT
//	@reload HCL             a setting to add to another server first
//	@etcd PATH BODY         a request to send to the etcd gateway first
//	@save VARIABLE [FIELD]  keeps the response, or a field of it, as $VARIABLE
//	@order NUMBER           runs the example before (negative) or after the others
//	@depth NUMBER           abbreviates the response below this depth
//	@omit TEXT              describes a response that cannot be shown
type endpoint struct {
	method, path, summary string
	directives            url.Values
	route                 routeInfo
	// request and response are the example as it was run.
	request, response string
}

func parseEndpoint(paragraph string) *endpoint {
	lines := strings.Split(paragraph, "\n")
	e := &endpoint{summary: lines[1], directives: url.Values{}}
	e.method, e.path, _ = strings.Cut(strings.TrimPrefix(lines[0], "### "), " ")
	for _, line := range lines[2:] {
		name, value, _ := strings.Cut(line, " ")
		e.directives.Add(name, value)
	}
	return e
}

func (e *endpoint) supports(feature string) bool {
	return slices.Contains(strings.Fields(e.directives.Get("@supports")), feature)
}

func (e *endpoint) number(directive string) int {
	n, _ := strconv.Atoi(e.directives.Get(directive))
	return n
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestReference generates the API reference, running every example against a cluster, and
// compares it with the manual. Values in responses may differ; their structure may not.
func TestReference(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	paragraphs := strings.Split(strings.TrimSpace(readFile(t, referenceSource)), "\n\n")
	var endpoints []*endpoint
	parsed := map[string]*endpoint{}
	for _, p := range paragraphs {
		if strings.HasPrefix(p, "### ") {
			parsed[p] = parseEndpoint(p)
			endpoints = append(endpoints, parsed[p])
		}
	}
	if matchRoutes(t, endpoints); t.Failed() {
		return
	}
	r := newExampleRunner(t)
	var unsupported string
	slices.SortStableFunc(endpoints, func(a, b *endpoint) int { return a.number("@order") - b.number("@order") })
	for i, e := range endpoints {
		if r.run(e); i == 0 { // after the ACL bootstrap
			unsupported = r.unsupportedTable()
		}
	}
	for i, p := range paragraphs {
		switch {
		case parsed[p] != nil:
			paragraphs[i] = parsed[p].markdown()
		case p == "CONTENTS":
			paragraphs[i] = contents(paragraphs)
		case p == "UNSUPPORTED":
			paragraphs[i] = unsupported
		}
	}
	page := strings.Join(paragraphs, "\n\n") + "\n"
	if *update {
		if err := os.WriteFile(referencePage, []byte(page), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, want := strings.Split(comparablePage(readFile(t, referencePage)), "\n#"), strings.Split(comparablePage(page), "\n#")
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Fatalf("%s is out of date; run this test with -update. It has\n%s\nwant\n%s", referencePage, got[i], want[i])
		}
	}
	if len(got) != len(want) {
		t.Errorf("%s has %d sections, want %d", referencePage, len(got), len(want))
	}
}

// matchRoutes finds the route of each documented endpoint. It reports routes without documentation,
// and documented endpoints without a route.
func matchRoutes(t *testing.T, endpoints []*endpoint) {
	variable := regexp.MustCompile(`\{\w+\}(/clone)?$`) // cloning shares the route of token updates
	for _, route := range routeTable(t) {
		documented := route.Unsupported
		for _, e := range endpoints {
			if e.method == route.Method && variable.ReplaceAllString(e.path, "*") == route.Pattern {
				e.route, documented = route, true
			}
		}
		if !documented {
			t.Errorf("%s does not document %s %s", referenceSource, route.Method, route.Pattern)
		}
	}
	for _, e := range endpoints {
		if e.route.Pattern == "" {
			t.Errorf("%s %s is not a route", e.method, e.path)
		} else if (e.route.ACL == "") != e.directives.Has("@acl") {
			t.Errorf("%s %s: the ACL must come from either the route table or @acl", e.method, e.path)
		}
	}
}

func TestReferenceNamesEveryParameter(t *testing.T) {
	page := readFile(t, referencePage)
	files, err := filepath.Glob("../../*.go")
	if len(files) == 0 {
		t.Fatalf("found no source files: %v", err)
	}
	use := regexp.MustCompile(`\bc\.(?:has\(|enabled\(|value\(|number\(|query\[)"([^"]+)"`)
	for _, file := range files {
		for _, match := range use.FindAllStringSubmatch(readFile(t, file), -1) {
			if !strings.Contains(page, "`"+match[1]+"`") {
				t.Errorf("%s reads the parameter %s, which %s does not document", file, match[1], referenceSource)
			}
		}
	}
}

// exampleRunner sends examples to the first server of a cluster.
type exampleRunner struct {
	t         *testing.T
	cluster   *agenttest.Cluster
	agent     *agenttest.Agent
	variables map[string]string
}

func newExampleRunner(t *testing.T) *exampleRunner {
	own := certstest.SelfSigned(t, "server.dc1.consul")
	autoEncrypt := agenttest.HCL(fmt.Sprintf(`auto_encrypt { allow_tls = true } tls { defaults { cert_file = %q key_file = %q } }`, own.Cert, own.Key))
	c := agenttest.StartCluster(t, 3, 0, autoEncrypt, agenttest.Etcd(), agenttest.HCL(`encrypt = "b2xkIGV4YW1wbGUga2V5IQ==" acl { enabled = true default_policy = "allow" }`))
	return &exampleRunner{t, c, c.Servers[0], map[string]string{"ROOT": rootToken, "GOSSIP": c.Servers[1].GossipAddr()}}
}

func (r *exampleRunner) expand(text string) string {
	return regexp.MustCompile(`\$[A-Z]+`).ReplaceAllStringFunc(text, func(name string) string {
		if name != "$FOLLOWER" {
			return r.variables[name[1:]]
		}
		follower := r.cluster.Servers[2]
		if follower == r.cluster.Leader() {
			follower = r.cluster.Servers[1]
		}
		var self struct{ Config struct{ NodeID string } }
		if err := follower.GetJSON(r.t.Context(), "/v1/agent/self", &self); err != nil {
			r.t.Fatal(err)
		}
		return self.Config.NodeID
	})
}

// run repeats an example request until it succeeds. Retries are needed because gossip and
// anti-entropy sync take effect asynchronously.
func (r *exampleRunner) run(e *endpoint) {
	if path := e.directives.Get("@setup"); strings.HasPrefix(path, "DELETE ") {
		readAll(r.t, open(r.t, r.agent, rootToken, path, ""))
	} else if path != "" {
		r.agent.Put(r.t, r.expand(path), "")
	}
	if hcl := e.directives.Get("@reload"); hcl != "" {
		cfg, err := r.cluster.Servers[1].Load(hcl)
		if err == nil {
			_, err = r.cluster.Servers[1].Reload(cfg)
		}
		if err != nil {
			r.t.Fatal(err)
		}
	}
	if path, body, ok := strings.Cut(e.directives.Get("@etcd"), " "); ok {
		r.agent.PostEtcd(r.t, path, body)
	}
	path, body, _ := strings.Cut(r.expand(cmp.Or(e.directives.Get("@example"), e.path)), " ")
	token := r.expand(e.directives.Get("@token"))
	var response *http.Response
	var text string
	agenttest.Eventually(r.t, e.method+" "+path, func() error {
		response = open(r.t, r.agent, cmp.Or(token, rootToken), e.method+" "+path, body)
		defer response.Body.Close()
		text = r.read(e, response)
		if trimmed := strings.TrimSpace(text); response.StatusCode != http.StatusOK || trimmed == "[]" || strings.Contains(text, "CatalogUnknown") {
			return fmt.Errorf("got %s: %s", response.Status, text)
		}
		return nil
	})
	if name, field, hasField := strings.Cut(e.directives.Get("@save"), " "); hasField {
		var fields map[string]any
		if err := json.Unmarshal([]byte(text), &fields); err != nil {
			r.t.Fatal(err)
		}
		r.variables[name] = fmt.Sprint(fields[field])
	} else if name != "" {
		r.variables[name] = text
	}
	e.record(path, token, body, text)
	if e.method == http.MethodGet && !e.supports("stream") {
		r.checkBlocking(e, path)
	}
}

// read returns the body of a response, or the first event of a stream.
func (r *exampleRunner) read(e *endpoint, response *http.Response) string {
	if !e.supports("stream") {
		return readAll(r.t, response)
	}
	text := ""
	for lines := bufio.NewScanner(response.Body); !e.directives.Has("@omit") && lines.Scan() && lines.Text() != ""; {
		text += lines.Text() + "\n"
	}
	return text
}

// checkBlocking verifies that an endpoint supports blocking queries exactly if the reference says
// so. An endpoint that blocks unexpectedly fails the test through the client's timeout.
func (r *exampleRunner) checkBlocking(e *endpoint, path string) {
	if strings.HasPrefix(path, "/v1/consumers/") {
		return // its wait parameter is for a confirmation, and takes no index
	}
	blocks, wait := e.supports("blocking") || e.supports("hash"), 10*time.Minute
	if blocks {
		wait = 20 * time.Millisecond
	}
	if !strings.Contains(path, "?") {
		path += "?"
	}
	agenttest.Eventually(r.t, path+" blocks", func() error {
		header := open(r.t, r.agent, rootToken, "GET "+path, "").Header
		start := time.Now()
		open(r.t, r.agent, rootToken, fmt.Sprintf("GET %s&wait=%s&index=%s&hash=%s", path, wait,
			header.Get("X-Consul-Index"), header.Get("X-Consul-ContentHash")), "")
		if blocks && time.Since(start) < wait {
			return errors.New("it returned immediately")
		}
		return nil
	})
}

func (r *exampleRunner) unsupportedTable() string {
	table := "| Request | Status | Response |\n|---|---|---|"
	for _, route := range routeTable(r.t) {
		if route.Unsupported {
			request := route.Method + " " + route.Pattern
			response := open(r.t, r.agent, rootToken, strings.Replace(request, "*", "mesh", 1), "")
			table += fmt.Sprintf("\n| `%s` | %d | `%s` |", strings.Replace(request, "*", "{name}", 1), response.StatusCode,
				strings.Replace(strings.TrimSpace(readAll(r.t, response)), request, "...", 1))
		}
	}
	return table
}
