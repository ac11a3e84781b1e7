package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/cmd/muster/internal/commands"
	"github.com/muster-sd/muster/internal/testenv"
)

// usable maps each command to arguments with which it succeeds if an agent responds. FOLDER stands
// for an empty directory, FILE for an existing file, POLICY for the file of an ACL policy, and TEMPLATE
// for that of a template. The word "reads" marks a command that only prints data, and can therefore be repeated. A command that
// prints anything other than data has no -format flag.
var usable = map[string]string{
	"acl auth-method create":        "-name=ci -type=jwt -config={}",
	"acl auth-method delete":        "-name=ci",
	"acl auth-method list":          "reads",
	"acl auth-method read":          "-name=ci",
	"acl auth-method update":        "-name=ci -description=x",
	"acl binding-rule create":       "-method=ci -bind-type=service -bind-name=web",
	"acl binding-rule delete":       "-id=5ec4e755-0000-4000-8000-000000000001",
	"acl binding-rule list":         "reads",
	"acl binding-rule read":         "-id=5ec4e755-0000-4000-8000-000000000001",
	"acl binding-rule update":       "-id=5ec4e755-0000-4000-8000-000000000001 -description=x",
	"acl bootstrap":                 "",
	"acl explain":                   "reads key a read",
	"acl policy apply":              "POLICY",
	"acl policy create":             "-name=p -rules=",
	"acl policy delete":             "-name=p",
	"acl policy list":               "reads",
	"acl policy read":               "reads -name=global-management",
	"acl policy update":             "-name=p -description=x",
	"acl role create":               "-name=r -policy-name=p",
	"acl role delete":               "-name=r",
	"acl role list":                 "reads",
	"acl role read":                 "-name=r",
	"acl role update":               "-name=r -description=x",
	"acl set-agent-token":           "default 5ec4e755-0000-4000-8000-000000000001",
	"acl templated-policy list":     "reads",
	"acl templated-policy preview":  "reads -name=builtin/service -var=name:web",
	"acl templated-policy read":     "reads -name=builtin/service",
	"acl token clone":               "-accessor-id=5ec4e755-0000-4000-8000-000000000001",
	"acl token create":              "-description=x",
	"acl token delete":              "-accessor-id=5ec4e755-0000-4000-8000-000000000001",
	"acl token list":                "reads",
	"acl token read":                "reads -self",
	"acl token update":              "-accessor-id=5ec4e755-0000-4000-8000-000000000001 -description=x",
	"agent":                         "-dev",
	"bridge delete":                 "spring",
	"bridge list":                   "reads",
	"bridge read":                   "spring",
	"bridge set":                    "-format=curator -path=/services spring",
	"catalog datacenters":           "reads",
	"catalog instances":             "reads consul",
	"catalog nodes":                 "reads",
	"catalog services":              "reads",
	"completion":                    "reads bash",
	"consumers":                     "reads consul",
	"debug":                         "-duration=10s -interval=10s -output=FOLDER/debug",
	"demo":                          "repair",
	"dns":                           "reads consul.service.consul",
	"drain":                         "reads -list",
	"etcd get":                      "a",
	"etcd import":                   "-abort",
	"etcd leases":                   "reads",
	"etcd ls":                       "reads -detailed",
	"etcd status":                   "reads",
	"event":                         "-name=deploy",
	"exec":                          "-wait=1ms true",
	"force-leave":                   "n9",
	"doctor":                        "reads",
	"health":                        "reads",
	"info":                          "reads",
	"join":                          "192.0.2.1",
	"keygen":                        "reads",
	"keyring":                       "-list",
	"kv delete":                     "a",
	"kv diff":                       "a",
	"kv history":                    "a",
	"kv export":                     "reads",
	"kv get":                        "reads -keys",
	"kv import":                     `[{"key":"a","flags":0,"value":""}]`,
	"kv put":                        "a 1",
	"kv sync":                       "FOLDER a",
	"leave":                         "",
	"lock":                          "jobs true",
	"login":                         "-method=ci -bearer-token-file=FILE -token-sink-file=FOLDER/token",
	"logout":                        "",
	"maint":                         "-enable",
	"members":                       "reads",
	"migrate consul":                "-from=unix:///nowhere/consul.sock",
	"monitor":                       "",
	"operator autopilot get-config": "reads",
	"operator autopilot set-config": "-min-quorum=0",
	"operator autopilot state":      "reads",
	"operator autopilot wait":       "-timeout=0",
	"operator raft list-peers":      "reads",
	"operator raft recover":         "FOLDER",
	"operator raft remove-peer":     "-id=5ec4e755-0000-4000-8000-000000000001",
	"operator raft transfer-leader": "",
	"operator usage instances":      "reads",
	"reload":                        "",
	"rtt":                           "n1 n2",
	"services deregister":           "-id=web",
	"services register":             "-name=web",
	"setup acl":                     "FOLDER",
	"setup host":                    "-root=FOLDER FOLDER",
	"setup init":                    "invalid/address", // fails, so it writes no files into the source tree
	"setup join":                    "-root=FOLDER FILE",
	"setup add":                     "FOLDER n1",
	"setup push":                    "FOLDER",
	"setup recover":                 "FOLDER FILE",
	"setup resolver":                "-undo -dry-run",
	"setup retire":                  "FOLDER n1",
	"setup rotate-token":            "FOLDER dns",
	"setup rotate-gossip":           "FOLDER",
	"snapshot agent":                "-once -local-path=FOLDER",
	"snapshot decode":               "FILE",
	"snapshot inspect":              "FILE",
	"snapshot restore":              "FILE",
	"snapshot save":                 "FOLDER/state.snap",
	"status":                        "reads",
	"template":                      "reads TEMPLATE",
	"tls bootstrap":                 "-servers=n1 FOLDER/cluster",
	"tls ca create":                 "-days=0", // fails, so it writes no files into the source tree
	"tls cert create":               "-server -days=0",
	"tls renew":                     "FOLDER",
	"tls rotate-ca":                 "-phase=trust FOLDER",
	"traffic delete":                "web",
	"traffic list":                  "reads",
	"traffic set":                   "-all -weight=1 web",
	"traffic show":                  "reads consul",
	"traffic unset":                 "-all web",
	"undrain":                       "-node=n9",
	"validate":                      "FILE",
	"version":                       "reads",
	"watch":                         "reads -type=nodes",
	"why":                           "reads consul",
	"zookeeper end-session":         "0x2a",
	"zookeeper get":                 "reads -detailed /",
	"zookeeper ls":                  "reads",
	"zookeeper sessions":            "reads",
	"zookeeper status":              "reads",
	"zookeeper import":              "-abort",
}

