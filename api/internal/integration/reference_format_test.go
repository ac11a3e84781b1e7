package integration_test

import (
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// maxExampleLine is the length above which JSON in an example is split into lines.
const maxExampleLine = 110

// record formats the request and the response of an example that has run, and stores both in e.
func (e *endpoint) record(path, token, body, response string) {
	e.request = e.method + " " + path
	if token != "" {
		e.request += "\nX-Consul-Token: " + token
	}
	if !utf8.ValidString(body) {
		body = "(snapshot file)"
	}
	if omitted := e.directives.Get("@omit"); omitted != "" {
		response = "(" + omitted + ")"
	}
	e.request = strings.TrimSpace(e.request + "\n\n" + formatJSON(body, math.MaxInt, false))
	e.response = strings.TrimSpace("HTTP/1.1 200 OK\n\n" + formatJSON(response, cmp.Or(e.number("@depth"), math.MaxInt), true))
}

// formatJSON indents a JSON text down to a depth, and returns any other text unchanged. With
// abbreviate, it reduces each array to its most detailed element.
func formatJSON(text string, depth int, abbreviate bool) string {
	kind := jsontext.Value(text).Kind()
	if !json.Valid([]byte(text)) || kind != '{' && kind != '[' {
		return text
	}
	start, end := "{", "}"
	if kind == '[' {
		start, end = "[", "]"
	}
	if depth == 0 {
		return start + "..." + end
	}
	var parts []string
	d := jsontext.NewDecoder(strings.NewReader(text))
	for _, _ = d.ReadToken(); d.PeekKind() != jsontext.Kind(end[0]); { // valid JSON yields no errors
		prefix := ""
		if kind == '{' {
			name, _ := d.ReadValue()
			prefix = string(name) + ": "
		}
		value, _ := d.ReadValue()
		parts = append(parts, prefix+formatJSON(string(value), depth-1, abbreviate))
	}
	if abbreviate && kind == '[' && len(parts) > 1 {
		parts = []string{slices.MaxFunc(parts, func(a, b string) int { return len(structure(a)) - len(structure(b)) }), "..."}
	}
	if line := strings.Join(parts, ", "); len(line) < maxExampleLine && !strings.Contains(line, "\n") {
		return start + line + end
	}
	return start + strings.ReplaceAll("\n"+strings.Join(parts, ",\n"), "\n", "\n  ") + "\n" + end
}

func (e *endpoint) markdown() string {
	blocking := "no"
	var features []string
	for feature := range strings.FieldsSeq(e.directives.Get("@supports")) {
		switch feature {
		case "blocking":
			blocking = "yes"
		case "hash":
			blocking = "yes, with `hash` instead of `index`"
		case "stream":
			blocking = "no, the response is a stream"
		case "consistency":
			features = append(features, "consistency modes")
		default:
			features = append(features, "`"+feature+"`")
		}
	}
	if e.route.Cached {
		features = append(features, "`cached`")
	}
	text := fmt.Sprintf("### %s %s\n\n%s\n\n- Required ACL: %s\n", e.method, e.path, e.summary, cmp.Or(e.route.ACL, e.directives.Get("@acl")))
	if blocking != "no" {
		text += "- Blocking queries: " + blocking + "\n"
	}
	if len(features) > 0 {
		text += "- [Common parameters](#common-parameters): " + strings.Join(features, ", ") + "\n"
	}
	return text + table("Parameter", e.directives["@param"]) + table("Body field", e.directives["@field"]) +
		table("Response field", e.directives["@result"]) +
		"\n```http\n" + e.request + "\n```\n```http\n" + e.response + "\n```"
}

func table(title string, rows []string) string {
	if len(rows) == 0 {
		return ""
	}
	text := "\n| " + title + " | Description |\n|---|---|\n"
	for _, row := range rows {
		names, description, _ := strings.Cut(row, ": ")
		text += "| `" + strings.ReplaceAll(names, ", ", "`, `") + "` | " + description + " |\n"
	}
	return text
}

func contents(paragraphs []string) string {
	var links []string
	for _, p := range paragraphs {
		if title, ok := strings.CutPrefix(p, "## "); ok {
			links = append(links, fmt.Sprintf("- [%s](#%s)", title, strings.ToLower(strings.ReplaceAll(title, " ", "-"))))
		}
	}
	return strings.Join(links, "\n")
}

var (
	generatedValue = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f-]{27}|127\.[0-9.]+:\d+|\nid: .*`)
	responseBlock  = regexp.MustCompile("(?s)200 OK\n.*?```")
	jsonScalar     = regexp.MustCompile(`"(\\.|[^"\\])*":?|-?\d[\d.e+-]*|true|false|null|\[\.\.\.\]`)
	jsonLayout     = regexp.MustCompile(`,\s+\.\.\.|\s`)
)

// structure reduces formatted JSON to its field names and nesting.
func structure(text string) string {
	return jsonLayout.ReplaceAllString(jsonScalar.ReplaceAllStringFunc(text, func(token string) string {
		if strings.HasSuffix(token, ":") {
			return token
		}
		return "_"
	}), "")
}

// comparablePage removes the values that differ between runs from the text of the API reference.
func comparablePage(page string) string {
	return responseBlock.ReplaceAllStringFunc(generatedValue.ReplaceAllString(page, "_"), structure)
}
