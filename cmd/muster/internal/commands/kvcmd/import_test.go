package kvcmd

import (
	"path/filepath"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

// Importing a malformed file changes nothing. If the malformed data comes from a pipe, the error
// says how many keys were already written.
func TestKVImportOfDamagedData(t *testing.T) {
	const damaged = `[{"key":"a","value":"b25l"},{"key":"b","value":"?"}]`
	file := clitest.WriteFile(t, "kv.json", damaged)
	stub := clitest.NewAgent(t, map[string]clitest.Response{"PUT /v1/kv/a": {Body: "true"}})
	t.Setenv("MUSTER_HTTP_ADDR", stub.Address())
	runLine("", "kv", "import", "@"+file).Check(t, clitest.Want{Err: "cannot import entry 2 of " + file + `: the value of the key "b" is not base64: illegal base64 data at input byte 0; keys already written: 0`, Code: 1})
	if len(stub.Requests) > 0 {
		t.Errorf("the agent was asked %v", stub.Requests)
	}
	runLine(damaged, "kv", "import", "-").Check(t, clitest.Want{Out: "Imported: a\n", Err: "; keys already written: 1\n", Code: 1})
}

// If the argument is a file name without the leading @, the error suggests adding it.
func TestKVImportOfFileName(t *testing.T) {
	t.Chdir(filepath.Dir(clitest.WriteFile(t, "kv.json", "[]")))
	runLine("", "kv", "import", "kv.json").Check(t, clitest.Want{Err: `"kv.json" is a file name, not JSON: did you mean @kv.json?`, Code: 1})
	runLine("", "kv", "import", "other.json").Check(t, clitest.Want{Err: "the data is not a JSON array", Code: 1})
}
