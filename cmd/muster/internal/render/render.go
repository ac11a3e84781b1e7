// Package render keeps a file up to date with a template of keys and service instances, for
// "muster template".
//
// The work is done in rounds, which never overlap. A round renders the template, writes the file,
// runs the check and runs the command. Each query that the template has used then has a blocking
// query of its own, whose changes start the next round.
//
// The agent takes the index of a blocking query as proof that the client has applied that result,
// and "muster drain -wait" relies on that proof. [dependency] therefore sends a new index only after
// a round has succeeded.
package render

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"strings"
	"text/template"
	"time"

	"github.com/muster-sd/muster/agent/watch"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

// Agent is the source of a template's data.
type Agent struct {
	Get watch.Get
	// Datacenter applies to the queries that name none. Empty means the agent's own.
	Datacenter string
	// StaleKeys lets any server answer the queries of keys. Services are always read that way.
	StaleKeys bool
	// Timeout limits a request that does not block, which then fails with ErrTimeout.
	Timeout     time.Duration
	ErrTimeout  error
	Credentials Credentials
}

// Credentials describes the token with which an [Agent] is queried.
type Credentials interface {
	// Tokenless reports whether the requests have no token, although ACLs deny by default.
	Tokenless() bool
}

// Template is a parsed template with the results of its queries. Its methods must not be called
// concurrently.
type Template struct {
	parsed *template.Template
	data   *dependencies
	log    *onceLog
	last   *round // the last round that rendered the whole template
}

// Parse parses the text of the file with the given name. print receives warnings, and the errors
// that [Template.Keep] survives.
func Parse(name, text string, agent Agent, print func(message string)) (*Template, error) {
	log := &onceLog{print: print}
	data := newDependencies(agent, log)
	parsed, err := template.New(name).Option("missingkey=zero").Funcs((&round{}).functions()).Parse(text)
	// Package template has no type for this error.
	if err != nil && strings.Contains(err.Error(), `function "`) {
		err = fmt.Errorf(`%w; "muster template -h" lists the functions. For any others, use consul-template, which works with Muster`, err)
	}
	return &Template{parsed, data, log, &round{}}, err
}

// Render returns the template's output for the latest data.
func (t *Template) Render(ctx context.Context) ([]byte, error) {
	t.data.beginRound()
	var out bytes.Buffer
	r := &round{ctx: ctx, data: t.data, log: t.log, hosts: map[string]netip.Addr{}, lastHosts: t.last.hosts}
	if err := t.parsed.Funcs(r.functions()).Execute(&out, nil); err != nil {
		// The file of an earlier process may list services that come after the missing key. Unless they
		// are queried too, the agent confirms their drains without this process.
		if r.missedKey {
			_ = t.parsed.Execute(io.Discard, nil)
		}
		return nil, err
	}
	t.last = r
	if t.data.agent.Credentials.Tokenless() && t.data.onlyEmptyLists() {
		return nil, errors.New("all results are empty, and ACLs may be the reason: the requests have no token. Pass one with -token-file")
	}
	return out.Bytes(), nil
}

// Destination is the file that a template keeps up to date.
type Destination struct {
	Path string
	// Check validates the file in its place, and Reload tells its reader about the new content.
	Check, Reload func(context.Context) error

	// loaded is set while the reader is known to have the content of the file.
	loaded bool
	// rejected is set if the file was created here, and has never passed the check.
	rejected bool
}

// Apply writes content to the file, and runs the check and the reload. It does nothing if the reader
// already has that content. If the check fails, Apply puts the previous file back.
func (d *Destination) Apply(ctx context.Context, content []byte) error {
	if place, err := atomicfile.Find(d.Path); err == nil && place.Stream { // reading a pipe would block
		return fmt.Errorf("%s is not a regular file; to print the result, omit DESTINATION", d.Path)
	}
	previous, err := os.ReadFile(d.Path)
	missing := errors.Is(err, fs.ErrNotExist)
	if err != nil && !missing {
		return err
	}
	changes := missing || !bytes.Equal(previous, content)
	if !changes && d.loaded {
		return nil
	}
	if changes {
		if err := atomicfile.Update(d.Path, content); err != nil {
			return err
		}
	}
	if err := d.Check(ctx); err != nil {
		// A first file stays, because the check may also cover the file of another template. If both
		// templates removed their files, neither check could ever pass.
		if d.rejected = d.rejected || missing; d.rejected || !changes {
			return err
		}
		if failed := atomicfile.Update(d.Path, previous); failed != nil {
			d.loaded = false
			return fmt.Errorf("%w, and the previous file cannot be put back: %w", err, failed)
		}
		return fmt.Errorf("%w; the previous file is back", err)
	}
	err = d.Reload(ctx)
	d.loaded, d.rejected = err == nil, false
	return err
}

// Keep updates the destination until ctx is canceled. It gathers the changes that arrive within wait
// after the first one. A failed round is logged and repeated.
func (t *Template) Keep(ctx context.Context, d *Destination, wait time.Duration) {
	defer t.data.stop()
	t.data.follows = true
	for failures := 0; ; {
		content, err := t.Render(ctx)
		t.data.dropAbandoned()
		if err == nil {
			err = d.Apply(ctx, content)
		}
		var retry <-chan time.Time
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			t.log.once(roundFailed, causeOf(err), fmt.Sprintf("Error: %s is not up to date, and will be retried: %v", d.Path, err))
			retry = time.After(backoff.After(failures, firstRetry, maxRetry))
			failures++
		default:
			t.data.acknowledge()
			t.log.resolved(roundFailed, d.Path+" is up to date again.")
			if failures = 0; t.last.unresolved {
				retry = time.After(maxRetry)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-retry:
		case <-t.data.changed:
			if !backoff.Sleep(ctx, wait) {
				return
			}
		}
	}
}
