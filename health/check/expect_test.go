package check

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/health"
)

func TestExpectedResponses(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("/{code}", func(w http.ResponseWriter, r *http.Request) {
		var code int
		fmt.Sscan(r.PathValue("code"), &code)
		w.Header().Set("Location", "/200")
		w.WriteHeader(code)
		io.WriteString(w, "said "+r.PathValue("code"))
	})
	mux.HandleFunc("/long", func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, "start"+strings.Repeat(".", maxBodyMatch-len("startlast"))+"last!")
	})
	mux.HandleFunc("/cut", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "100")
		io.WriteString(w, "part")
	})
	server := httptest.NewServer(mux)
	defer server.Close()

	for _, c := range []struct {
		path   string
		codes  []int
		body   string
		status health.Status
		output string
	}{
		{"/404", []int{200, 404}, "", "passing", "404 Not Found Output: said 404"},
		{"/200", []int{204, 404}, "", "critical", "200 OK (expected status 204 or 404) Output: said 200"},
		{"/429", []int{429}, "", "passing", "429 Too Many Requests Output: said 429"},
		{"/429", []int{200}, "UP", "warning", "429 Too Many Requests (expected status 200) Output: said 429"},
		{"/302", []int{302}, "302", "passing", "302 Found Output: said 302"},
		{"/302", []int{200}, "", "passing", "200 OK Output: said 200"},
		{"/301", []int{302}, "", "critical", "200 OK (expected status 302) Output: said 200"},
		{"/200", nil, `^said \d+$`, "passing", "200 OK Output: said 200"},
		{"/299", nil, "", "passing", "299 status code 299 Output: said 299"},
		{"/200", nil, `"UP"`, "critical", "200 OK (expected a body that matches `\"UP\"`) Output: said 200"},
		{"/500", nil, "said", "critical", "500 Internal Server Error (expected status 2xx) Output: said 500"},
		{"/500", nil, "", "critical", "500 Internal Server Error Output: said 500"},
		{"/503", []int{503}, "UP", "critical", "503 Service Unavailable (expected a body that matches `UP`) Output: said 503"},
		{"/long", nil, "last", "passing", "200 OK Output: start....."},
		{"/long", nil, "last!", "critical", "200 OK (expected a body that matches `last!` in its first 65536 bytes) Output: start....."},
		{"/cut", nil, "part", "passing", "200 OK Output: part"},
		{"/cut", nil, "UP", "critical", "200 OK (expected a body that matches `UP`, but it was incomplete after 4 bytes) Output: part"},
	} {
		d := Definition{HTTP: server.URL + c.path, ExpectStatus: c.codes, ExpectBody: c.body}
		status, output := run(t, newHTTPChecker(&d, nil, 10), plenty)
		if want := "HTTP GET " + d.HTTP + ": " + c.output; status != c.status || output != want {
			t.Errorf("%v and %q: got %s, %q\nwant %s, %q", c.codes, c.body, status, output, c.status, want)
		}
	}
	if status, output := run(t, newHTTPChecker(&Definition{HTTP: server.URL + "/200", ExpectBody: "("}, nil, 200), plenty); status != health.Critical {
		t.Errorf("an invalid expression: got %s, %q", status, output)
	}
}

