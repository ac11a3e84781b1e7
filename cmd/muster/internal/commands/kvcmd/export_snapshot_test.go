package kvcmd

import (
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestExportOfASnapshotEqualsALiveOne(t *testing.T) {
	a := agenttest.Start(t)
	for key, value := range map[string]string{"app/a": "\x00\xff", "app/<b>": "", "apple": "1", "/both/a": "2", "both/b": "3", "odd/\xff": "4", "odder/\ufffd": "5"} {
		a.Put(t, "/v1/kv/"+strings.ReplaceAll(url.PathEscape(key), "%2F", "/")+"?flags=7", value)
	}
	_, saved, err := a.Do(t.Context(), "GET", "/v1/snapshot", nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, prefix := range []string{"/", "app", "app/", "/app/", "/both/", "both/", "none", "odd/", "odder/"} {
		live := runLine("", "kv", "export", "-http-addr="+a.URL(""), prefix)
		if got := runLine(saved, "kv", "export", "-snapshot=-", prefix); got.Out != live.Out || got.Code != live.Code {
			t.Errorf("%s: got %+v, want %+v", prefix, got, live)
		}
	}
	runLine(saved[:len(saved)-9], "kv", "export", "-snapshot=-", "app").Check(t, clitest.Want{Err: "the snapshot - ", Code: 1})
	if got := runLine("", "kv", "export", "-snapshot=", "-http-addr="+a.URL(""), "app"); got.Code == 0 {
		t.Errorf("without a file name: %+v", got)
	}
}

func TestExportReadsSnapshotsOfEveryRelease(t *testing.T) {
	files, _ := filepath.Glob("../../e2e/testdata/formats/*/archive.tgz")
	if len(files) == 0 {
		t.Fatal("found no snapshots")
	}
	for _, file := range files {
		saved, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		a := agenttest.Start(t)
		a.Put(t, "/v1/snapshot", string(saved))
		live := runLine("", "kv", "export", "-http-addr="+a.URL(""))
		if got := runLine("", "kv", "export", "-snapshot="+file); got.Out != live.Out || got.Code != live.Code || !strings.Contains(got.Out, `"key"`) {
			t.Errorf("%s: got %d bytes and %q, want %d bytes and %q", file, len(got.Out), got.Err, len(live.Out), live.Err)
		}
	}
}