// withoutForm lists the commands that print data but have no -format flag, because their output has
// a fixed format or is a single human-readable line.
var withoutForm = map[string]bool{"completion": true, "health": true, "keygen": true, "kv export": true, "template": true, "watch": true}

// tried is a command under test, with valid arguments.
type tried struct {
	*cli.Command
	name   string // without the prefix "muster "
	args   []string
	reads  bool
	flags  *flag.FlagSet
	folder string
	asks   bool // the command contacts an agent
}

// everyCommand returns all commands of the program. It fails the test if a command has no entry in
// usable.
func everyCommand(t *testing.T) []tried {
	t.Helper()
	var all []tried
	var walk func(c *cli.Command)
	walk = func(c *cli.Command) {
		for _, child := range c.Children {
			walk(child)
		}
		if c.New == nil {
			return
		}
		name := strings.TrimPrefix(c.Path, "muster ")
		line, ok := usable[name]
		if !ok {
			t.Errorf("add arguments with which %q works to the list of this test", name)
			return
		}
		folder := t.TempDir()
		file := filepath.Join(folder, "file")
		if err := os.WriteFile(file, []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
		policy := clitest.WriteFile(t, "p.hcl", "{}")
		template := clitest.WriteFile(t, "t.tmpl", "{{ len services }}\n")
		empty := filepath.Join(folder, "empty")
		if err := os.Mkdir(empty, 0o700); err != nil {
			t.Fatal(err)
		}
		one := tried{Command: c, name: name, folder: empty, flags: flag.NewFlagSet("", flag.ContinueOnError)}
		line, one.reads = strings.CutPrefix(line, "reads")
		one.args = strings.Fields(strings.NewReplacer("FOLDER", empty, "FILE", file, "POLICY", policy, "TEMPLATE", template).Replace(line))
		c.New().Define(one.flags)
		one.asks = one.flags.Lookup("http-addr") != nil
		all = append(all, one)
	}
	walk(commands.Root())
	return all
}

// run runs the command in this process with additional flags, and fails the test if the command
// does not return in time.
func (c tried) run(t *testing.T, out io.Writer, flags ...string) clitest.Result {
	t.Helper()
	line := append(append(strings.Fields(c.name), flags...), c.args...)
	var text, errs clitest.Buffer
	if out == nil {
		out = &text
	}
	ended := make(chan int, 1)
	go func() { ended <- commands.Root().Run("muster", line, strings.NewReader(""), out, &errs) }()
	select {
	case code := <-ended:
		return clitest.Result{Out: text.String(), Err: errs.String(), Code: code}
	case <-time.After(tourLimit):
		t.Errorf("muster %s does not end", strings.Join(line, " "))
		return clitest.Result{}
	}
}

// expectFailure checks that the command printed one error message that contains want, exited with
// its failure code, and left no files behind.
func (c tried) expectFailure(t *testing.T, got clitest.Result, want string) {
	t.Helper()
	code := cli.ExitFailed
	if c.FailureCode != 0 {
		code = c.FailureCode
	}
	if got.Code != code || got.Out != "" || !strings.Contains(got.Err, want) || !strings.HasPrefix(got.Err, "Error: ") {
		t.Errorf("muster %s: exit code %d, want %d; output %q; error %q, want %q in it", c.name, got.Code, code, got.Out, got.Err, want)
	}
	if left, err := os.ReadDir(c.folder); err != nil || len(left) > 0 {
		t.Errorf("muster %s leaves %v behind, %v", c.name, left, err)
	}
}

// Each command reports invalid arguments with an error, and has no other effect.
func TestEveryCommandRefusesArguments(t *testing.T) {
	for _, c := range everyCommand(t) {
		c.expectFailure(t, c.run(t, nil, "-nonsense"), "flag provided but not defined: -nonsense")
		if c.flags.Lookup("format") != nil && c.name != "bridge set" { // whose -format is that of the registrations
			c.expectFailure(t, c.run(t, nil, "-format=xml"), `must be pretty or json, not "xml"`)
		}
		if c.MaxArgs >= 0 {
			more := c
			more.args = make([]string, c.MaxArgs+1)
			more.expectFailure(t, more.run(t, nil), "too many arguments")
		}
		if c.MinArgs > 0 {
			fewer := c
			fewer.args = make([]string, c.MinArgs-1)
			fewer.expectFailure(t, fewer.run(t, nil), "too few arguments")
		}
	}
}

// If no agent is reachable, each command that needs one reports the address that it tried, and how
// to specify another address.
func TestEveryCommandWithoutAgent(t *testing.T) {
	closed := fmt.Sprint("127.0.0.1:", agenttest.Ports(t, 1)[0]) // reserved, so that no other test listens there
	for _, c := range everyCommand(t) {
		if !c.asks || c.name == "snapshot agent" { // the snapshot agent logs the error and retries
			continue
		}
		for address, shown := range map[string]string{closed: closed, "unix:///nowhere/muster.sock": "/nowhere/muster.sock"} {
			got := c.run(t, nil, "-http-addr="+address)
			c.expectFailure(t, got, shown)
			c.expectFailure(t, got, "MUSTER_HTTP_ADDR")
		}
	}
}

// Every command times out if the agent accepts connections but never responds.
func TestEveryCommandAtFrozenAgent(t *testing.T) {
	t.Setenv("MUSTER_HTTP_TIMEOUT", "100ms")
	frozen, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts connections, but nothing responds
	if err != nil {
		t.Fatal(err)
	}
	defer frozen.Close()
	var all sync.WaitGroup
	for _, c := range everyCommand(t) {
		if c.asks && c.name != "snapshot agent" {
			all.Go(func() { c.expectFailure(t, c.run(t, nil, "-http-addr="+frozen.Addr().String()), "MUSTER_HTTP_TIMEOUT") })
		}
	}
	all.Wait()
}

// finishing maps the commands that handle an interrupt and clean up to their exit codes. All other
// commands are terminated by the signal.
var finishing = map[string]int{"exec": 1, "lock": 1, "monitor": 0, "snapshot agent": 0, "snapshot restore": 1, "snapshot save": 1, "template": 1, "watch": 0}

// Each command can be interrupted while it waits for an agent that does not answer.
func TestE2EEveryCommandInterrupted(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	binary(t) // may skip the test, so call it first
	sideBySide(t, everyCommand(t), func(c tried) {
		if !c.asks {
			return
		}
		frozen, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Error(err)
			return
		}
		defer frozen.Close()
		_ = frozen.(*net.TCPListener).SetDeadline(time.Now().Add(tourLimit))
		var asked net.Conn
		state, errs := c.start(t, nil, []string{"-http-addr=" + frozen.Addr().String()}, func(p *os.Process) {
			if asked, err = frozen.Accept(); err == nil {
				_, err = asked.Read(make([]byte, 1)) // wait for the first byte of the request
			}
			_ = p.Signal(os.Interrupt)
		})
		if err != nil {
			t.Errorf("muster %s asks nothing: %v", c.name, err)
			return
		}
		defer asked.Close()
		code, finishes := finishing[c.name]
		status := state.Sys().(syscall.WaitStatus)
		if finishes && state.ExitCode() != code || !finishes && (!status.Signaled() || status.Signal() != syscall.SIGINT) {
			t.Errorf("muster %s ends with %v", c.name, state)
		}
		if quiet := finishes && code == 0; quiet != (errs == "") || !quiet && (!strings.HasPrefix(errs, "Error: ") || !strings.Contains(errs, "interrupt")) {
			t.Errorf("muster %s says %q", c.name, errs)
		}
		if left, err := os.ReadDir(c.folder); err != nil || len(left) > 0 {
			t.Errorf("muster %s leaves %v behind, %v", c.name, left, err)
		}
	})
}

