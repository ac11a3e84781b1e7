package setupcmd

import (
	"encoding/json"
	"maps"
	"os"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

// joinCommand returns the beginning of a command that sets up the host "a" below the directory "host".
func joinCommand(t *testing.T) string {
	return strings.Replace(hostCommand(t), "setup host", "setup join", 1) + "-node=a "
}

func readFields(t *testing.T, path string) (fields map[string]any) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, &fields)
	}
	if err != nil {
		t.Fatal(err)
	}
	return fields
}

// editSecret writes a copy of a secret, with other values for some fields, to the file "edited".
func editSecret(t *testing.T, path string, changes map[string]any) {
	t.Helper()
	fields := readFields(t, path)
	maps.Copy(fields, changes)
	text, _ := json.Marshal(fields)
	writeText(t, "edited", string(text))
}

// initTwoClusters changes to a new directory with the secrets of one cluster, and returns the fields
// of the servers' secret of another.
func initTwoClusters(t *testing.T) (other map[string]any) {
	t.Chdir(t.TempDir())
	mustRun(t, "setup init 10.0.0.9")
	other = readFields(t, serverSecret)
	t.Chdir(t.TempDir())
	mustRun(t, "setup init 10.0.0.1")
	return other
}

func TestInit(t *testing.T) {
	t.Chdir(t.TempDir())
	for arguments, want := range map[string]string{"a/b": `one is "a/b"`, "server-1=10.0.0.1": "is no valid entry", "-datacenter=a.b x": "datacenter may contain only", "-domain=a..b x": "empty label"} {
		run("setup init "+arguments).Check(t, clitest.Want{Err: want, Code: 1})
	}
	writeText(t, cliEnvironment, "")
	run("setup init x").Check(t, clitest.Want{Err: "cli.env exists", Code: 1})
	if left := clitest.FileNames(t, "."); left != cliEnvironment {
		t.Fatalf("the failures left %s", left)
	}

	t.Chdir(t.TempDir())
	if got := runLine("", "setup", "init", "-datacenter=East", "provider=aws tag_key=a tag_value=b", "a.example:8301", "fd00::1"); got.Code != 0 || got.Err != "" {
		t.Fatalf("%+v", got)
	}
	expectText(t, cliEnvironment, "ADDR='https://a.example:8501'", "ADDRS='https://a.example:8501,https://[fd00::1]:8501'", "NAME='server.east.consul'")
	for _, name := range []string{serverSecret, clientSecret, rootToken} {
		clitest.ExpectMode(t, name, 0o600)
	}
	shell(t, "grep -qf root.token server.secret; ! grep -e PRIVATE -f root.token client.secret")

	t.Chdir(t.TempDir())
	if got := runLine("", "setup", "init", "provider=aws tag_key=a tag_value=b"); got.Code != 0 || !strings.Contains(got.Err, "Replace SERVER") {
		t.Errorf("without an address: %+v", got)
	}
}

func TestJoinRejectsInvalidSecrets(t *testing.T) {
	other := initTwoClusters(t)
	own := readFields(t, serverSecret)
	for want, changes := range map[string]map[string]any{
		`unknown field "gossipKey"`:         {"gossipKey": own["gossip_key"]},
		"field servers has the wrong type":  {"servers": own["token"]},
		"field servers is missing":          {"servers": []string{}},
		"field datacenter is missing":       {"datacenter": nil},
		"field gossip_key is missing":       {"gossip_key": ""},
		"field key is missing":              {"key": nil},
		"field management is missing":       {"management": nil},
		"gossip_key must be 16, 24 or 32":   {"gossip_key": "c2hvcnQ="},
		"token must be the secret ID":       {"token": "anonymous"},
		"management must be the secret ID":  {"management": "root"},
		"token and management must differ":  {"token": own["management"]},
		"no certificate in PEM":             {"certificate": "x"},
		`require "server.dc2.consul"`:       {"datacenter": "dc2"},
		`require "server.dc1.internal"`:     {"domain": "internal."},
		"key is not the private key":        {"key": other["key"]},
		`one address, but one is ""`:        {"servers": []string{"a", ""}},
		`one address, but one is "a b"`:     {"servers": []string{"a b"}},
		"retry_join must be addresses such": {"servers": []string{"http://a"}},
	} {
		editSecret(t, serverSecret, changes)
		got := run("setup join -config-dir=config edited")
		got.Check(t, clitest.Want{Err: want, Code: 1})
		if strings.Contains(got.Err, own["token"].(string)) || strings.Contains(got.Err, own["gossip_key"].(string)) || exists("config") {
			t.Fatalf("%s: the command has quoted a secret, or written files: %s", want, got.Err)
		}
	}
	for input, want := range map[string]string{"": "not valid JSON", `{"token": "a"`: "not valid JSON", "[]": "not a JSON object"} {
		runLine(input, "setup", "join", "-config-dir=config").Check(t, clitest.Want{Err: want, Code: 1})
	}
	run(`setup join {"token":"x"}`).Check(t, clitest.Want{Err: "not the secret itself", Code: 1})
	for flag, want := range map[string]string{"-node=a/b": "pass another name with -node", "-expect=-1": "must not be negative", "-bind=eth0": "must be an IP address"} {
		run("setup join -config-dir=config "+flag+" server.secret").Check(t, clitest.Want{Err: want, Code: 1})
	}
}

