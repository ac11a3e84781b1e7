package resolvercmd

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
)

// change describes replacing the content of the file at path. The content "" stands for a file that
// does not exist.
type change struct {
	path, from, to string
	// pending is true if an interrupted run may have written the file without running the commands
	// that activate it.
	pending bool
}

func (c change) needed() bool { return c.from != c.to || c.pending }

// marker returns the path of a file that exists from before the change is written until it is
// activated. The marker is in /run, because a reboot activates the change and also empties /run.
//
// Suppose that -undo is killed just after it has rewritten Docker's configuration. Docker then
// still uses the DNS listener for containers, although its configuration no longer says so. The
// marker tells the next run to restart Docker before it removes that listener.
func (c change) marker() string { return "/run/muster-pending-" + path.Base(c.path) }

// load reads the file's current content into c.from, and sets c.pending if an interrupted run has
// left its marker.
func (c *change) load(h host) error {
	content, err := h.read(c.path)
	marker, markerErr := h.read(c.marker())
	c.from, c.pending = content, marker != ""
	return errors.Join(err, markerErr)
}

// commands returns the command lines to run before and after the file is changed.
func (c change) commands(dockerActive bool) (before, after []string) {
	switch {
	case c.path == unitPath && c.from == "" && c.to == "":
		return nil, []string{"systemctl daemon-reload"}
	case c.path == unitPath && c.to == "":
		return []string{"systemctl disable --now " + unitName}, []string{"systemctl daemon-reload"}
	case c.path == unitPath:
		return nil, []string{"systemctl enable " + unitName, "systemctl restart " + unitName} // enable also does a daemon-reload
	case c.path == stubPath:
		return nil, []string{"systemctl restart systemd-resolved"}
	case dockerActive:
		// Reset systemd's start counter first, because Docker's unit allows only three starts per
		// minute.
		return nil, []string{"systemctl reset-failed docker", "systemctl restart docker"}
	}
	return nil, nil
}

// plan holds the changes of one run.
type plan struct {
	unit, stub, docker change
	dockerActive       bool
	made               []change
}

// plan reads the current files and computes the changes. It reports all problems that can be
// detected before anything is changed.
func (r *runner) plan(ctx context.Context) (p *plan, err error) {
	p = &plan{unit: change{path: unitPath}, stub: change{path: stubPath}, docker: change{path: dockerPath}}
	if !r.undo {
		p.unit.to = unitFile(r.agent, r.domain)
	}
	if err = p.unit.load(r.host); err != nil || (!r.docker && !r.undo) {
		return p, err
	}
	if !r.undo {
		p.stub.to = stubFile
	}
	for _, c := range []*change{&p.stub, &p.docker} {
		if err := c.load(r.host); err != nil {
			return nil, err
		}
	}
	p.docker.to, err = dockerFile(p.docker.from, !r.undo)
	if err != nil {
		return nil, err
	}
	p.dockerActive = p.docker.needed() && r.isActive(ctx, "docker")
	if !p.dockerActive || r.restartDocker || r.dryRun {
		return p, nil
	}
	out, err := r.run(ctx, "docker --host=unix:///run/docker.sock ps --quiet")
	if running := len(strings.Fields(out)); running > 0 {
		err = fmt.Errorf("the change requires a restart of Docker, which stops its containers (%d running); pass -restart-docker to allow that", running)
	}
	return p, err
}

func (r *runner) install(ctx context.Context) error {
	if !r.isActive(ctx, "systemd-resolved") {
		return errors.New("systemd-resolved is not running; for other resolvers, see docs/guides/dns.md#forwarding-to-muster")
	}
	if err := r.checkAgent(ctx); err != nil {
		return err
	}
	p, err := r.plan(ctx)
	if err != nil {
		return err
	}
	// Even if the files are up to date, the unit may be disabled or not working. In that case,
	// activate the files again.
	_, disabled := r.run(ctx, "systemctl is-enabled "+unitName)
	repair := !p.unit.needed() && (disabled != nil || !r.isActive(ctx, unitName) || (!p.stub.needed() && r.compare(ctx) != nil))
	if err = r.apply(ctx, p, repair, p.unit, p.stub); err == nil {
		err = r.verify(ctx)
	}
	if err == nil { // point Docker at the DNS address only after it is verified
		err = r.apply(ctx, p, false, p.docker)
	}
	return r.revertAfter(ctx, p, err)
}

// remove implements -undo. Unlike install, it does not revert its changes after a failure, because
// reverting could point Docker at a DNS address that no longer exists.
func (r *runner) remove(ctx context.Context) error {
	p, err := r.plan(ctx)
	if err != nil {
		return err
	}
	if err := r.apply(ctx, p, false, p.docker, p.stub, p.unit); err != nil {
		return fmt.Errorf("the removal is incomplete and must be repeated: %w", err)
	}
	return nil
}

// revertAfter restores the previous content of all changed files if failure is not nil. It returns
// failure, joined with any errors from restoring them.
func (r *runner) revertAfter(ctx context.Context, p *plan, failure error) error {
	if failure == nil || len(p.made) == 0 {
		return failure
	}
	fmt.Fprintln(r.out, "Reverting the changes")
	for _, c := range slices.Backward(p.made) {
		if err := r.apply(context.WithoutCancel(ctx), p, false, change{path: c.path, from: c.to, to: c.from}); err != nil {
			failure = errors.Join(failure, fmt.Errorf("cannot revert %s: %w", c.path, err))
			if content, err := r.read(c.path); err != nil || content != c.from {
				break // stop: this file still relies on the earlier changes
			}
		}
	}
	return failure
}

// apply prints and makes the given changes. If repair is true, it also runs the activation commands
// for files that are already up to date.
func (r *runner) apply(ctx context.Context, p *plan, repair bool, changes ...change) error {
	for _, c := range changes {
		if !c.needed() && (!repair || c.to == "") {
			continue
		}
		if err := r.applyOne(ctx, p, c); err != nil {
			return err
		}
	}
	return nil
}

func (r *runner) applyOne(ctx context.Context, p *plan, c change) error {
	before, after := c.commands(p.dockerActive)
	if err := r.execute(ctx, before); err != nil {
		return err
	}
	r.print(c)
	if r.dryRun {
		return r.execute(ctx, after)
	}
	if err := r.write(c.marker(), header); err != nil {
		return err
	}
	if c.from != c.to {
		if err := r.write(c.path, c.to); err != nil {
			return err
		}
		p.made = append(p.made, c)
	}
	if err := r.execute(ctx, after); err != nil {
		return err
	}
	return r.write(c.marker(), "")
}

func (r *runner) execute(ctx context.Context, lines []string) error {
	for _, line := range lines {
		fmt.Fprintln(r.out, "==> Run", line)
		if r.dryRun {
			continue
		}
		if _, err := r.run(ctx, line); err != nil {
			return err
		}
	}
	return nil
}

func (r *runner) print(c change) {
	switch {
	case c.from == c.to:
	case c.to == "":
		fmt.Fprintln(r.out, "==> Remove", c.path)
	case c.path == dockerPath: // print only "dns": other settings may hold a proxy password
		_, servers, _ := parseDockerFile(c.to)
		fmt.Fprintf(r.out, "==> Set \"dns\" to %q in %s\n", servers, c.path)
	default:
		fmt.Fprintln(r.out, "==> Write", c.path)
		for line := range strings.Lines(c.to) {
			fmt.Fprint(r.out, "    ", line)
		}
	}
}
