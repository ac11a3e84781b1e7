package e2e

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

var debianPackage = flag.String("deb", "", "run the TestPackage tests with this Debian package `file`; they need root, systemd and cgroup v2")

var holdScript = flag.String("hold", "", "make TestPackageCluster write this `file`, which runs commands on the hosts, and wait until it is deleted")

func needPackage(t *testing.T) {
	t.Helper()
	if *debianPackage == "" {
		t.Skip("needs the package and root: run .ci/package, or pass -deb=FILE")
	}
}

// hostLimit is how long a command on a host may take. Starting a server can take 30 seconds.
const hostLimit = 2 * time.Minute

// packageAddresses are the hosts of the secure cluster guide.
var packageAddresses = map[string]string{
	"workstation": "10.0.0.2", "server-1": "10.0.0.11", "server-2": "10.0.0.12", "server-3": "10.0.0.13",
	"app-1": "10.0.0.21", "app-2": "10.0.0.22", "server-4": "10.0.0.14",
}

// packageCluster is a network of hosts that run systemd, each in its own namespaces and on its own
// overlay of this system. See testdata/boot-host.
type packageCluster struct {
	hosts   map[string]*packageHost
	homes   string // contains each host's home directory
	network int    // a process in the network namespace of the bridge
}

// packageHost is a host of a packageCluster. Its network interface is eth0.
type packageHost struct {
	name string
	pid  int // of systemd, in the test's PID namespace
}

// startPackageCluster sets up a cluster with a certificate for each host. It returns once the
// service ssh resolves on app-1, and the servers have saved a snapshot.
func startPackageCluster(t *testing.T) *packageCluster {
	t.Helper()
	return followGuide(t, perHostPage)
}

// followGuide follows the numbered steps of a page on new hosts.
func followGuide(t *testing.T, page string) *packageCluster {
	t.Helper()
	c := bootPackageHosts(t, "workstation", "server-1", "server-2", "server-3", "app-1")
	if out, err := exec.Command("install", "-m644", *debianPackage, filepath.Join(c.homes, "workstation")).CombinedOutput(); err != nil {
		t.Fatalf("cannot copy the package: %v: %s", err, out)
	}
	setup, _ := guideSteps(t, page)
	c.follow(t, setup)
	return c
}

// bootPackageHosts starts a network of hosts, on which the package is not installed.
func bootPackageHosts(t *testing.T, names ...string) *packageCluster {
	t.Helper()
	needPackage(t)
	c := &packageCluster{hosts: map[string]*packageHost{}, homes: t.TempDir()}
	if err := os.Chmod(c.homes, 0o755); err != nil {
		t.Fatal(err)
	}
	c.network = startIsolated(t, exec.Command("sleep", "infinity"), &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET})
	inNetwork(t, c.network, "ip link add switch up type bridge")
	c.boot(t, names...)
	return c
}

// put copies a file into a host's home directory.
func (c *packageCluster) put(t *testing.T, host, path, name string) {
	t.Helper()
	if out, err := exec.Command("install", "-m755", path, filepath.Join(c.homes, host, name)).CombinedOutput(); err != nil {
		t.Fatalf("cannot copy %s: %v: %s", path, err, out)
	}
}

