package setupcmd

import (
	"io"
	"os"
	"os/exec"
	"os/signal"
	"os/user"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv/exectest"
)

// hostCommand returns the beginning of a command that installs files below the directory "host".
func hostCommand(t *testing.T) string {
	group, err := user.LookupGroupId(strconv.Itoa(os.Getgid()))
	if err != nil {
		t.Skipf("the user's group has no name: %v", err)
	}
	return "setup host -root=host -group=" + group.Name + " "
}

func shell(t *testing.T, script string) {
	t.Helper()
	if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
}

// fakeSSH changes to a new directory, and replaces ssh with a script.
func fakeSSH(t *testing.T, script string) {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	exectest.WriteFile(t, "ssh", "#!/bin/sh\nmode=$1 host=$5 script=$6\n"+script, 0o700)
}

func TestHostRefusesOtherCopies(t *testing.T) {
	const renew, phase = "tls renew ", "tls rotate-ca -force -phase="
	for name, c := range map[string]struct {
		installed          []string // each of these commands is followed by an installation of "cluster"
		change, edit, want string   // a command and a script that precede the installation of "copy"
	}{
		"newer":        {change: renew + "copy"},
		"edited":       {edit: "echo >> copy/a/muster.hcl"},
		"earlier host": {edit: "rm -r host/etc/muster.d/setup"},
		"broken TLS":   {edit: "echo > host/etc/muster.d/tls/a-ca.pem"},
		"older":        {installed: []string{renew}, want: "are outdated: "},
		"diverged":     {installed: []string{renew}, change: renew + "copy", want: "are outdated: "},
		"earlier copy": {edit: "rm -r copy/a/setup", want: "are outdated: "},
		"old CA":       {installed: []string{phase + "trust ", phase + "issue "}, edit: "rm -r host/etc/muster.d/setup", want: "another CA"},
		"foreign":      {change: "tls bootstrap -servers=x=127.0.0.1 other", edit: "rm -r copy/a host/var; mv other/x copy/a", want: "another cluster"},
		"other agent":  {edit: "rm -r copy/a; mv copy/b copy/a", want: "this host is the server a"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			host := hostCommand(t)
			mustRun(t, "tls bootstrap -servers=a=127.0.0.1 -clients=b cluster")
			mustRun(t, host+"cluster/a")
			shell(t, "cp -r cluster copy; mkdir -p host/var/lib/muster/raft")
			for _, line := range c.installed {
				mustRun(t, line+"cluster")
				mustRun(t, host+"cluster/a")
			}
			if c.change != "" {
				mustRun(t, c.change)
			}
			shell(t, c.edit+"\ncp -r host before")
			if c.want != "" {
				run(host+"-check copy/a").Check(t, clitest.Want{Err: c.want, Code: 3})
				if got := run(host + "copy/a"); got.Code != 1 || strings.Contains(got.Err, dataDir) {
					t.Errorf("want a refusal without advice about the data, got %+v", got)
				}
				shell(t, "diff -r before host")
				mustRun(t, host+"-force copy/a")
			} else {
				mustRun(t, host+"-check copy/a")
				shell(t, "diff -r before host")
			}
			mustRun(t, host+"copy/a")
		})
	}
}

func TestOneRefusalStopsThePush(t *testing.T) {
	fakeSSH(t, `cat >> sent; [ $host != b ] || exit 3`)
	mustRun(t, "tls bootstrap -acl -servers=a=127.0.0.1 -clients=b cluster")
	if got := run("setup push cluster"); got.Code != 1 || !strings.Contains(got.Err, "b refuses") || strings.Contains(got.Out, "Updating") {
		t.Errorf("got %+v", got)
	}
	shell(t, "grep -q CERTIFICATE sent; ! grep -e PRIVATE -f cluster/gossip.key -f cluster/dns.token sent")
}

