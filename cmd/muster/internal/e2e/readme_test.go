package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv"
)

const (
	// sourceTop is the path of the repository's root, relative to this package.
	sourceTop = "../../../.."
	// tourLimit is how long one block of commands may take to run and to print its expected output.
	tourLimit = time.Minute
	// buildCommand is the manual's command that builds bin/muster. The tests skip it, and link to a
	// binary that they share.
	buildCommand = "go build -o bin/ ./cmd/muster"
	// buildExample is the manual's command that builds the gRPC example. The tests skip it too, and
	// share one binary.
	buildExample = "go build -o /tmp/muster-tour/example ./api/xds/example"
	// devAgent is the beginning of the block that starts an agent, which the reader runs in a
	// separate terminal.
	devAgent = "bin/muster agent -dev"
	// filterPrefix is the beginning of the HTML comment that names the filter for a block's output.
	filterPrefix = "<!-- test: "
)

// block is a fenced block of shell commands in a manual page, with the expected output that follows
// it.
type block struct {
	line     int
	commands string
	output   string
	shown    bool   // whether there is an output to compare
	filter   string // a shell pipeline that removes the parts of the output that vary
}

// comparison returns the commands to run and the output to expect, both with the filter applied.
func (b block) comparison(t *testing.T) (commands, output string) {
	t.Helper()
	if b.filter == "" {
		return b.commands, b.output
	}
	filter := exec.Command("sh", "-c", b.filter)
	filter.Stdin = strings.NewReader(b.output)
	kept, err := filter.Output()
	if err != nil || strings.TrimSpace(string(kept)) == "" {
		t.Fatalf("line %d: the filter %q leaves nothing of the output to compare: %v", b.line, b.filter, err)
	}
	return "{\n" + b.commands + "} | " + b.filter + "\n", string(kept)
}

// TestREADME runs the commands in the README and the manual:
//
//   - "sh" blocks run in order, in one shell per page, from the root of the source tree.
//     Other blocks are not run.
//   - A "text" block is the expected output of the preceding "sh" block. That block is
//     retried in a subshell until the output matches, so it must be idempotent and cannot
//     set variables for later blocks.
//   - A line "<!-- test: FILTER -->" between the two blocks names a shell pipeline. Both the actual
//     and the expected output pass through it, so that a page can show times and IDs.
//   - A block that starts "bin/muster agent -dev" runs the agent in the background.
//   - Without curl or dig, the commands that use them are skipped, as are those in dependsOnCurl.
//
// The test substitutes only ports and paths. The pages of the manual are long tests.
func TestREADME(t *testing.T) {
	t.Parallel()
	requireOnPath(t, "sh")
	backup, recovery := splitBlocks(t, pagePath(t, recoveryPage), recoveryHeading)
	for _, page := range manual(t) {
		blocks := readBlocks(t, page)
		if len(blocks) == 0 || slices.Contains([]string{securePage, perHostPage, "maintenance.md", encryptionPage}, filepath.Base(page)) {
			continue // these run with another page, or have tests of their own
		}
		switch filepath.Base(page) {
		case recoveryPage:
			blocks = backup
		case trialPage:
			blocks = slices.Insert(blocks, len(blocks)-1, recovery...)
		}
		t.Run(filepath.Base(page), func(t *testing.T) {
			if page != filepath.Join(sourceTop, "README.md") {
				testenv.Long(t)
			}
			t.Parallel()
			if filepath.Base(page) == "shared-nodes.md" {
				requireOnPath(t, "haproxy", "curl") // to start the cluster that all its commands use
			}
			if filepath.Base(page) == "README.md" {
				requireOnPath(t, "python3") // for its instances
			}
			requireAddresses(t, blocks)
			tour := newTour(t)
			for _, b := range blocks {
				if flags, ok := strings.CutPrefix(strings.TrimPrefix(b.commands, buildCommand+" && "), devAgent); ok {
					tour.startDevAgent(t, strings.Fields(tour.translate(flags))...)
					continue
				}
				if strings.Contains(b.commands, buildExample) {
					// The program's random path must not pass through translate, which replaces port numbers.
					if err := errors.Join(os.MkdirAll(tour.dir, 0o700), os.Symlink(grpcExample(t), tour.dir+"/example")); err != nil {
						t.Fatal(err)
					}
				}
				tour.runAvailable(t, filepath.Base(page), b)
			}
		})
	}
}