// sideBySide calls try for each command, with a limited number of concurrent calls.
func sideBySide(t *testing.T, all []tried, try func(tried)) {
	t.Helper()
	var group sync.WaitGroup
	slots := make(chan struct{}, 2*runtime.NumCPU())
	for _, c := range all {
		slots <- struct{}{}
		group.Go(func() {
			defer func() { <-slots }()
			try(c)
		})
	}
	group.Wait()
}

// start runs the command in a separate process, and returns its exit state and standard error.
func (c tried) start(t *testing.T, out *os.File, flags []string, meanwhile func(*os.Process)) (*os.ProcessState, string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), tourLimit)
	defer cancel()
	command := exec.CommandContext(ctx, binary(t), append(append(strings.Fields(c.name), flags...), c.args...)...)
	var errs bytes.Buffer
	command.Stderr = &errs
	if out != nil {
		command.Stdout = out
	}
	if err := command.Start(); err != nil {
		t.Error(err)
		return new(os.ProcessState), ""
	}
	meanwhile(command.Process)
	_ = command.Wait() // the state says how it ended
	if ctx.Err() != nil {
		t.Errorf("muster %s does not end", c.name)
	}
	return command.ProcessState, errs.String()
}

// withoutToken lists the commands that do not report an unknown token as such, because they either
// succeed with it or print a different error.
var withoutToken = map[string]bool{"catalog datacenters": true, "health": true, "acl bootstrap": true, "acl auth-method create": true, "login": true}