func TestJoinReadsASecretFromPowerShell(t *testing.T) {
	initTwoClusters(t)
	text, _ := os.ReadFile(clientSecret)
	var encoded []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + strings.ReplaceAll(string(text), "\n", "\r\n"))) {
		encoded = append(encoded, byte(unit), byte(unit>>8))
	}
	if got := runLine(string(encoded), "setup", "join", "-config-dir=config"); got.Code != 0 {
		t.Errorf("%+v", got)
	}
}

func TestJoinInstallsAHost(t *testing.T) {
	initTwoClusters(t)
	const dir = "host/etc/muster.d/"
	shell(t, "mkdir -p "+dir+"; echo 'server = true' > "+dir+"muster.hcl")
	if got := run(joinCommand(t) + "-bind=10.0.0.1 -expect=5 server.secret"); !strings.Contains(got.Out, "waits for 5 servers") || !strings.Contains(got.Out, "muster-backup.timer") {
		t.Fatalf("%+v", got)
	}
	expectText(t, dir+"muster.hcl", "min_quorum = 5", `https = "10.0.0.1 127.0.0.1"`, "audit_file", "ui_config", fallbackKey)
	expectText(t, dir+"join.json", `"bootstrap_expect": 5`, `"bind_addr": "10.0.0.1"`)
	expectText(t, dir+"replaced/muster.hcl", "server = true")
	clitest.ExpectMode(t, dir+keyFile, 0o640)
	shell(t, "grep -qf root.token "+dir+backupEnvironment)

	for _, want := range []string{"systemctl restart", "systemctl reload"} { // only the first run changes the flags
		if got := run(joinCommand(t) + "-expect=0 server.secret"); !strings.Contains(got.Out, want) {
			t.Errorf("want advice to run %s: %+v", want, got)
		}
	}
	mustRun(t, "tls bootstrap -servers=a=10.0.0.1 cluster")
	run(hostCommand(t)+"cluster/a").Check(t, clitest.Want{Err: "would override these files", Code: 1})
	expectText(t, dir+"muster.hcl", "min_quorum = 3", `https = "0.0.0.0"`)
	shell(t, "! grep -r bootstrap_expect host")

	// A former server keeps none of the servers' secrets.
	mustRun(t, joinCommand(t)+"client.secret")
	shell(t, "! grep -r -e PRIVATE -e "+readFields(t, clientSecret)["token"].(string)+" -f root.token host")
}

func TestJoinRefusesForeignData(t *testing.T) {
	const data, used = "host/var/lib/muster", "touch node-id format"
	type fields = map[string]any
	for name, c := range map[string]struct {
		installed, data, flags string   // the secret of an earlier setup, a script for the data directory, and flags
		foreign                []string // the fields that come from another cluster
		want                   string
	}{
		"an image without data":       {installed: clientSecret, flags: "-node=b ", foreign: []string{"gossip_key", "token", "certificate"}},
		"a clone":                     {installed: clientSecret, data: used, flags: "-node=b ", want: `belongs to the node "a", not to "b"`},
		"another case":                {installed: clientSecret, data: used, flags: "-node=A "},
		"a server":                    {installed: serverSecret, data: "mkdir -p raft/wal", want: "Raft state of a server"},
		"another cluster":             {installed: clientSecret, data: used, foreign: []string{"gossip_key", "token", "certificate"}, want: "none of this secret's credentials"},
		"only the same token":         {installed: clientSecret, data: used, foreign: []string{"gossip_key", "certificate"}},
		"only the same key":           {installed: clientSecret, data: used, foreign: []string{"token", "certificate"}},
		"only the same certificate":   {installed: clientSecret, data: used, foreign: []string{"token", "gossip_key"}},
		"an agent without a key":      {data: used},
		"an agent with this key":      {data: used + `; mkdir serf; echo '["KEY"]' > serf/local.keyring`},
		"an agent with another key":   {data: used + `; mkdir serf; echo '["KEY"]' > serf/local.keyring`, foreign: []string{"gossip_key"}, want: "none of this secret's credentials"},
		"a host with its certificate": {data: "mkdir -p $OLDPWD/host/etc/muster.d/setup; cd $OLDPWD/host/etc/muster.d; touch tls.hcl " + agentHistory, want: "would override the secret"},
	} {
		t.Run(name, func(t *testing.T) {
			other, changes := initTwoClusters(t), fields{}
			for _, field := range c.foreign {
				changes[field] = other[field]
			}
			editSecret(t, clientSecret, changes)
			if c.installed != "" {
				mustRun(t, joinCommand(t)+c.installed)
			}
			shell(t, "mkdir -p "+data+"; (cd "+data+"\n"+strings.ReplaceAll(c.data, "KEY", readFields(t, clientSecret)["gossip_key"].(string))+"); cp -r host before")
			if c.want == "" {
				mustRun(t, joinCommand(t)+c.flags+"edited")
				return
			}
			got := run(joinCommand(t) + c.flags + "edited")
			got.Check(t, clitest.Want{Err: c.want, Code: 1})
			shell(t, "diff -r before host")
			if strings.Contains(got.Err, "-keep-data") {
				mustRun(t, joinCommand(t)+c.flags+"-keep-data edited")
			}
		})
	}
}

// The package's default server has Raft state with which it could never join the new cluster.
func TestJoinRefusesAnEarlierServer(t *testing.T) {
	initTwoClusters(t)
	shell(t, "mkdir -p host/var/lib/muster/raft/wal")
	run(joinCommand(t)+serverSecret).Check(t, clitest.Want{Err: "move host/var/lib/muster away", Code: 1})
}
