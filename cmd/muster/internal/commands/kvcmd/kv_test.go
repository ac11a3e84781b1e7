package kvcmd

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

const (
	entryA = `{"LockIndex":0,"Key":"app/a","Flags":3,"Value":"b25l","CreateIndex":5,"ModifyIndex":6}`
	entryB = `{"LockIndex":2,"Key":"app/b","Flags":0,"Value":"dHdv","Session":"9f1b-s","CreateIndex":7,"ModifyIndex":9}`
	none   = `{"LockIndex":0,"Key":"app/c","Flags":0,"Value":null,"CreateIndex":8,"ModifyIndex":8}`
)

// fenced returns the response headers for a key that is locked with the given fencing token.
func fenced(fence string) http.Header { return http.Header{"X-Muster-Fence": {fence}} }

func TestKV(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "data")
	if err := os.WriteFile(file, []byte("from a file"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		name      string
		args      []string // after "kv", words before flags first
		stdin     string
		responses map[string]clitest.Response
		requested string // the last request, empty if there must be none
		body      string
		want      clitest.Want
	}{
		{name: "get", args: []string{"get", "app/a"},
			responses: map[string]clitest.Response{"GET /v1/kv/app/a": {Body: "[" + entryA + "]"}},
			requested: "GET /v1/kv/app/a", want: clitest.Want{Out: "one\n"}},
		{name: "get of a key that begins with a slash", args: []string{"get", "/app/a"},
			responses: map[string]clitest.Response{"GET /v1/kv//app/a": {Body: "[" + entryA + "]"}},
			requested: "GET /v1/kv//app/a", want: clitest.Want{Out: "one\n"}},
		{name: "get of a missing key that begins with a slash", args: []string{"get", "/a"},
			responses: map[string]clitest.Response{"GET /v1/kv//a": {Status: 404}},
			requested: "GET /v1/kv//a", want: clitest.Want{Err: "key not found: /a", Code: 1}},
		{name: "get a missing tree that begins with a slash", args: []string{"get", "-recurse", "/a"},
			responses: map[string]clitest.Response{"GET /v1/kv//a?recurse=": {Status: 404}},
			requested: "GET /v1/kv//a?recurse="},
		{name: "get no names below a slash", args: []string{"get", "-keys", "/"},
			responses: map[string]clitest.Response{"GET /v1/kv/?keys=&separator=%2F": {Status: 404}},
			requested: "GET /v1/kv/?keys=&separator=%2F", want: clitest.Want{}},
		{name: "get of an empty value", args: []string{"get", "app/c"},
			responses: map[string]clitest.Response{"GET /v1/kv/app/c": {Body: "[" + none + "]"}},
			requested: "GET /v1/kv/app/c", want: clitest.Want{Out: "\n"}},
		{name: "get in base64", args: []string{"get", "-base64", "app/a"},
			responses: map[string]clitest.Response{"GET /v1/kv/app/a": {Body: "[" + entryA + "]"}},
			requested: "GET /v1/kv/app/a", want: clitest.Want{Out: "b25l\n"}},
		{name: "get of a key with blanks and signs", args: []string{"get", "a b?c%d"},
			responses: map[string]clitest.Response{"GET /v1/kv/a%20b%3Fc%25d": {Body: "[" + entryA + "]"}},
			requested: "GET /v1/kv/a%20b%3Fc%25d", want: clitest.Want{Out: "one\n"}},
		{name: "get of a missing key", args: []string{"get", "nope"},
			responses: map[string]clitest.Response{"GET /v1/kv/nope": {Status: 404}},
			requested: "GET /v1/kv/nope", want: clitest.Want{Err: "key not found: nope", Code: 1}},
		{name: "get in detail", args: []string{"get", "-detailed", "app/a"},
			responses: map[string]clitest.Response{"GET /v1/kv/app/a": {Body: "[" + entryA + "]"}},
			requested: "GET /v1/kv/app/a",
			want: clitest.Want{Out: "CreateIndex      5\nFlags            3\nKey              app/a\nLockIndex        0\n" +
				"ModifyIndex      6\nSession          -\nValue            one\n"}},
		{name: "get a tree", args: []string{"get", "-recurse", "app/"},
			responses: map[string]clitest.Response{"GET /v1/kv/app/?recurse=": {Body: "[" + entryA + "," + entryB + "]"}},
			requested: "GET /v1/kv/app/?recurse=", want: clitest.Want{Out: "app/a:one\napp/b:two\n"}},
		{name: "get all", args: []string{"get", "-recurse"},
			responses: map[string]clitest.Response{"GET /v1/kv/?recurse=": {Body: "[" + entryA + "]"}},
			requested: "GET /v1/kv/?recurse=", want: clitest.Want{Out: "app/a:one\n"}},
		{name: "get a tree in detail", args: []string{"get", "-recurse", "-detailed", "app/"},
			responses: map[string]clitest.Response{"GET /v1/kv/app/?recurse=": {Body: "[" + entryA + "," + entryB + "]"}},
			requested: "GET /v1/kv/app/?recurse=",
			want: clitest.Want{Out: "CreateIndex      5\nFlags            3\nKey              app/a\nLockIndex        0\n" +
				"ModifyIndex      6\nSession          -\nValue            one\n\n" +
				"CreateIndex      7\nFlags            0\nKey              app/b\nLockIndex        2\n" +
				"ModifyIndex      9\nSession          9f1b-s\nValue            two\n"}},
		{name: "get names", args: []string{"get", "-keys", "app/"},
			responses: map[string]clitest.Response{"GET /v1/kv/app/?keys=&separator=%2F": {Body: `["app/a","app/d/"]`}},
			requested: "GET /v1/kv/app/?keys=&separator=%2F", want: clitest.Want{Out: "app/a\napp/d/\n"}},
		{name: "get names with another separator", args: []string{"get", "-keys", "-separator=:", "app"},
			responses: map[string]clitest.Response{"GET /v1/kv/app?keys=&separator=%3A": {Body: `["app:"]`}},
			requested: "GET /v1/kv/app?keys=&separator=%3A", want: clitest.Want{Out: "app:\n"}},
		{name: "get all names", args: []string{"get", "-keys", "-recurse"},
			responses: map[string]clitest.Response{"GET /v1/kv/?keys=": {Body: `["app/a","app/d/e"]`}},
			requested: "GET /v1/kv/?keys=", want: clitest.Want{Out: "app/a\napp/d/e\n"}},
		{name: "get without a key", args: []string{"get"}, want: clitest.Want{Err: "missing KEY", Code: 1}},
		{name: "get from another datacenter, stale", args: []string{"get", "-datacenter=dc2", "-stale", "a"},
			responses: map[string]clitest.Response{"GET /v1/kv/a?dc=dc2&stale=": {Body: "[" + entryA + "]"}},
			requested: "GET /v1/kv/a?dc=dc2&stale=", want: clitest.Want{Out: "one\n"}},
		{name: "get with tenancy, which is ignored", args: []string{"get", "-namespace=n", "-partition=p", "a"},
			responses: map[string]clitest.Response{"GET /v1/kv/a": {Body: "[" + entryA + "]"}},
			requested: "GET /v1/kv/a", want: clitest.Want{Out: "one\n"}},

		{name: "put", args: []string{"put", "a", "v"},
			responses: map[string]clitest.Response{"PUT /v1/kv/a": {Body: "true\n"}},
			requested: "PUT /v1/kv/a", body: "v", want: clitest.Want{Out: "Success! Data written to: a\n"}},
		{name: "put nothing", args: []string{"put", "a"},
			responses: map[string]clitest.Response{"PUT /v1/kv/a": {Body: "true"}},
			requested: "PUT /v1/kv/a", want: clitest.Want{Out: "Success! Data written to: a\n"}},
		{name: "put a file", args: []string{"put", "a", "@" + file},
			responses: map[string]clitest.Response{"PUT /v1/kv/a": {Body: "true"}},
			requested: "PUT /v1/kv/a", body: "from a file", want: clitest.Want{Out: "Success! Data written to: a\n"}},
		{name: "put a missing file", args: []string{"put", "a", "@" + file + "2"},
			want: clitest.Want{Err: "cannot read the data", Code: 1}},
		{name: "put standard input", args: []string{"put", "a", "-"}, stdin: "piped",
			responses: map[string]clitest.Response{"PUT /v1/kv/a": {Body: "true"}},
			requested: "PUT /v1/kv/a", body: "piped", want: clitest.Want{Out: "Success! Data written to: a\n"}},
		{name: "put UTF-16, which stays as it is", args: []string{"put", "a", "-"}, stdin: "\xff\xfea\x00\r\x00\n\x00",
			responses: map[string]clitest.Response{"PUT /v1/kv/a": {Body: "true"}},
			requested: "PUT /v1/kv/a", body: "\xff\xfea\x00\r\x00\n\x00", want: clitest.Want{Out: "Success! Data written to: a\n"}},
		{name: "put base64", args: []string{"put", "-base64", "a", "b25l"},
			responses: map[string]clitest.Response{"PUT /v1/kv/a": {Body: "true"}},
			requested: "PUT /v1/kv/a", body: "one", want: clitest.Want{Out: "Success! Data written to: a\n"}},
		{name: "put what is not base64", args: []string{"put", "-base64", "a", "?"},
			want: clitest.Want{Err: "the data is not base64", Code: 1}},
		{name: "put with flags", args: []string{"put", "-flags=18446744073709551615", "a", "v"},
			responses: map[string]clitest.Response{"PUT /v1/kv/a?flags=18446744073709551615": {Body: "true"}},
			requested: "PUT /v1/kv/a?flags=18446744073709551615", body: "v",
			want: clitest.Want{Out: "Success! Data written to: a\n"}},
		{name: "put if new", args: []string{"put", "-cas", "a", "v"},
			responses: map[string]clitest.Response{"PUT /v1/kv/a?cas=0": {Body: "false"}},
			requested: "PUT /v1/kv/a?cas=0", body: "v",
			want: clitest.Want{Err: "did not write to a: it already exists", Code: 1}},
		{name: "put if unchanged", args: []string{"put", "-cas", "-modify-index=4", "a", "v"},
			responses: map[string]clitest.Response{"PUT /v1/kv/a?cas=4": {Body: "true"}},
			requested: "PUT /v1/kv/a?cas=4", body: "v", want: clitest.Want{Out: "Success! Data written to: a\n"}},
		{name: "put if unchanged, but it was", args: []string{"put", "-cas", "-modify-index=4", "a", "v"},
			responses: map[string]clitest.Response{"PUT /v1/kv/a?cas=4": {Body: "false"}},
			requested: "PUT /v1/kv/a?cas=4", body: "v",
			want: clitest.Want{Err: "did not write to a: its modify index is not 4", Code: 1}},
		{name: "put with an index but no check", args: []string{"put", "-modify-index=4", "a", "v"},
			want: clitest.Want{Err: "-modify-index=4 requires -cas", Code: 1}},
		{name: "lock", args: []string{"put", "-acquire", "-session=s1", "a", "v"},
			responses: map[string]clitest.Response{"PUT /v1/kv/a?acquire=s1": {Body: "true"}},
			requested: "PUT /v1/kv/a?acquire=s1", body: "v", want: clitest.Want{Out: "Success! Lock acquired on: a\n"}},
		{name: "lock that another has", args: []string{"put", "-acquire", "-session=s1", "a", "v"},
			responses: map[string]clitest.Response{"PUT /v1/kv/a?acquire=s1": {Body: "false"}},
			requested: "PUT /v1/kv/a?acquire=s1", body: "v", want: clitest.Want{Err: "did not write to a", Code: 1}},
		{name: "unlock", args: []string{"put", "-release", "-session=s1", "a", "v"},
			responses: map[string]clitest.Response{"PUT /v1/kv/a?release=s1": {Body: "true"}},
			requested: "PUT /v1/kv/a?release=s1", body: "v", want: clitest.Want{Out: "Success! Lock released on: a\n"}},
		{name: "lock with its fence", args: []string{"put", "-acquire", "-session=s1", "a", "v"},
			responses: map[string]clitest.Response{"PUT /v1/kv/a?acquire=s1": {Body: "true", Header: fenced("41")}},
			requested: "PUT /v1/kv/a?acquire=s1", body: "v", want: clitest.Want{Out: "Success! Lock acquired on: a\nFence: 41\n"}},
		{name: "put under a fence", args: []string{"put", "-lock=l", "-fence=41", "a", "v"},
			responses: map[string]clitest.Response{"PUT /v1/kv/a?fence=41&lock=l": {Body: "true"}},
			requested: "PUT /v1/kv/a?fence=41&lock=l", body: "v", want: clitest.Want{Out: "Success! Data written to: a\n"}},
		{name: "put under a fence of the past", args: []string{"put", "-lock=l", "-fence=41", "a", "v"},
			responses: map[string]clitest.Response{"PUT /v1/kv/a?fence=41&lock=l": {Body: "false"}, "GET /v1/kv/l": {Body: "[" + entryB + "]", Header: fenced("50")}},
			requested: "GET /v1/kv/l", want: clitest.Want{Err: "did not write to a: the lock l is now held by session 9f1b-s with fencing token 50", Code: 1}},
		{name: "put under a fence that nobody holds", args: []string{"put", "-lock=l", "-fence=41", "a", "v"},
			responses: map[string]clitest.Response{"PUT /v1/kv/a?fence=41&lock=l": {Body: "false"}, "GET /v1/kv/l": {Body: "[" + entryA + "]"}},
			requested: "GET /v1/kv/l", want: clitest.Want{Err: "did not write to a: the lock l is no longer held", Code: 1}},
		{name: "put under a fence with an old index", args: []string{"put", "-lock=l", "-fence=50", "-cas", "-modify-index=3", "a", "v"},
			responses: map[string]clitest.Response{"PUT /v1/kv/a?cas=3&fence=50&lock=l": {Body: "false"}, "GET /v1/kv/l": {Body: "[" + entryB + "]", Header: fenced("50")}},
			requested: "GET /v1/kv/l", want: clitest.Want{Err: "did not write to a: its modify index is not 3", Code: 1}},
		{name: "delete under a fence of the past", args: []string{"delete", "-lock=l", "-fence=41", "-recurse", "a/"},
			responses: map[string]clitest.Response{"DELETE /v1/kv/a/?fence=41&lock=l&recurse=": {Body: "false"}, "GET /v1/kv/l": {Body: "[" + entryB + "]", Header: fenced("50")}},
			requested: "GET /v1/kv/l", want: clitest.Want{Err: "did not delete a/: the lock l is now held by session 9f1b-s", Code: 1}},
		{name: "lock without a fence", args: []string{"put", "-lock=l", "a", "v"},
			want: clitest.Want{Err: "-lock=l requires -fence", Code: 1}},
		{name: "fence without a lock", args: []string{"delete", "-fence=7", "a"},
			want: clitest.Want{Err: "-fence=7 requires -lock", Code: 1}},
		{name: "put for a time", args: []string{"put", "-ttl=90s", "a", "v"},
			responses: map[string]clitest.Response{"PUT /v1/kv/a?ttl=1m30s": {Body: "true"}},
			requested: "PUT /v1/kv/a?ttl=1m30s", body: "v", want: clitest.Want{Out: "Success! Data written to: a\n"}},
		{name: "lock for a time", args: []string{"put", "-ttl=90s", "-acquire", "-session=s", "a"},
			want: clitest.Want{Err: "-ttl cannot be combined with -acquire or -release", Code: 1}},
		{name: "lock without a session", args: []string{"put", "-acquire", "a", "v"},
			want: clitest.Want{Err: "-acquire requires -session", Code: 1}},
		{name: "lock and unlock", args: []string{"put", "-acquire", "-release", "-session=s", "a", "v"},
			want: clitest.Want{Err: "only one of -acquire and -release", Code: 1}},
		{name: "put what the agent refuses", args: []string{"put", "a", "v"},
			responses: map[string]clitest.Response{"PUT /v1/kv/a": {Status: 413, Body: "Value for key \"a\" is too large"}},
			requested: "PUT /v1/kv/a", body: "v", want: clitest.Want{Err: "is too large", Code: 1}},
		{name: "put to a key that begins with a slash", args: []string{"put", "/a", "v"},
			responses: map[string]clitest.Response{"PUT /v1/kv//a": {Body: "true"}},
			requested: "PUT /v1/kv//a", body: "v", want: clitest.Want{Out: "Success! Data written to: /a\n"}},
		{name: "put to no key", args: []string{"put", "", "v"},
			want: clitest.Want{Err: "the key must not be empty", Code: 1}},

		{name: "delete", args: []string{"delete", "a"},
			responses: map[string]clitest.Response{"DELETE /v1/kv/a": {Body: "true"}},
			requested: "DELETE /v1/kv/a", want: clitest.Want{Out: "Success! Deleted key: a\n"}},
		{name: "delete a key that begins with a slash", args: []string{"delete", "/a"},
			responses: map[string]clitest.Response{"DELETE /v1/kv//a": {Body: "true"}},
			requested: "DELETE /v1/kv//a", want: clitest.Want{Out: "Success! Deleted key: /a\n"}},
		{name: "delete below an empty variable", args: []string{"delete", "-recurse", "/"},
			responses: map[string]clitest.Response{"DELETE /v1/kv//?recurse=": {Body: "true"}},
			requested: "DELETE /v1/kv//?recurse=", want: clitest.Want{Out: "Success! Deleted keys with prefix: /\n"}},
		{name: "delete a tree", args: []string{"delete", "-recurse", "app/"},
			responses: map[string]clitest.Response{"DELETE /v1/kv/app/?recurse=": {Body: "true"}},
			requested: "DELETE /v1/kv/app/?recurse=", want: clitest.Want{Out: "Success! Deleted keys with prefix: app/\n"}},
		{name: "delete if unchanged", args: []string{"delete", "-cas", "-modify-index=4", "a"},
			responses: map[string]clitest.Response{"DELETE /v1/kv/a?cas=4": {Body: "true"}},
			requested: "DELETE /v1/kv/a?cas=4", want: clitest.Want{Out: "Success! Deleted key: a\n"}},
		{name: "delete if unchanged, but it was", args: []string{"delete", "-cas", "-modify-index=4", "a"},
			responses: map[string]clitest.Response{"DELETE /v1/kv/a?cas=4": {Body: "false"}},
			requested: "DELETE /v1/kv/a?cas=4", want: clitest.Want{Err: "its modify index is not 4", Code: 1}},
		{name: "delete if unchanged since never", args: []string{"delete", "-cas", "a"},
			want: clitest.Want{Err: "-cas requires a positive -modify-index", Code: 1}},
		{name: "delete a tree if unchanged", args: []string{"delete", "-cas", "-recurse", "-modify-index=4", "a"},
			want: clitest.Want{Err: "only one of -cas and -recurse", Code: 1}},
		{name: "delete nothing", args: []string{"delete", ""},
			want: clitest.Want{Err: "the key must not be empty", Code: 1}},
	} {
		t.Run(test.name, func(t *testing.T) {
			stub := clitest.NewAgent(t, test.responses)
			args := clitest.ConnectTo(stub, 2, append([]string{"kv"}, test.args...))
			runLine(test.stdin, args...).Check(t, test.want)
			if test.requested == "" {
				if lines := stub.Lines(); len(lines) > 0 {
					t.Errorf("the agent was asked %q, want nothing", lines)
				}
				return
			}
			if got := stub.Last(t); got.Line != test.requested || got.Body != test.body {
				t.Errorf("the agent was asked %q with %q, want %q with %q", got.Line, got.Body, test.requested, test.body)
			}
		})
	}
}