func TestNoFilesStayOnTheHost(t *testing.T) {
	// Under nohup, the shell would inherit an ignored SIGHUP, which it cannot trap. Catch the
	// signal here, because a child process gets the default action for a caught signal.
	if signal.Ignored(syscall.SIGHUP) {
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
	fakeSSH(t, `[ $mode$host != -tlost ] || exit 255; TMPDIR=tmp exec sh -c "$script"`)
	shell(t, "mkdir tmp")
	_, terminal := clitest.OpenTerminal(t)
	for _, c := range []struct {
		in                 io.Reader
		host, script, want string
	}{
		{nil, "a", `cat "$dir/key"`, "secret"},
		{nil, "a", "kill -HUP $$", ""},
		{terminal, "a", `cat "$dir/key"`, "secret"},
		{terminal, "lost", "", ""},
	} {
		var out clitest.Buffer
		err := runWithFiles(cli.Streams{In: c.in, Out: &out, Err: io.Discard}, c.host, []file{{"key", []byte("secret")}}, c.script)
		if left := clitest.FileNames(t, "tmp"); left != "" || out.String() != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%+v: printed %q, left %q, and returned %v", c, out.String(), left, err)
		}
	}
}

func TestEveryPhaseCanBeRepeated(t *testing.T) {
	fakeSSH(t, "")
	mustRun(t, "tls bootstrap -servers=a=127.0.0.1 -clients=b cluster")
	for _, phase := range []string{"trust", "issue", "finish", "trust"} {
		line := "tls rotate-ca -phase=" + phase + " cluster"
		shell(t, "mv cluster/b/setup saved; touch cluster/b/setup") // the phase fails after it has changed the agents' files
		if got := run(line); got.Code != 1 {
			t.Fatalf("%s was not interrupted: %+v", phase, got)
		}
		shell(t, "rm cluster/b/setup; mv saved cluster/b/setup")
		mustRun(t, line)
		mustRun(t, line)
		mustRun(t, "setup push cluster")
		if state, err := readRotation("cluster", "consul"); err != nil || state.Done != phase || (state.Old.Key == nil) != (phase == "finish") {
			t.Fatalf("the state after %s is %+v, %v", phase, state, err)
		}
	}
}

func TestHostReplacesAToken(t *testing.T) {
	t.Chdir(t.TempDir())
	host, old, next := hostCommand(t), strings.Repeat("a", secretLength), strings.Repeat("b", secretLength)
	mustRun(t, "tls bootstrap -servers=a=127.0.0.1 cluster")
	shell(t, "mkdir -p host/etc/muster.d host/var/lib/muster/services; ln -s ../../../web.hcl host/etc/muster.d")
	writeText(t, "web.hcl", "token = "+old)
	line := host + "-replace-token=secrets cluster/a"
	writeText(t, "secrets", "a b")
	run(line).Check(t, clitest.Want{Err: "of 36 characters each", Code: 1})
	writeText(t, "secrets", old+"\n"+next)
	mustRun(t, line)
	expectText(t, "web.hcl", "token = "+next)
	writeText(t, "host/var/lib/muster/services/web", old)
	if got := run(line); got.Code != 1 || !strings.Contains(got.Err, "still uses the old token") {
		t.Errorf("with a stored registration: %+v", got)
	}
}

func TestKeyIsNotInstalledWithoutItsCertificate(t *testing.T) {
	t.Chdir(t.TempDir())
	writeText(t, "a-key.pem", "old")
	unwritable := strings.Repeat("a", 250) + ".pem" // the name of its temporary file is too long
	err := installation{".", os.Getgid()}.install(cli.Streams{Out: io.Discard}, []file{{"a-key.pem", []byte("new")}, {unwritable, nil}})
	if left := clitest.FileNames(t, "."); err == nil || left != "a-key.pem" {
		t.Errorf("returned %v and left %q", err, left)
	}
	expectText(t, "a-key.pem", "old")
}
