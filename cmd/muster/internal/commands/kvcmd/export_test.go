package kvcmd

import (
	"bytes"
	"cmp"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

const exported = `[
	{
		"key": "app/a",
		"flags": 3,
		"value": "b25l"
	},
	{
		"key": "app/b",
		"flags": 0,
		"value": "dHdv"
	},
	{
		"key": "app/c",
		"flags": 0,
		"value": ""
	}
]
`

// An export fails for a key that is not valid UTF-8, because the key would be imported under a
// different name.
func TestKVExportOfNamesThatJSONCannotHold(t *testing.T) {
	const odd = `{"Key":"a\ufffd","Value":"b25l"}`
	for _, c := range []struct {
		name string
		key  clitest.Response // the response for the name as it appears in JSON
		want clitest.Want
	}{
		{"bytes that are not UTF-8", clitest.Response{Status: 404}, clitest.Want{Err: "is not valid UTF-8", Code: 1}},
		{"the character itself", clitest.Response{Body: "[" + odd + "]"}, clitest.Want{Out: "[\n\t{\n\t\t\"key\": \"a\ufffd\",\n\t\t\"flags\": 0,\n\t\t\"value\": \"b25l\"\n\t}\n]\n"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			stub := clitest.NewAgent(t, map[string]clitest.Response{"GET /v1/kv/?recurse=&show-ttl=": {Body: "[" + odd + "]"}, "GET /v1/kv/a%EF%BF%BD": c.key})
			runLine("", "kv", "export", "-http-addr="+stub.Address()).Check(t, c.want)
		})
	}
}

func TestKVExport(t *testing.T) {
	for _, test := range []struct {
		name      string
		prefix    []string
		requested string
		answer    clitest.Response
		want      clitest.Want
	}{
		{"tree", []string{"app/"}, "GET /v1/kv/app/?recurse=&show-ttl=", clitest.Response{Body: "[" + entryA + "," + entryB + "," + none + "]\n"}, clitest.Want{Out: exported, Err: "is locked"}},
		{"everything", nil, "GET /v1/kv/?recurse=&show-ttl=", clitest.Response{Body: "[" + entryA + "," + entryB + "," + none + "]"}, clitest.Want{Out: exported, Err: "is locked"}},
		{"key with blanks and signs", []string{"a b?c%d//../e"}, "GET /v1/kv/a%20b%3Fc%25d//../e?recurse=&show-ttl=", clitest.Response{Body: "[]"}, clitest.Want{Out: "[]\n"}},
		{"no key", []string{"x"}, "GET /v1/kv/x?recurse=&show-ttl=", clitest.Response{Status: 404}, clitest.Want{Out: "[]\n"}},
		{"no key that begins with a slash", []string{"/x"}, "GET /v1/kv//x?recurse=&show-ttl=", clitest.Response{Status: 404}, clitest.Want{Out: "[]\n"}},
		{"no such path", []string{"x"}, "GET /v1/kv/x?recurse=&show-ttl=", clitest.Response{Status: 404, Body: "not here"}, clitest.Want{Err: "404 (not here)", Code: 1}},
		{"no right", nil, "GET /v1/kv/?recurse=&show-ttl=", clitest.Response{Status: 403, Body: "Permission denied"},
			clitest.Want{Err: `cannot export the keys under "": Unexpected response code: 403 (Permission denied)`, Code: 1}},
		{"answer that is cut short", nil, "GET /v1/kv/?recurse=&show-ttl=", clitest.Response{Body: "[" + entryA + ","},
			clitest.Want{Out: exported[:strings.Index(exported, ",\n\t{")], Err: "unexpected end of JSON input", Code: 1}},
		{"answer that is no list", nil, "GET /v1/kv/?recurse=&show-ttl=", clitest.Response{Body: "{}"}, clitest.Want{Err: `expected [, got {`, Code: 1}},
	} {
		t.Run(test.name, func(t *testing.T) {
			stub := clitest.NewAgent(t, map[string]clitest.Response{test.requested: test.answer})
			got := runLine("", clitest.ConnectTo(stub, 2, append([]string{"kv", "export"}, test.prefix...))...)
			got.Check(t, test.want)
			if requested := stub.Last(t).Line; requested != test.requested {
				t.Errorf("the agent was asked %q, want %q", requested, test.requested)
			}
		})
	}
}

func TestKVImport(t *testing.T) {
	file := filepath.Join(t.TempDir(), "export.json")
	if err := os.WriteFile(file, []byte(exported), 0o600); err != nil {
		t.Fatal(err)
	}
	written := clitest.Response{Body: "true"}
	whole := map[string]clitest.Response{"PUT /v1/kv/app/a?flags=3": written, "PUT /v1/kv/app/b": written, "PUT /v1/kv/app/c": written}
	wholeAsked := []string{"PUT /v1/kv/app/a?flags=3 one", "PUT /v1/kv/app/b two", "PUT /v1/kv/app/c "}
	wholeOut := clitest.Lines("Imported: app/a", "Imported: app/b", "Imported: app/c")
	one := map[string]clitest.Response{"PUT /v1/kv/a": written}
	for _, test := range []struct {
		name      string
		args      []string
		stdin     string
		responses map[string]clitest.Response
		requested []string // with bodies
		want      clitest.Want
	}{
		{name: "file", args: []string{"@" + file}, responses: whole, requested: wholeAsked, want: clitest.Want{Out: wholeOut}},
		{name: "standard input", args: []string{"-"}, stdin: exported, responses: whole, requested: wholeAsked, want: clitest.Want{Out: wholeOut}},
		{name: "argument", args: []string{exported}, responses: whole, requested: wholeAsked, want: clitest.Want{Out: wholeOut}},
		{name: "below a prefix", args: []string{"-prefix=copy", `[{"key":"a/","flags":0,"value":"b25l"}]`},
			responses: map[string]clitest.Response{"PUT /v1/kv/copy/a/": written}, requested: []string{"PUT /v1/kv/copy/a/ one"},
			want: clitest.Want{Out: "Imported: copy/a/\n"}},
		{name: "below a prefix with a slash", args: []string{"-prefix=copy/", `[{"key":"a","value":"b25l"}]`},
			responses: map[string]clitest.Response{"PUT /v1/kv/copy/a": written}, requested: []string{"PUT /v1/kv/copy/a one"},
			want: clitest.Want{Out: "Imported: copy/a\n"}},
		{name: "members of others", args: []string{`[{"key":"a","flags":0,"value":"b25l","namespace":"default"}]`},
			responses: one, requested: []string{"PUT /v1/kv/a one"}, want: clitest.Want{Out: "Imported: a\n"}},
		{name: "file with a byte-order mark", args: []string{"-"}, stdin: "\ufeff" + exported, responses: whole, requested: wholeAsked, want: clitest.Want{Out: wholeOut}},
		{name: "file in UTF-16", args: []string{"-"}, stdin: "\xff\xfe" + strings.Join(strings.Split(exported, ""), "\x00") + "\x00", responses: whole, requested: wholeAsked, want: clitest.Want{Out: wholeOut}},
		{name: "file in a code page", args: []string{"-"}, stdin: "[{\"key\":\"a\"},\r\n{\"key\":\"Z\xfcrich\"}]", responses: one, requested: []string{"PUT /v1/kv/a "},
			want: clitest.Want{Out: "Imported: a\n", Err: "cannot import entry 2 of standard input: the text is not UTF-8", Code: 1}},
		{name: "nothing", args: []string{"[]"}},
		{name: "missing file", args: []string{"@" + file + "2"}, want: clitest.Want{Err: "cannot read the data", Code: 1}},
		{name: "no JSON", args: []string{"x"}, want: clitest.Want{Err: "cannot import entry 1 of the argument: the data is not a JSON array", Code: 1}},
		{name: "no array", args: []string{"{}"}, want: clitest.Want{Err: "the data is not a JSON array", Code: 1}},
		{name: "no data", args: []string{""}, want: clitest.Want{Err: "unexpected EOF", Code: 1}},
		{name: "no key", args: []string{`[{"value":"b25l"}]`}, want: clitest.Want{Err: "the key must not be empty", Code: 1}},
		{name: "key that begins with a slash", args: []string{`[{"key":"/a"}]`}, responses: map[string]clitest.Response{"PUT /v1/kv//a": written},
			requested: []string{"GET /v1/kv//a ", "PUT /v1/kv//a "}, want: clitest.Want{Out: "Imported: /a\n"}},
		{name: "value that is not base64", args: []string{`[{"key":"a","value":"?"}]`},
			want: clitest.Want{Err: `the value of the key "a" is not base64`, Code: 1}},
		{name: "entry of another kind", args: []string{"-"}, stdin: `[{"key":"a"},7]`,
			responses: one, requested: []string{"PUT /v1/kv/a "},
			want: clitest.Want{Out: "Imported: a\n", Err: "cannot import entry 2 of standard input: expected an object with key, flags and value", Code: 1}},
		{name: "array that does not end", args: []string{`[{"key":"a"}`}, responses: one, requested: []string{"PUT /v1/kv/a "},
			want: clitest.Want{Out: "Imported: a\n", Err: "unterminated JSON array: unexpected EOF", Code: 1}},
		{name: "something behind it", args: []string{`[{"key":"a"}][]`}, responses: one, requested: []string{"PUT /v1/kv/a "},
			want: clitest.Want{Out: "Imported: a\n", Err: "unexpected data after", Code: 1}},
		{name: "what the agent refuses", args: []string{`[{"key":"a"},{"key":"b"}]`},
			responses: map[string]clitest.Response{"PUT /v1/kv/a": {Status: 413, Body: "too large"}}, requested: []string{"PUT /v1/kv/a "},
			want: clitest.Want{Err: `cannot write the key "a": Unexpected response code: 413 (too large)`, Code: 1}},
	} {
		t.Run(test.name, func(t *testing.T) {
			stub := clitest.NewAgent(t, test.responses)
			runLine(test.stdin, clitest.ConnectTo(stub, 2, append([]string{"kv", "import"}, test.args...))...).Check(t, test.want)
			var requested []string
			for _, ask := range stub.Requests {
				if ask.Line != "GET /v1/kv-batch/" { // the stub has no batches, like an agent of 0.16
					requested = append(requested, ask.Line+" "+ask.Body)
				}
			}
			if !slices.Equal(requested, test.requested) {
				t.Errorf("the agent was asked %q, want %q", requested, test.requested)
			}
		})
	}
}

// An import either rejects its input, or yields entries that are unchanged after another export and
// import.
func FuzzKVImport(f *testing.F) {
	for _, seed := range []string{exported, "[]", `[{"key":"a","flags":-1}]`, `[{"key":"a","value":"?"}]`, `[[`, `[]]`, "null"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		first, err := importAll(text)
		if err != nil {
			return
		}
		again, err := importAll(exportAll(t, first))
		if err != nil || !slices.EqualFunc(first, again, samePair) {
			t.Errorf("%q became %q (%v)", text, exportAll(t, first), err)
		}
	})
}

