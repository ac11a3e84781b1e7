package clustercmd

import (
	"bytes"
	"cmp"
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

// capture collects debug data from an agent into a directory.
type capture struct {
	connection *cli.Connection
	dir        string
	duration   time.Duration
	interval   time.Duration

	abort   context.CancelFunc
	mu      sync.Mutex
	missing []string // warnings about unavailable data
	failed  error    // the first write error
}

// capturedOnce lists the files that are captured only once, at the start.
var capturedOnce = []struct{ target, file, path string }{
	{"agent", "agent.json", "/v1/agent/self"},
	{"host", "host.json", "/v1/agent/host"},
	{"members", "members.json", "/v1/agent/members?segment=_all"},
	{"members", "listpeers.json", "/v1/operator/raft/configuration?stale"},
}

// debugTargets returns the valid values of -capture.
func debugTargets() []string { return []string{"agent", "host", "logs", "members", "metrics", "pprof"} }

// run captures the data for targets until c.duration has passed or ctx is canceled. Cancellation is
// not an error.
func (c *capture) run(ctx context.Context, streams cli.Streams, targets []string) error {
	ctx, c.abort = context.WithCancel(ctx)
	defer c.abort()
	// Only the log stream and the sampling loop end with this context. The other requests use ctx,
	// so that they can finish after the deadline.
	watching, cancel := context.WithTimeout(ctx, c.duration)
	defer cancel()
	for _, one := range capturedOnce {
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
		tasks.Go(func() { c.followLog(watching) })
	}
	if slices.Contains(targets, "pprof") {
		tasks.Go(func() { c.profile(ctx, "profile.prof", "/debug/pprof/profile", c.interval) })
		tasks.Go(func() { c.profile(ctx, "trace.out", "/debug/pprof/trace", traceTime) })
	}
	ticker := time.NewTicker(c.interval)
	defer ticker.Stop()
	for watching.Err() == nil {
		c.sample(ctx, targets)
		select {
		case <-watching.Done():
		case <-ticker.C:
		}
	}
	tasks.Wait()
	end()
	if c.failed != nil { // a write error also caused the warnings, so report only it
		return c.failed
	}
	for _, text := range c.missing {
		fmt.Fprintf(streams.Err, "Warning: %s\n", text)
	}
	return nil
}

// sample captures the data that is sampled at each interval.
func (c *capture) sample(ctx context.Context, targets []string) {
	if slices.Contains(targets, "metrics") {
		c.save(ctx, "metrics.json", "/v1/agent/metrics", 0)
	}
	if slices.Contains(targets, "pprof") {
		at := fileTime(time.Now())
		c.save(ctx, filepath.Join(at, "heap.prof"), "/debug/pprof/heap", 0)
		c.save(ctx, filepath.Join(at, "goroutine.prof"), "/debug/pprof/goroutine", 0)
	}
}

// profile captures a runtime profile that the agent records for the duration takes.
func (c *capture) profile(ctx context.Context, file, path string, takes time.Duration) {
	c.save(ctx, file, path+"?seconds="+strconv.Itoa(int(takes.Seconds())), takes)
}

// followLog captures the log until ctx is canceled.
func (c *capture) followLog(ctx context.Context) {
	log, err := c.connection.Open(ctx, "/v1/agent/monitor", url.Values{"loglevel": {"debug"}})
	if err == nil {
		log.IdleTimeout = 0 // an idle agent logs nothing
		err = c.write("consul.log", log)
	}
	if ctx.Err() == nil {
		c.noteMissing("consul.log", err)
	}
}

// save requests path from the agent, and appends the response to file. takes is the expected
// duration of the request.
func (c *capture) save(ctx context.Context, file, path string, takes time.Duration) {
	path, query, _ := strings.Cut(path, "?")
	parameters, err := url.ParseQuery(query)
	if err != nil {
		c.noteMissing(file, err)
		return
	}
	body, err := c.connection.OpenSlow(ctx, path, parameters, takes)
	if err == nil {
		err = c.write(file, body)
	}
	c.noteMissing(file, err)
}

// write appends a response body to the file with the given name. It returns only errors from
// reading the body. An error from writing the file aborts the whole capture instead.
func (c *capture) write(name string, body io.ReadCloser) error {
	defer body.Close()
	path := filepath.Join(c.dir, name)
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
	_, err = io.Copy(to, io.LimitReader(body, maxDebugFile))
	if err == nil && to.N == maxDebugFile {
		err = fmt.Errorf("truncated at the limit of %d bytes", int64(maxDebugFile))
	}
	if filepath.Ext(name) == ".json" {
		_, _ = to.Write([]byte("\n")) // one response per line
	}
	if failed := errors.Join(to.Err, file.Close()); failed != nil {
		c.fail(failed)
		return nil
	}
	return err
}

// fail aborts the capture after a write error.
func (c *capture) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failed = cmp.Or(c.failed, cli.Cause(err))
	c.abort()
}

// noteMissing records a warning for a missing or incomplete file.
func (c *capture) noteMissing(name string, err error) {
	if err == nil {
		return
	}
	message := strings.TrimSpace(err.Error())
	text := fmt.Sprintf("%s is missing or incomplete: %s", name, message)
	switch {
	case errors.Is(err, context.Canceled):
		text = name + " is missing or incomplete: the command was interrupted"
	case strings.HasSuffix(name, ".prof") || name == "trace.out":
		if status, _ := errors.AsType[api.StatusError](err); status.Code == http.StatusNotFound {
			text = "profiles are unavailable: the agent needs enable_debug = true or ACLs enabled"
		} else {
			text = "profiles are missing: " + message
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Contains(c.missing, text) {
		c.missing = append(c.missing, text)
	}
}

// debugIndex describes the contents of an archive.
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
	return os.WriteFile(filepath.Join(c.dir, "index.json"), text.Bytes(), 0o600)
}
