package e2e

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// apiRequest is a request without its token.
type apiRequest struct {
	method, path, body string
	header             http.Header
}

func (r apiRequest) withBody(body string) apiRequest {
	r.body = body
	return r
}

// withQuery puts parameters before the existing ones, which they thereby override.
func (r apiRequest) withQuery(query string) apiRequest {
	path, rest, _ := strings.Cut(r.path, "?")
	r.path = path + "?" + query + "&" + rest
	return r
}

// documentedRoute is an entry of the API reference. Package api tests that the reference covers
// every route and parameter, so a new one is included here automatically.
type documentedRoute struct {
	name       string // such as "GET /v1/kv/{key}"
	example    apiRequest
	response   string
	parameters []string
}

func documentedRoutes(t *testing.T) []documentedRoute {
	page, err := os.ReadFile(pagePath(t, "api-reference.md"))
	if err != nil {
		t.Fatal(err)
	}
	example := regexp.MustCompile("(?s)```http\n(\\w+) (\\S+)(?:\nX-[^\n]*)?(.*?)```\n```http(.*?)```")
	parameter := regexp.MustCompile("[|:,] `([a-z-]+)`")
	var routes []documentedRoute
	for _, section := range strings.Split(string(page), "\n### ")[1:] {
		name, _, _ := strings.Cut(section, "\n")
		m := example.FindStringSubmatch(section)
		if m == nil {
			t.Fatalf("%s has no example", name)
		}
		r := documentedRoute{name, apiRequest{method: m[1], path: m[2], body: strings.TrimSpace(m[3])}, m[4], []string{"dc", "token"}}
		for _, p := range parameter.FindAllStringSubmatch(section, -1) {
			r.parameters = append(r.parameters, p[1])
		}
		routes = append(routes, r)
	}
	for _, m := range regexp.MustCompile("\n\\| `((\\w+) (/v1/\\S+))`").FindAllStringSubmatch(string(page), -1) {
		routes = append(routes, documentedRoute{name: m[1], example: apiRequest{method: m[2], path: strings.ReplaceAll(m[3], "{name}", "db")}})
	}
	return routes
}

// requestSize is just below the agent's size limit for request bodies and for headers.
const requestSize = 1<<20 - 8<<10

// numbered joins n copies of format, in which # stands for the number of the copy.
func numbered(format, separator string, n int) string {
	parts := make([]string, n)
	for i := range parts {
		parts[i] = strings.ReplaceAll(format, "#", strconv.FormatInt(int64(i), 36))
	}
	return strings.Join(parts, separator)
}

// worstRequests derives expensive requests from the route's example. The requests of one kind
// are sent together.
func (r documentedRoute) worstRequests() map[string][]apiRequest {
	kinds := map[string][]apiRequest{}
	add := func(kind string, request apiRequest) { kinds[kind] = append(kinds[kind], request) }
	long := strings.Repeat("a", requestSize)
	add("long URL", r.example.withQuery(numbered("p#=a", "&", 9990)))
	if before, after, ok := strings.Cut(r.name, "{"); ok {
		_, after, _ = strings.Cut(after, "}")
		add("long URL", apiRequest{method: r.example.method, path: strings.Fields(before)[1] + long + after, body: r.example.body})
	}
	for _, p := range r.parameters {
		add("long URL", r.example.withQuery(p+"="+long))
		add("long URL", r.example.withQuery(numbered(p+"=#", "&", 9990)))
	}
	if slices.Contains(r.parameters, "filter") {
		for _, pattern := range []string{strings.Repeat("a{1000}", 1100), strings.Repeat(`\pL`, 2600)} {
			add("filter", r.example.withQuery("filter="+url.QueryEscape("Node matches `"+pattern+"`")))
		}
	}
	size := requestSize
	if r.name == "PUT /v1/txn" || r.name == "PUT /v1/kv/{key}" {
		size /= 2
	}
	var body any
	if r.example.method != http.MethodGet {
		add("long array as body", r.example.withBody("["+numbered("{}", ",", size/3)+"]"))
		_ = json.Unmarshal([]byte(r.example.body), &body) // other bodies have no fields to vary
	}
	varyJSON(body, "body", size, func(kind, text string) { add(kind, r.example.withBody(text)) })
	for kind, request := range r.specialRequests() {
		add(kind, request)
	}
	return kinds
}