// Each command that contacts an agent reports a token that the agent does not know. Each command
// that prints data also supports JSON, fails if its output cannot be written, and exits quietly if
// the reader closes the pipe.
func TestE2EEveryCommandAnswered(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	const root = "5ec4e755-0000-4000-8000-000000000001"
	s := proctest.NewConfig(t, fmt.Sprintf("acl { enabled = true\n tokens { initial_management = %q } }", root))
	p := startServer(t, s)
	eventually(t, tourLimit, "the first token is there", func(context.Context) error {
		_, _, err := p.Client.ACL().TokenReadSelf(&api.QueryOptions{Token: root})
		return err
	})
	unread, closed, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer closed.Close()
	unread.Close()
	sideBySide(t, everyCommand(t), func(c tried) {
		var flags []string
		if c.asks {
			flags = []string{"-http-addr=" + s.Address(), "-token=" + root}
			if !withoutToken[c.name] {
				c.expectFailure(t, c.run(t, nil, flags[0], "-token=x"), "another cluster")
			}
		}
		if !c.reads {
			return
		}
		plain := c.run(t, nil, flags...)
		code := 0
		if c.name == "doctor" { // it warns of the single server
			code = 1
		}
		if plain.Code != code {
			t.Errorf("muster %s: %+v", c.name, plain)
		}
		if plain.Out != "" {
			if got := c.run(t, &clitest.FullDisk{}, flags...); got.Code == 0 || !strings.Contains(got.Err, "no space left") {
				t.Errorf("muster %s on a full disk: %+v", c.name, got)
			}
			state, errs := c.start(t, closed, flags, func(*os.Process) {})
			if status := state.Sys().(syscall.WaitStatus); !status.Signaled() || status.Signal() != syscall.SIGPIPE || errs != "" {
				t.Errorf("muster %s ends with %v if nobody reads what it prints, and says %q", c.name, state, errs)
			}
		}
		if withoutForm[c.name] {
			return
		}
		got := c.run(t, nil, append(flags, "-format=json")...)
		if got.Code != code || !json.Valid([]byte(got.Out)) {
			t.Errorf("muster %s -format=json: %+v", c.name, got)
		}
	})
}
