package e2e

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

var dockerEngine = flag.Bool("docker", false, "build and run the container image with a Docker engine")

// userEnvironment is the process's original environment, saved before TestMain overrides the
// settings that point to the user's Docker engine.
var userEnvironment = os.Environ()

const (
	// dockerLimit is the timeout of one Docker command. It is long because a build compiles
	// everything without a cache.
	dockerLimit = 10 * time.Minute
	// pullLimit is the timeout for pulling the base image.
	pullLimit = 3 * time.Minute
	// healthyLimit is how long a container may take to pass its health check. It covers several of
	// the intervals that the Dockerfile sets.
	healthyLimit = time.Minute
)

// The Docker image builds, runs without privileges, passes its own health check, and keeps its data
// in its volume.
func TestDocker(t *testing.T) {
	if !*dockerEngine {
		t.Skip("building an image takes minutes; run with -docker")
	}
	t.Setenv("DOCKER_HOST", "")
	for _, setting := range userEnvironment {
		if name, value, _ := strings.Cut(setting, "="); strings.HasPrefix(name, "DOCKER_") {
			t.Setenv(name, value)
		}
	}
	if _, err := exec.LookPath("docker"); err != nil {
		t.Skip("there is no docker command on this machine")
	}
	if out, err := exec.Command("docker", "info").CombinedOutput(); err != nil {
		t.Skipf("there is no Docker engine at hand: %s", lastLine(out))
	}
	image := fmt.Sprintf("muster-test:%d", time.Now().UnixNano())
	docker(t, "build", "--tag="+image, "--build-arg=BASE="+baseImage(t), sourceTop)
	t.Cleanup(func() { _ = exec.Command("docker", "image", "rm", "--force", image).Run() })

	t.Run("development", func(t *testing.T) {
		id := startContainer(t, image, "agent", "-dev", "-client=0.0.0.0")
		awaitHealthy(t, id)
		docker(t, "exec", id, "/muster", "kv", "put", "greeting", "hello")
		if got := docker(t, "exec", id, "/muster", "kv", "get", "greeting"); got != "hello" {
			t.Errorf("the key holds %q", got)
		}
		user, _, _ := strings.Cut(docker(t, "inspect", "--format={{.Config.User}}", id), ":")
		if user == "" || user == "0" || user == "root" {
			t.Errorf("the container runs as %q, want a user without rights", user)
		}
	})
	t.Run("as it comes", func(t *testing.T) {
		id := startContainer(t, image)
		awaitHealthy(t, id)
		docker(t, "exec", id, "/muster", "kv", "put", "greeting", "hello")
		docker(t, "restart", id)
		awaitHealthy(t, id)
		eventually(t, readyLimit, "the agent knows a leader again", func(context.Context) error {
			return exec.Command("docker", "exec", id, "/muster", "health", "-leader").Run()
		})
		if got := docker(t, "exec", id, "/muster", "kv", "get", "greeting"); got != "hello" {
			t.Errorf("the key holds %q after a restart", got)
		}
	})
}

// docker runs one command and returns what it prints.
func docker(t *testing.T, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), dockerLimit)
	defer cancel()
	out, err := exec.CommandContext(ctx, "docker", args...).Output()
	if err != nil {
		message := ""
		if exit, ok := err.(*exec.ExitError); ok {
			message = string(exit.Stderr)
		}
		t.Fatalf("docker %s: %v\n%s%s", strings.Join(args, " "), err, out, message)
	}
	return strings.TrimSpace(string(out))
}

// startContainer starts a container, and removes it and its volumes when the test ends.
func startContainer(t *testing.T, image string, args ...string) (id string) {
	t.Helper()
	id = docker(t, append([]string{"run", "--detach", image}, args...)...)
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := exec.Command("docker", "logs", id).CombinedOutput()
			t.Logf("log of the container:\n%s", out)
		}
		_ = exec.Command("docker", "rm", "--force", "--volumes", id).Run()
	})
	return id
}

// awaitHealthy waits until the container's own check passes.
func awaitHealthy(t *testing.T, id string) {
	t.Helper()
	eventually(t, healthyLimit, "the container is healthy", func(context.Context) error {
		if state := docker(t, "inspect", "--format={{.State.Status}} {{.State.Health.Status}}", id); state != "running healthy" {
			return fmt.Errorf("it is %s", state)
		}
		return nil
	})
}

// baseImage returns the image in which to compile Muster. That is the Dockerfile's Go image if it
// is present or can be pulled, and otherwise an image built from this machine's tools.
func baseImage(t *testing.T) string {
	t.Helper()
	const usual = "golang:1.27.5"
	if exec.Command("docker", "image", "inspect", usual).Run() == nil {
		return usual
	}
	ctx, cancel := context.WithTimeout(context.Background(), pullLimit)
	defer cancel()
	if exec.CommandContext(ctx, "docker", "pull", usual).Run() == nil {
		return usual
	}
	t.Logf("%s cannot be pulled: importing the tools of this machine", usual)
	return importBase(t)
}

// importBase creates an image from this machine's Go toolchain, its module download cache, a shell,
// and the commands that the Dockerfile runs.
func importBase(t *testing.T) string {
	t.Helper()
	root, modules := goEnv(t, "GOROOT"), filepath.Join(goEnv(t, "GOMODCACHE"), "cache", "download")
	files := []string{root, modules}
	for _, tool := range []string{"/bin/sh", "/bin/mkdir", "/bin/chmod", "/bin/ln"} {
		files = append(files, tool)
		libraries, err := exec.Command("ldd", tool).Output()
		if err != nil {
			t.Skipf("no image to compile in: cannot tell the libraries of %s on %s: %v", tool, runtime.GOOS, err)
		}
		for word := range strings.FieldsSeq(string(libraries)) {
			if strings.HasPrefix(word, "/") {
				files = append(files, word)
			}
		}
	}
	const name = "muster-test-base:local"
	path := filepath.Join(root, "bin") + ":/bin"
	slices.Sort(files) // tools share libraries, and a file packed twice would become a link to itself
	files = slices.Compact(files)
	archive := exec.Command("tar", append([]string{"--create", "--dereference", "--hard-dereference", "--absolute-names"}, files...)...)
	load := exec.Command("docker", "import",
		"--change=ENV PATH="+path, "--change=ENV GOTOOLCHAIN=local",
		"--change=ENV GOPROXY=file://"+modules, "--change=ENV GOCACHE=/gocache", "--change=ENV GOMODCACHE=/gomodules",
		"--change=ENV GOTMPDIR="+root, // there is no /tmp
		"-", name)
	pipe, err := archive.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	load.Stdin = pipe
	if err := archive.Start(); err != nil {
		t.Fatal(err)
	}
	out, err := load.CombinedOutput()
	if err != nil {
		_ = archive.Process.Kill()
		_ = archive.Wait()
		t.Fatalf("cannot import a base image: %v\n%s", err, out)
	}
	if err := archive.Wait(); err != nil {
		t.Fatalf("cannot pack a base image: %v", err)
	}
	t.Cleanup(func() { _ = exec.Command("docker", "image", "rm", "--force", name).Run() })
	return name
}

// goEnv returns the value that "go env" prints for name.
func goEnv(t *testing.T, name string) string {
	t.Helper()
	out, err := exec.Command("go", "env", name).Output()
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(out))
}

// lastLine returns the last non-empty line of out.
func lastLine(out []byte) string {
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	return lines[len(lines)-1]
}