// varyJSON reports copies of value in which one part is as large as possible.
func varyJSON(value any, path string, size int, report func(kind, text string)) {
	encode := func(v any) string {
		text, _ := json.Marshal(v) // v was decoded from JSON
		return string(text)
	}
	switch v := value.(type) {
	case string:
		report("long strings", `"`+strings.Repeat("<", size)+`"`) // a response escapes each in six bytes
	case []any:
		element := `"a"`
		if len(v) > 0 {
			element = encode(v[0])
			varyJSON(v[0], path+"[0]", size, func(kind, text string) { report(kind, "["+text+"]") })
		}
		report(path+" filled", "["+numbered("{}", ",", size/3)+"]")
		report(path+" with 4096 empty elements", "["+numbered("{}", ",", 4096)+"]")
		for _, n := range []int{128, 256, 4096} {
			report(path+" with many elements", "["+numbered(element, ",", n)+"]")
		}
	case map[string]any:
		report("large objects", "{"+numbered(`"#":""`, ",", size/10)+"}")
		report("large objects", "{"+numbered(`"#":""`, ",", 4096)+"}")
		report("large objects", strings.Repeat(`{"a":`, 9000)+"0"+strings.Repeat("}", 9000))
		for name, field := range v {
			others := maps.Clone(v)
			others[name] = "VARIED"
			varyJSON(field, path+"."+name, size, func(kind, text string) { report(kind, strings.Replace(encode(others), `"VARIED"`, text, 1)) })
		}
	}
}

// specialRequests returns requests for the route that are expensive because of their meaning, such
// as a complex regular expression, and not just because of their size.
func (r documentedRoute) specialRequests() map[string]apiRequest {
	body := func(format string, args ...any) apiRequest { return r.example.withBody(fmt.Sprintf(format, args...)) }
	tags := numbered(`"#`+strings.Repeat("t", 200)+`"`, ",", 4096)
	pattern := strings.Repeat("a{1000}", 140)
	switch r.name {
	case "PUT /v1/acl/policy":
		return map[string]apiRequest{
			"many rules":   body(`{"Name":"a","Rules":%q}`, numbered(`key "#"{policy="read"}`, "\n", 20000)),
			"nested rules": body(`{"Name":"b","Rules":%q}`, strings.Repeat("a{", 250000)),
			"many tokens":  body(`{"Name":"c","Rules":%q}`, "a=["+strings.Repeat("1,", 250000)+"]"),
		}
	case "PUT /v1/acl/binding-rule":
		return map[string]apiRequest{"pattern": body(`{"AuthMethod":"ci","BindType":"service","BindName":"a","Selector":"value.job matches \"%s\""}`, strings.Repeat(pattern, 8))}
	case "POST /v1/query":
		return map[string]apiRequest{"pattern": body(`{"Name":"a","Service":{"Service":"a"},"Template":{"Type":"name_prefix_match","Regexp":%q}}`, pattern)}
	case "PUT /v1/event/fire/{name}":
		return map[string]apiRequest{"pattern": r.example.withQuery("node=" + url.QueryEscape(strings.Repeat(pattern, 20)))}
	case "PUT /v1/catalog/register":
		return map[string]apiRequest{"tags in every check": body(`{"Node":"a","Address":"192.0.2.1","Service":{"Service":"a","Tags":[%s]},"Checks":[%s]}`,
			tags, numbered(`{"Name":"#","ServiceID":"a"}`, ",", 256))}
	case "PUT /v1/agent/service/register":
		return map[string]apiRequest{
			"tags in every check": body(`{"Name":"a","Tags":[%s],"Checks":[%s]}`, tags, numbered(`{"TTL":"1h"}`, ",", 256)),
			"name in every check": body(`{"Name":%q,"Checks":[%s]}`, strings.Repeat("a", 1e6), numbered(`{"TTL":"1h"}`, ",", 256)),
			"wrong type":          body(`{"Proxy":{%s},"Port":""}`, numbered(`"#":[`+numbered(`{"a":0}`, ",", 4000)+`]`, ",", 4)),
		}
	case "PUT /v1/snapshot":
		var zeros bytes.Buffer
		w := gzip.NewWriter(&zeros)
		_, _ = w.Write(make([]byte, 1<<20))
		_ = w.Close()
		return map[string]apiRequest{"compressed zeros": r.example.withBody(strings.Repeat(zeros.String(), 900))}
	case "GET /v1/status/leader": // headers are parsed before the route is known
		request := r.example
		request.header = http.Header{}
		for name := range strings.FieldsSeq(numbered("_#", " ", requestSize/9)) {
			request.header[name] = []string{""}
		}
		return map[string]apiRequest{"many headers": request}
	}
	return nil
}