func TestInvalidExpectations(t *testing.T) {
	for _, c := range []struct {
		check Definition
		want  string // the end of the error, or empty
	}{
		{Definition{ExpectStatus: []int{200, 599}, ExpectBody: strings.Repeat("x", 1024)}, ""},
		{Definition{ExpectStatus: slices.Repeat([]int{200}, 32), Method: "HEAD"}, ""},
		{Definition{ExpectStatus: slices.Repeat([]int{200}, 33)}, "ExpectStatus has 33 codes; the limit is 32"},
		{Definition{ExpectStatus: []int{200, 199}}, "ExpectStatus code 199 is not between 200 and 599"},
		{Definition{ExpectStatus: []int{600}}, "code 600 is not between 200 and 599"},
		{Definition{ExpectStatus: []int{200}, GRPC: "web:1"}, "ExpectStatus requires an HTTP check, but the type is grpc"},
		{Definition{ExpectBody: "UP", GRPC: "web:1"}, "ExpectBody requires an HTTP check, but the type is grpc"},
		{Definition{ExpectBody: "UP", Method: "HEAD"}, "the method HEAD, whose response has no body"},
		{Definition{ExpectBody: strings.Repeat("x", 1025)}, "ExpectBody has 1025 bytes; the limit is 1024"},
		{Definition{ExpectBody: "a{1000}b{1000}c{1000}"}, "3000 instructions; the limit is 2048, so use smaller repetition counts"},
		{Definition{ExpectBody: "a{0,1000}b{0,100}"}, "2200 instructions; the limit is 2048, so use smaller repetition counts"},
		{Definition{ExpectBody: "(?:ab){1000}(?:long text){0}"}, ""},
		{Definition{ExpectBody: "[**]ä**b"}, "invalid nested repetition operator at character 6: `**`"},
		{Definition{ExpectBody: "*UP*"}, "missing argument to repetition operator at character 1: `*`"},
		{Definition{ExpectBody: "(a)b)(c)"}, "unexpected ) at character 5: `)`"},
		{Definition{ExpectBody: "[a]b[c"}, "missing closing ] at character 5: `[c`"},
		{Definition{ExpectBody: "(UP"}, "missing closing ) at character 3"},
		{Definition{ExpectBody: `UP\`}, "trailing backslash at end of expression at character 3"},
		{Definition{ExpectBody: "^(?!DOWN)"}, "unsupported Perl syntax at character 2: `(?!`"},
	} {
		c.check.HTTP, c.check.Interval = "http://web", time.Second
		if err := c.check.Validate(); (err == nil) != (c.want == "") || err != nil && !strings.HasSuffix(err.Error(), c.want) {
			t.Errorf("%v and %.20q: got %v, want %q", c.check.ExpectStatus, c.check.ExpectBody, err, c.want)
		}
	}
}

func FuzzExpectBody(f *testing.F) {
	for _, expr := range []string{`"status": *"UP"`, "a**", "a)", "[z-a]", "\xff"} {
		f.Add(expr)
	}
	f.Fuzz(func(t *testing.T, expr string) {
		if re, err := compileBody(expr); (re == nil) == (err == nil) {
			t.Errorf("got %v and %v", re, err)
		}
	})
}

func TestLargeExpressionIsRefusedBeforeItIsCompiled(t *testing.T) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := compileBody("(" + strings.Repeat("x", 1000) + "){1000}")
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; err == nil || allocated > 16<<20 {
		t.Errorf("got %v after allocating %d MiB", err, allocated>>20)
	}
}

func TestAnchoredBodies(t *testing.T) {
	manual, err := os.ReadFile("../../docs/guides/checks.md")
	if err != nil {
		t.Fatal(err)
	}
	sample, _ := strconv.Unquote(string(regexp.MustCompile(`expect_body += (".*")`).FindSubmatch(manual)[1]))
	for _, c := range []struct {
		expr, body string
		passes     bool
	}{
		{"^OK$", "OK\n", true}, {"^OK$", "OK\r\n", true}, {`^OK\n$`, "OK\n", true},
		{"^OK$", "NOT OK\n", false}, {"^OK$", "OK\nFAILED\n", false}, {"^OK$", "FAILED\nOK\n", false},
		{"OK$", strings.Repeat(".", maxBodyMatch-3) + "OK\nFAILED", false},
		{sample, `{"status":"UP"}`, true}, {sample, "{\n  \"status\" : \"UP\"\n}", true},
		{sample, `{"status":"DOWN","components":{"disk":{"status":"UP"}}}`, false},
	} {
		response := &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(c.body))}
		if status, _, _ := (expectation{body: regexp.MustCompile(c.expr)}).evaluate(response, 10); (status == health.Passing) != c.passes {
			t.Errorf("%#q on %.60q is %s", c.expr, c.body, status)
		}
	}
}
