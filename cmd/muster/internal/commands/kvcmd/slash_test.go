package kvcmd

import (
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

// slashCase is a kv command and all the requests that it must send, in order.
type slashCase struct {
	name, command string
	exchanges     []exchange
	want          clitest.Want
}

// exchange is an expected request and the stub agent's response.
type exchange struct {
	request  string
	response clitest.Response
}

func (c slashCase) run(t *testing.T) {
	responses := map[string]clitest.Response{}
	var requests []string
	for _, e := range c.exchanges {
		responses[e.request] = e.response
		requests = append(requests, e.request)
	}
	stub := clitest.NewAgent(t, responses)
	runLine("", clitest.ConnectTo(stub, 2, strings.Fields("kv "+c.command))...).Check(t, c.want)
	if got := stub.Lines(); !slices.Equal(got, requests) {
		t.Errorf("requests:\n%q\nwant:\n%q", got, requests)
	}
}

const listQuery = "?keys=&separator=%2F"

func respond(method, path string, status int, body string) exchange {
	return exchange{method + " /v1/kv/" + path, clitest.Response{Status: status, Body: body}}
}

func getFinds(name, key string) exchange { return respond("GET", name, 200, `[{"Key":"`+key+`"}]`) }
func listFinds(prefix, key string) exchange {
	return respond("GET", prefix+listQuery, 200, `["`+key+`"]`)
}
func readMisses(path string) exchange      { return respond("GET", path, 404, "") }
func readDenied(path string) exchange      { return respond("GET", path, 403, "Permission denied") }
func accepts(method, path string) exchange { return respond(method, path, 200, "true") }
func rejects(method, path string) exchange { return respond(method, path, 200, "false") }

func TestSlashInDeletion(t *testing.T) {
	deletedKey := clitest.Want{Out: "Success! Deleted key: /app/x\n"}
	deletedPrefix := clitest.Want{Out: "Success! Deleted keys with prefix: /app/\n"}
	missedKey := clitest.Want{Err: `did not delete /app/x: only reads ignore a leading slash; did you mean "app/x"?`, Code: 1}
	remove, purge := accepts("DELETE", "/app/x"), accepts("DELETE", "/app/x?purge=")
	removePrefix, purgePrefix := accepts("DELETE", "/app/?recurse="), accepts("DELETE", "/app/?purge=&recurse=")
	for _, c := range []slashCase{
		{"no slash", "delete app/x", []exchange{accepts("DELETE", "app/x")}, clitest.Want{Out: "Success! Deleted key: app/x\n"}},
		{"literal key", "delete /app/x", []exchange{getFinds("/app/x", "/app/x"), remove}, deletedKey},
		{"missing key", "delete /app/x", []exchange{readMisses("/app/x"), remove}, deletedKey},
		{"unreadable key", "delete /app/x", []exchange{readDenied("/app/x"), remove}, deletedKey},
		{"missed key", "delete /app/x", []exchange{getFinds("/app/x", "app/x"), remove}, missedKey},
		{"stale is ignored", "delete -stale /app/x", []exchange{getFinds("/app/x", "app/x"), remove}, missedKey},
		{"rejected check-and-set", "delete -cas -modify-index=4 /app/x",
			[]exchange{getFinds("/app/x", "app/x"), rejects("DELETE", "/app/x?cas=4")},
			clitest.Want{Err: `is not 4; only reads ignore a leading slash; did you mean "app/x"?`, Code: 1}},
		{"rejected check-and-set of a literal key", "delete -cas -modify-index=4 /app/x",
			[]exchange{getFinds("/app/x", "/app/x"), rejects("DELETE", "/app/x?cas=4")},
			clitest.Want{Err: "is not 4\n", Code: 1}},

		{"literal prefix", "delete -recurse /app/", []exchange{listFinds("/app/", "/app/x"), removePrefix}, deletedPrefix},
		{"empty prefix", "delete -recurse /app/", []exchange{readMisses("/app/" + listQuery), removePrefix}, deletedPrefix},
		{"unreadable prefix", "delete -recurse /app/", []exchange{readDenied("/app/" + listQuery), removePrefix}, deletedPrefix},
		{"missed prefix", "delete -recurse /app/", []exchange{listFinds("/app/", "app/x"), removePrefix},
			clitest.Want{Err: `did you mean "app/"?`, Code: 1}},
		{"unset variable", "delete -recurse /", []exchange{listFinds("/", "app/"), accepts("DELETE", "/?recurse=")},
			clitest.Want{Err: "no key begins with a slash\n", Code: 1}},

		{"purge of a literal key", "delete -purge /app/x", []exchange{getFinds("/app/x", "/app/x"), purge}, deletedKey},
		{"purge of a missed key", "delete -purge /app/x", []exchange{getFinds("/app/x", "app/x"), purge}, missedKey},
		{"purge of a missed history", "delete -purge /app/x",
			[]exchange{readMisses("/app/x"), purge, respond("GET", "/app/x?history=", 200, `[{"Op":"delete"},{"Op":"set","Value":"eA=="}]`)},
			clitest.Want{Err: `did not purge /app/x: only reads ignore a leading slash; did you mean "app/x"?`, Code: 1}},
		{"purge of a history without values", "delete -purge /app/x",
			[]exchange{readMisses("/app/x"), purge, respond("GET", "/app/x?history=", 200, `[{"Op":"set","Purged":true}]`)}, deletedKey},
		{"purge of an unreadable history", "delete -purge /app/x",
			[]exchange{readMisses("/app/x"), purge, readDenied("/app/x?history=")}, deletedKey},
		{"purge of a literal prefix", "delete -purge -recurse /app/", []exchange{listFinds("/app/", "/app/x"), purgePrefix}, deletedPrefix},
		{"purge of an empty prefix", "delete -purge -recurse /app/", []exchange{readMisses("/app/" + listQuery), purgePrefix},
			clitest.Want{Out: deletedPrefix.Out, Err: `Warning: did not purge the history under "app/"`}},
		{"purge of an empty store", "delete -purge -recurse /", []exchange{readMisses("/" + listQuery), accepts("DELETE", "/?purge=&recurse=")},
			clitest.Want{Out: "Success! Deleted keys with prefix: /\n"}},
	} {
		t.Run(c.name, c.run)
	}
}

func TestSlashInPut(t *testing.T) {
	const key, success = "/app/db/x", "Success! Data written to: /app/db/x\n"
	put, noKey, noParent := accepts("PUT", key), readMisses(key), readMisses("/app/db/"+listQuery)
	for _, c := range []slashCase{
		{"no slash", "put app/x v", []exchange{accepts("PUT", "app/x")}, clitest.Want{Out: "Success! Data written to: app/x\n"}},
		{"literal key", "put /app/db/x v", []exchange{getFinds(key, key), put}, clitest.Want{Out: success}},
		{"literal directory", "put /app/db/x v", []exchange{noKey, listFinds("/app/db/", "/app/db/y"), put}, clitest.Want{Out: success}},
		{"unrelated key", "put /app/db/x v", []exchange{noKey, noParent, readMisses("/app/" + listQuery), put}, clitest.Want{Out: success}},
		{"unreadable key", "put /app/db/x v", []exchange{readDenied(key), put}, clitest.Want{Out: success}},
		{"hides the key", "put /app/db/x v", []exchange{getFinds(key, "app/db/x"), put},
			clitest.Want{Out: success, Err: `"app/db/x" is unchanged and reads of "/app/db/x" no longer return it. Did you mean "app/db/x"?`}},
		{"hides its directory", "put /app/db/x v", []exchange{noKey, listFinds("/app/db/", "app/db/y"), put},
			clitest.Want{Out: success, Err: `"app/db/" is unchanged and reads of "/app/db/" no longer return it. Did you mean "app/db/x"?`}},
		{"hides a higher directory", "put /app/db/x v", []exchange{noKey, noParent, listFinds("/app/", "app/y"), put},
			clitest.Want{Out: success, Err: `reads of "/app/" no longer`}},
		{"rejected check-and-set", "put -cas -modify-index=4 /app/db/x v", []exchange{getFinds(key, "app/db/x"), rejects("PUT", key+"?cas=4")},
			clitest.Want{Err: `is not 4; only reads ignore a leading slash; did you mean "app/db/x"?`, Code: 1}},
		{"rejected check-and-set of a literal key", "put -cas -modify-index=4 /app/db/x v", []exchange{getFinds(key, key), rejects("PUT", key+"?cas=4")},
			clitest.Want{Err: "is not 4\n", Code: 1}},
	} {
		t.Run(c.name, c.run)
	}
}

func TestSlashInImport(t *testing.T) {
	const (
		withPrefix = `import -prefix=/app [{"key":"a"},{"key":"b"}]`
		withSlash  = `import [{"key":"/app/a"},{"key":"/app/b"}]`
		imported   = "Imported: /app/a\nImported: /app/b\n"
	)
	putA, putB, noA := accepts("PUT", "/app/a"), accepts("PUT", "/app/b"), readMisses("/app/a")
	for _, c := range []slashCase{
		{"lists a directory once", withSlash, []exchange{noA, readMisses("/app/" + listQuery), putA, readMisses("/app/b"), putB},
			clitest.Want{Out: imported}},
		{"slash in the prefix", withPrefix, []exchange{noA, listFinds("/app/", "app/x"), putA, putB},
			clitest.Want{Out: imported, Err: `reads of "/app/" no longer return it. Did you mean "app/a"?`}},
		{"slash in a later entry", withSlash, []exchange{getFinds("/app/a", "/app/a"), putA, getFinds("/app/b", "app/b"), putB},
			clitest.Want{Out: imported, Err: `Did you mean "app/b"?`}},
		{"warns although a later entry fails", withSlash, []exchange{getFinds("/app/a", "app/a"), putA, respond("PUT", "/app/b", 403, "Permission denied")},
			clitest.Want{Out: "Imported: /app/a\n", Err: `Did you mean "app/a"?`, Code: 1}},
	} {
		t.Run(c.name, c.run)
	}
}