// requireAddresses skips a test if its blocks use a loopback address that the host lacks.
// The loops of the manual count $i or $1 from 1 to at most 3.
func requireAddresses(t *testing.T, blocks []block) {
	t.Helper()
	loopback := regexp.MustCompile(`127\.0\.0\.(\d|\$[i1])+`)
	for _, b := range blocks {
		for _, address := range loopback.FindAllString(b.commands, -1) {
			for _, i := range []string{"1", "2", "3"} {
				testenv.RequireLoopback(t, os.Expand(address, func(string) string { return i }))
			}
		}
	}
}

// manual returns the paths of the README and the pages under docs.
func manual(t *testing.T) []string {
	t.Helper()
	pages := []string{filepath.Join(sourceTop, "README.md")}
	err := filepath.WalkDir(filepath.Join(sourceTop, "docs"), func(path string, _ fs.DirEntry, err error) error {
		if filepath.Ext(path) == ".md" {
			pages = append(pages, path)
		}
		return err
	})
	if err != nil || len(pages) == 1 {
		t.Fatalf("no pages of the manual were found: %v", err)
	}
	return pages
}

// pagePath returns the path of the manual's page with a file name such as "dns.md".
func pagePath(t *testing.T, name string) string {
	t.Helper()
	found := slices.DeleteFunc(manual(t), func(path string) bool { return filepath.Base(path) != name })
	if len(found) != 1 {
		t.Fatalf("want one page named %s, but the manual has %q", name, found)
	}
	return found[0]
}