// hold keeps the cluster and two spare hosts for manual use, until the script at path is deleted.
func (c *packageCluster) hold(t *testing.T, path string) {
	c.boot(t, "app-2", "server-4")
	script := "#!/bin/sh\ncase $1 in\n"
	for name, h := range c.hosts {
		script += fmt.Sprintf("%s) pid=%d ;;\n", name, h.pid)
	}
	script += `*) echo "usage: $0 HOST [COMMAND]" >&2; exit 2 ;;
esac
shift
exec nsenter --all --target $pid setpriv --reuid=tester --regid=tester --init-groups --reset-env bash -c "cd; ${*:-exec bash}"
`
	if err := os.WriteFile(path, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	fmt.Printf("Run %s HOST [COMMAND]. Delete that file to stop the hosts.\n", path)
	for range time.Tick(time.Second) {
		if _, err := os.Stat(path); err != nil {
			return
		}
	}
}

// guideStep is a block of commands from a manual page, with the hosts to run it on, which the
// block's first line names.
type guideStep struct {
	block
	page  string
	hosts []string
}

// guideSteps returns the blocks of the guide's numbered steps, and those after them.
func guideSteps(t *testing.T, page string) (setup, later []guideStep) {
	t.Helper()
	numbered, _, _ := strings.Cut(readPage(t, pagePath(t, page)), "\n## Managing the cluster\n")
	for _, step := range pageSteps(t, page) {
		if step.line <= strings.Count(numbered, "\n") {
			setup = append(setup, step)
		} else {
			later = append(later, step)
		}
	}
	return setup, later
}

func pageSteps(t *testing.T, page string) (steps []guideStep) {
	t.Helper()
	for _, b := range readBlocks(t, pagePath(t, page)) {
		first, _, _ := strings.Cut(b.commands, "\n")
		names, ok := strings.CutPrefix(first, "# On ")
		if !ok {
			t.Fatalf("%s:%d: the block does not name its hosts", page, b.line)
		}
		steps = append(steps, guideStep{b, page, strings.Split(names, ", ")})
	}
	return steps
}

// follow runs each step on all its hosts at once. A step that shows output is retried until it
// matches; any other must succeed at the first attempt.
func (c *packageCluster) follow(t *testing.T, steps []guideStep) {
	t.Helper()
	for _, step := range steps {
		began := time.Now()
		if step.shown {
			commands, output := step.comparison(t)
			for _, name := range step.hosts {
				c.hosts[name].await(t, commands, output)
			}
			continue
		}
		var all sync.WaitGroup
		for _, name := range step.hosts {
			all.Go(func() {
				if got := c.hosts[name].run(step.commands); got.Code != 0 {
					t.Errorf("%s:%d on %s: exit status %d\n%s%s", step.page, step.line, name, got.Code, got.Out, got.Err)
				}
			})
		}
		all.Wait()
		if t.Failed() {
			t.FailNow()
		}
		t.Logf("%s:%d took %.1f s", step.page, step.line, time.Since(began).Seconds())
	}
}

// muster runs the CLI on the workstation with the management token. The shell splits the arguments.
func (c *packageCluster) muster(arguments string) clitest.Result {
	return c.hosts["workstation"].run(". cluster/cli.env\nmuster " + arguments)
}

// boot starts hosts of packageAddresses, on which the package is not installed.
func (c *packageCluster) boot(t *testing.T, names ...string) {
	t.Helper()
	for _, name := range names {
		var output clitest.Buffer
		// The cgroup namespace is created last, so that its root is the host's own cgroup.
		command := exec.Command("unshare", "--cgroup", "testdata/boot-host", name, t.TempDir(), c.homes)
		command.Stdout, command.Stderr = &output, &output
		h := &packageHost{name: name}
		h.pid = startIsolated(t, command, &syscall.SysProcAttr{
			Cloneflags:  syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWNET | syscall.CLONE_NEWIPC | syscall.CLONE_NEWUTS,
			UseCgroupFD: true, CgroupFD: newCgroup(t),
		})
		t.Cleanup(func() {
			if t.Failed() {
				t.Logf("%s:\n%s%s", name, &output, h.run("sudo journalctl --lines=40 --unit='muster*'").Out)
			}
		})
		inNetwork(t, c.network, fmt.Sprintf("ip link add %s up master switch type veth peer name eth0 netns %d", name, h.pid))
		inNetwork(t, h.pid, "ip address add "+packageAddresses[name]+"/24 dev eth0 && ip link set eth0 up")
		c.hosts[name] = h
	}
	for _, name := range names {
		c.hosts[name].await(t, "sudo systemctl is-system-running", "running\n")
	}
}

// run runs a bash script in the home directory of an unprivileged user who can use sudo. The script
// stops at the first failing command.
func (h *packageHost) run(script string) clitest.Result {
	// Refuse to run the script until systemd runs on the host. Before that, the host may still see
	// the real files of this machine.
	if program, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", h.pid)); string(program) != "systemd\n" {
		return clitest.Result{Err: fmt.Sprintf("%s has not booted: its first process is %q (%v)", h.name, program, err), Code: -1}
	}
	ctx, cancel := context.WithTimeout(context.Background(), hostLimit)
	defer cancel()
	command := exec.CommandContext(ctx, "nsenter", "--all", "--target", strconv.Itoa(h.pid),
		"setpriv", "--reuid=tester", "--regid=tester", "--init-groups", "--reset-env", "bash", "-e", "-o", "pipefail", "-c", "cd\n"+script)
	var out, errs clitest.Buffer
	command.Stdout, command.Stderr, command.WaitDelay = &out, &errs, time.Second
	if err := command.Run(); err != nil && command.ProcessState.ExitCode() < 0 {
		fmt.Fprintln(&errs, err)
	}
	return clitest.Result{Out: out.String(), Err: errs.String(), Code: command.ProcessState.ExitCode()}
}

