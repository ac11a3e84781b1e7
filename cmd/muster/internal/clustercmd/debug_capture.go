package clustercmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// capture collects what an agent tells for a while, in files of a folder.
type capture struct {
	connection *cli.Connection
	folder     string
	duration   time.Duration
	interval   time.Duration

	giveUp  context.CancelFunc
	mu      sync.Mutex
	missing []string // what could not be had, and why
	failed  error    // why something could not be saved
}

// once are the files that have what an agent is at the beginning, by what they belong to.
var once = []struct{ target, file, path string }{
	{"agent", "agent.json", "/v1/agent/self"},
	{"host", "host.json", "/v1/agent/host"},
	{"members", "members.json", "/v1/agent/members?segment=_all"},
	{"members", "listpeers.json", "/v1/operator/raft/configuration?stale"},
}

// debugTargets are what can be collected.
func debugTargets() []string { return []string{"agent", "host", "logs", "members", "metrics", "pprof"} }

// all collects targets until the time is over or ctx ends, which is no error.
func (c *capture) all(ctx context.Context, streams cli.Streams, targets []string) error {
	ctx, c.giveUp = context.WithCancel(ctx)
	defer c.giveUp()
	// What is under way when the time is over comes to its end.
	watching, cancel := context.WithTimeout(ctx, c.duration)
	defer cancel()
	for _, one := range once {
		if slices.Contains(targets, one.target) {
			c.save(ctx, one.file, one.path, 0)
		}
	}
	began := time.Now()
	end := streams.Progress(func() string {
		return fmt.Sprintf("%s of %s", time.Since(began).Round(time.Second), c.duration)
	})
	var tasks sync.WaitGroup
	if slices.Contains(targets, "logs") {
		tasks.Go(func() { c.follow(watching) })
	}
	if slices.Contains(targets, "pprof") {
		tasks.Go(func() { c.profile(ctx, "profile.prof", "/debug/pprof/profile", c.interval) })
		tasks.Go(func() { c.profile(ctx, "trace.out", "/debug/pprof/trace", traceTime) })
	}
	ticker := time.NewTicker(c.interval)
	defer ticker.Stop()
	for watching.Err() == nil {
		c.look(ctx, targets)
		select {
		case <-watching.Done():
		case <-ticker.C:
		}
	}
	tasks.Wait()
	end()
	if c.failed != nil { // which ended all else
		return c.failed
	}
	for _, text := range c.missing {
		fmt.Fprintf(streams.Err, "Warning: %s\n", text)
	}
	return nil
}

// look saves what changes all the time.
func (c *capture) look(ctx context.Context, targets []string) {
	if slices.Contains(targets, "metrics") {
		c.save(ctx, "metrics.json", "/v1/agent/metrics", 0)
	}
	if slices.Contains(targets, "pprof") {
		at := fileTime(time.Now())
		c.save(ctx, filepath.Join(at, "heap.prof"), "/debug/pprof/heap", 0)
		c.save(ctx, filepath.Join(at, "goroutine.prof"), "/debug/pprof/goroutine", 0)
	}
}

// profile saves what the runtime measures for a while.
func (c *capture) profile(ctx context.Context, file, path string, takes time.Duration) {
	c.save(ctx, file, path+"?seconds="+strconv.Itoa(int(takes.Seconds())), takes)
}

// follow saves what is logged until ctx ends.
func (c *capture) follow(ctx context.Context) {
	log, err := c.connection.Open(ctx, "/v1/agent/monitor", url.Values{"loglevel": {"debug"}})
	if err == nil {
		log.IdleTimeout = 0 // an idle agent logs nothing
		err = c.write("consul.log", log)
	}
	if ctx.Err() == nil {
		c.miss("consul.log", err)
	}
}

// save adds an answer, which the agent needs some time for, to a file.
func (c *capture) save(ctx context.Context, file, path string, takes time.Duration) {
	path, query, _ := strings.Cut(path, "?")
	parameters, err := url.ParseQuery(query)
	if err != nil {
		c.miss(file, err)
		return
	}
	answer, err := c.connection.OpenSlow(ctx, path, parameters, takes)
	if err == nil {
		err = c.write(file, answer)
	}
	c.miss(file, err)
}

// write adds an answer to a file. What it returns is what is wrong with the answer.
func (c *capture) write(name string, answer io.ReadCloser) error {
	defer answer.Close()
	path := filepath.Join(c.folder, name)
	err := os.MkdirAll(filepath.Dir(path), 0o700)
	if err != nil {
		c.fail(err)
		return nil
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		c.fail(err)
		return nil
	}
	to := &cli.CountingWriter{W: file}
	_, err = io.Copy(to, io.LimitReader(answer, maxDebugFile))
	if err == nil && to.N == maxDebugFile {
		err = fmt.Errorf("it ends after the limit of %d bytes", int64(maxDebugFile))
	}
	if filepath.Ext(name) == ".json" {
		_, _ = to.Write([]byte("\n")) // the next answer begins on a line of its own
	}
	if failed := errors.Join(to.Err, file.Close()); failed != nil {
		c.fail(failed)
		return nil
	}
	return err
}

// fail ends everything, since what was collected cannot be kept.
func (c *capture) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failed == nil {
		c.failed = cli.Cause(err)
	}
	c.giveUp()
}

// miss notes what is not whole, and why.
func (c *capture) miss(name string, err error) {
	if err == nil {
		return
	}
	said := strings.TrimSpace(err.Error())
	text := fmt.Sprintf("%s is missing or not whole: %s", name, said)
	var status api.StatusError
	switch {
	case errors.Is(err, context.Canceled):
		text = name + " is missing or not whole: the command was interrupted"
	case strings.HasSuffix(name, ".prof") || name == "trace.out":
		if errors.As(err, &status) && status.Code == http.StatusNotFound {
			text = "the agent gives no profiles: its configuration must have enable_debug = true, or control access"
		} else {
			text = "profiles are missing: " + said
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Contains(c.missing, text) {
		c.missing = append(c.missing, text)
	}
}

// debugIndex says what is in an archive.
type debugIndex struct {
	Version      int
	AgentVersion string
	Interval     string
	Duration     string
	Targets      []string
	Missing      []string `json:",omitempty"`
}

func (c *capture) index(version string, targets []string) error {
	var text bytes.Buffer
	err := cli.PrintJSON(&text, debugIndex{Version: 1, AgentVersion: version, Interval: c.interval.String(), Duration: c.duration.String(), Targets: targets, Missing: c.missing})
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(c.folder, "index.json"), text.Bytes(), 0o600)
}