func readPage(t *testing.T, page string) string {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// readBlocks returns the blocks of shell commands in a page, each with its expected output if a
// text block follows it.
func readBlocks(t *testing.T, page string) []block {
	t.Helper()
	var blocks []block
	language, content := "", ""
	inside := false
	for i, line := range strings.SplitAfter(readPage(t, page), "\n") {
		fence, isFence := strings.CutPrefix(line, "```")
		switch {
		case isFence && !inside:
			inside, language, content = true, strings.TrimSpace(fence), ""
			if language == "sh" {
				blocks = append(blocks, block{line: i + 1})
			}
		case isFence:
			inside = false
			last := len(blocks) - 1
			switch {
			case language == "sh":
				blocks[last].commands = content
			case language == "text" && last < 0:
				t.Fatalf("%s:%d: an output without commands", page, i+1)
			case language == "text":
				blocks[last].output, blocks[last].shown = content, true
			}
		case inside:
			content += line
		case strings.HasPrefix(line, filterPrefix) && len(blocks) > 0:
			blocks[len(blocks)-1].filter = strings.TrimSuffix(line[len(filterPrefix):], " -->\n")
		}
	}
	return blocks
}

// splitBlocks returns the blocks of a page that precede a heading, and those that follow it.
func splitBlocks(t *testing.T, page, heading string) (before, after []block) {
	t.Helper()
	above, _, ok := strings.Cut(readPage(t, page), "\n## "+heading+"\n")
	if !ok {
		t.Fatalf("%s has no heading %q", page, heading)
	}
	for _, b := range readBlocks(t, page) {
		if b.line <= strings.Count(above, "\n") {
			before = append(before, b)
		} else {
			after = append(after, b)
		}
	}
	return before, after
}

// tour is the shell that the commands of a page run in.
type tour struct {
	ports    proctest.Ports
	https    int    // HTTPS port of the agents in a cluster
	dir      string // replaces /tmp/muster-tour in the page's commands
	replacer *strings.Replacer
	shell    *exec.Cmd
	in       io.Writer
	out      *clitest.Buffer
	err      *clitest.Buffer
	ended    chan struct{} // closed when the shell is gone
}

// newTour starts a shell at the top of the source.
func newTour(t *testing.T) *tour {
	t.Helper()
	own, web := proctest.FreePorts(t), proctest.FreePorts(t)
	// These flags give all agents of a cluster the same free ports. They do not collide, because
	// each agent binds its own address.
	inside := fmt.Sprintf(" -hcl='ports { http = %d https = %d dns = %d server = %d serf_lan = %d serf_wan = %d }' -bind=", own.HTTP, web.Server, own.DNS, own.Server, own.LAN, own.WAN)
	scratch := t.TempDir()
	if err := os.MkdirAll(filepath.Join(scratch, "bin"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(binary(t), filepath.Join(scratch, "bin", "muster")); err != nil {
		t.Fatal(err)
	}
	tour := &tour{
		ports: own,
		https: web.Server,
		dir:   scratch + "/tour",
		// Replace the page's paths and ports with those of this test. The two ports of the sample
		// service keep their order, because some outputs are sorted by port.
		replacer: strings.NewReplacer(
			buildCommand, "true", buildExample, "true",
			"bin/muster", scratch+"/bin/muster",
			"/tmp/muster-tour", scratch+"/tour", "/tmp/web.hcl", scratch+"/web.hcl", " -bind=", inside,
			"8500", strconv.Itoa(own.HTTP), "8501", strconv.Itoa(web.Server), "8600", strconv.Itoa(own.DNS), "8510", strconv.Itoa(web.LAN),
			"9001", strconv.Itoa(min(web.HTTP, web.DNS)), "9002", strconv.Itoa(max(web.HTTP, web.DNS)),
		),
		out:   &clitest.Buffer{},
		err:   &clitest.Buffer{},
		ended: make(chan struct{}),
	}
	tour.shell = exec.Command("sh", "-e")
	tour.shell.Dir = sourceTop
	tour.shell.Env = append(os.Environ(), fmt.Sprintf("MUSTER_HTTP_ADDR=127.0.0.1:%d", own.HTTP))
	tour.shell.SysProcAttr = ownProcessGroup(t)
	tour.shell.Stdout, tour.shell.Stderr = tour.out, tour.err
	tour.shell.WaitDelay = time.Second // a server that outlives the shell holds its output open
	in, err := tour.shell.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	tour.in = in
	if err := tour.shell.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		_ = tour.shell.Wait() // the missing output reveals a shell that exited early
		close(tour.ended)
	}()
	t.Cleanup(func() {
		// Kill the shell's whole process group. Otherwise, programs that the page has started would
		// keep running after a failed command has ended the shell.
		_ = sendSignal(t, -tour.shell.Process.Pid, syscall.SIGKILL)
		_ = in.Close()
		<-tour.ended
	})
	return tour
}

// startDevAgent starts the development agent that a page tells the reader to start in another
// terminal.
func (o *tour) startDevAgent(t *testing.T, flags ...string) {
	t.Helper()
	s := &proctest.Config{Dir: t.TempDir(), Ports: o.ports}
	writeDevConfig(t, s)
	startServer(t, s, append([]string{"-dev"}, flags...)...)
}

func (o *tour) translate(text string) string { return o.replacer.Replace(text) }

// run runs a block in the shell. If the page shows its output, run retries the block until the
// output matches.
func (o *tour) run(t *testing.T, b block) {
	t.Helper()
	if !b.shown {
		o.give(t, b.line, b.commands)
		return
	}
	commands, output := b.comparison(t)
	want := o.translate(output)
	eventually(t, tourLimit, fmt.Sprintf("the commands of line %d print what the page says", b.line), func(context.Context) error {
		// Run the commands in a subshell, so that a failure does not end the page's shell. They may
		// succeed on a later attempt.
		said := len(o.err.String())
		if got := o.give(t, b.line, "(\n"+commands+") || true\n"); got != want {
			return fmt.Errorf("%s\nprints\n%s\nand not\n%s\nwith the errors\n%s", o.translate(commands), got, want, o.err.String()[said:])
		}
		return nil
	})
}

// give sends commands to the shell, and returns their output.
func (o *tour) give(t *testing.T, line int, commands string) string {
	t.Helper()
	before := len(o.out.String())
	end := fmt.Sprintf("end of the block of line %d", line)
	if _, err := io.WriteString(o.in, o.translate(commands)+"\necho\necho "+end+"\n"); err != nil {
		t.Fatalf("line %d: %v\n%s", line, err, o.err)
	}
	var output string
	eventually(t, tourLimit, fmt.Sprintf("the commands of line %d end", line), func(context.Context) error {
		var ended bool
		output, ended = strings.CutSuffix(o.out.String()[before:], "\n"+end+"\n")
		if ended {
			return nil
		}
		select {
		case <-o.ended:
			t.Fatalf("line %d: a command failed:\n%s", line, o.err)
		default:
		}
		return fmt.Errorf("standard error so far: %s", o.err)
	})
	// Add a final newline if the output lacks one, as that of curl can, because the page's expected
	// output ends in one.
	if output != "" && !strings.HasSuffix(output, "\n") {
		output += "\n"
	}
	return output
}