// must runs a script that has to succeed, and returns its output.
func (h *packageHost) must(t *testing.T, script string) string {
	t.Helper()
	got := h.run(script)
	if got.Code != 0 {
		t.Fatalf("on %s: %s\nexit status %d\n%s%s", h.name, script, got.Code, got.Out, got.Err)
	}
	return got.Out
}

// await repeats a script until it prints want.
func (h *packageHost) await(t *testing.T, script, want string) {
	t.Helper()
	eventually(t, tourLimit, fmt.Sprintf("on %s, %q prints %q", h.name, script, want), func(context.Context) error {
		if got := h.run(script); got.Out != want {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
}

// startIsolated starts a process that is killed when the test ends, and returns its ID.
func startIsolated(t *testing.T, command *exec.Cmd, attributes *syscall.SysProcAttr) int {
	t.Helper()
	attributes.Pdeathsig = syscall.SIGKILL
	command.SysProcAttr = attributes
	if err := command.Start(); err != nil {
		t.Fatalf("cannot start %s in new namespaces: %v", command, err)
	}
	t.Cleanup(func() {
		_ = command.Process.Kill()
		_ = command.Wait()
	})
	return command.Process.Pid
}

// inNetwork runs a shell script in the network namespace of a process.
func inNetwork(t *testing.T, pid int, script string) {
	t.Helper()
	if out, err := exec.Command("nsenter", "--net", "--target", strconv.Itoa(pid), "sh", "-c", script).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
}

// newCgroup creates a cgroup below that of the test, and returns a descriptor of it.
func newCgroup(t *testing.T) int {
	t.Helper()
	mount := regexp.MustCompile(`(?m)^\S+ (\S+) cgroup2 `).FindStringSubmatch(readPage(t, "/proc/self/mounts"))
	own := regexp.MustCompile(`(?m)^0::(.*)$`).FindStringSubmatch(readPage(t, "/proc/self/cgroup"))
	if mount == nil || own == nil {
		t.Fatal("systemd needs cgroup v2, which is not mounted")
	}
	path, err := os.MkdirTemp(filepath.Join(mount[1], own[1]), "muster-test-")
	if err != nil {
		t.Fatal(err)
	}
	dir, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = dir.Close()
		var groups []string
		err := filepath.WalkDir(path, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && entry.IsDir() {
				groups = append(groups, path)
			}
			return err
		})
		for _, group := range slices.Backward(groups) {
			err = errors.Join(err, os.Remove(group))
		}
		if err != nil {
			t.Errorf("cannot remove the cgroup %s: %v", path, err)
		}
	})
	return int(dir.Fd())
}