// importAll reads the entries of an export.
func importAll(text string) ([]*api.KVPair, error) {
	var pairs []*api.KVPair
	err := eachEntry(strings.NewReader(text), func(pair *api.KVPair) error {
		pairs = append(pairs, pair)
		return nil
	})
	return pairs, err
}

// exportAll exports pairs from a simulated agent response.
func exportAll(t *testing.T, pairs []*api.KVPair) string {
	t.Helper()
	list, err := json.Marshal(append([]*api.KVPair{}, pairs...))
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if err := exportPairs(&exportWriter{w: &out, stderr: io.Discard}, bytes.NewReader(list), func(string) error { return nil }); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func samePair(a, b *api.KVPair) bool {
	return a.Key == b.Key && a.Flags == b.Flags && bytes.Equal(a.Value, b.Value)
}

func TestKVExportFailsIfACLsHideKeys(t *testing.T) {
	deny, filtered := http.Header{"X-Consul-Default-Acl-Policy": {"deny"}}, http.Header{"X-Consul-Results-Filtered-By-Acls": {"true"}}
	const some = `[{"Key":"app/a"}]`
	for _, c := range []struct {
		name, program, token string
		list                 clitest.Response
		probe, code          int
		stderr               string
	}{
		{"some hidden", "muster", "t", clitest.Response{Header: filtered, Body: some}, 0, 1, "is incomplete"},
		{"all hidden", "muster", "t", clitest.Response{Header: filtered, Status: 404}, 0, 1, "is incomplete"},
		{"none hidden", "muster", "t", clitest.Response{Header: deny, Body: some}, 403, 0, ""},
		{"as consul", "consul", "t", clitest.Response{Header: filtered, Body: some}, 0, 0, "ACLs hide some results"},
		{"no token", "muster", "", clitest.Response{Header: deny, Status: 404}, 403, 1, "had no token"},
		{"a narrow default token", "muster", "", clitest.Response{Header: deny, Body: some}, 403, 1, "had no token"},
		{"a sufficient default token", "muster", "", clitest.Response{Header: deny, Status: 404}, 404, 0, ""},
		{"a failed probe", "muster", "", clitest.Response{Header: deny, Body: some}, 500, 1, "500"},
	} {
		stub := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("X-Consul-Index", "7")
			if !r.URL.Query().Has("recurse") {
				w.WriteHeader(c.probe)
				return
			}
			maps.Copy(w.Header(), c.list.Header)
			w.WriteHeader(cmp.Or(c.list.Status, http.StatusOK))
			_, _ = w.Write([]byte(c.list.Body))
		}))
		var stdout, stderr bytes.Buffer
		code := cli.Root(Commands()).Run(c.program, []string{"kv", "export", "-http-addr=" + stub.URL, "-token=" + c.token, "app/"}, nil, &stdout, &stderr)
		stub.Close()
		if code != c.code || !strings.Contains(stderr.String(), c.stderr) || (c.stderr == "" && stderr.Len() > 0) {
			t.Errorf("%s: exit code %d, errors %q", c.name, code, &stderr)
		}
	}
}
