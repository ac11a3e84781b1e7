package resolvercmd

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
)

// change replaces the content of a file. An absent file has the content "".
type change struct {
	path, from, to string
	// pending is set if an interrupted run may have changed the file without putting it into effect.
	pending bool
}

func (c change) needed() bool { return c.from != c.to || c.pending }

// marker names the file that exists while the change is pending. A reboot applies the change and empties /run.
func (c change) marker() string { return "/run/muster-pending-" + path.Base(c.path) }

// load reads the current state of the file.
func (c *change) load(h host) error {
	content, err := h.read(c.path)
	marker, markerErr := h.read(c.marker())
	c.from, c.pending = content, marker != ""
	return errors.Join(err, markerErr)
}

// commands returns what must run before and after the file changes.
func (c change) commands(dockerActive bool) (before, after []string) {
	switch {
	case c.path == unitPath && c.from == "" && c.to == "":
		return nil, []string{"systemctl daemon-reload"}
	case c.path == unitPath && c.to == "":
		return []string{"systemctl disable --now " + unitName}, []string{"systemctl daemon-reload"}
	case c.path == unitPath:
		return nil, []string{"systemctl enable " + unitName, "systemctl restart " + unitName} // enable reloads the units
	case c.path == stubPath:
		return nil, []string{"systemctl restart systemd-resolved"}
	case dockerActive:
		// Docker's unit allows only three starts per minute.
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

// plan reads the current files, and rejects what it can before anything changes.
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
		return errors.New("systemd-resolved is not running; for other resolvers, see docs/dns.md#forwarding-to-muster")
	}
	if err := r.checkAgent(ctx); err != nil {
		return err
	}
	p, err := r.plan(ctx)
	if err != nil {
		return err
	}
	// Files that are already in place may not be in effect.
	_, disabled := r.run(ctx, "systemctl is-enabled "+unitName)
	repair := !p.unit.needed() && (disabled != nil || !r.isActive(ctx, unitName) || (!p.stub.needed() && r.compare(ctx) != nil))
	if err = r.apply(ctx, p, repair, p.unit, p.stub); err == nil {
		err = r.verify(ctx)
	}
	if err == nil { // Docker gets the address only once it works
		err = r.apply(ctx, p, false, p.docker)
	}
	return r.revertAfter(ctx, p, err)
}

// remove reverts nothing after a failure, because that could give Docker an address that is already gone.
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

// revertAfter restores the files that have changed if failure is not nil.
func (r *runner) revertAfter(ctx context.Context, p *plan, failure error) error {
	if failure == nil || len(p.made) == 0 {
		return failure
	}
	fmt.Fprintln(r.out, "Reverting the changes")
	for _, c := range slices.Backward(p.made) {
		if err := r.apply(context.WithoutCancel(ctx), p, false, change{path: c.path, from: c.to, to: c.from}); err != nil {
			failure = errors.Join(failure, fmt.Errorf("cannot revert %s: %w", c.path, err))
			if content, err := r.read(c.path); err != nil || content != c.from {
				break // the file still depends on the earlier changes
			}
		}
	}
	return failure
}

// apply prints and makes changes. With repair, it also activates files that are up to date.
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
	case c.path == dockerPath: // its other settings can contain a proxy's password
		_, servers, _ := parseDockerFile(c.to)
		fmt.Fprintf(r.out, "==> Set \"dns\" to %q in %s\n", servers, c.path)
	default:
		fmt.Fprintln(r.out, "==> Write", c.path)
		for line := range strings.Lines(c.to) {
			fmt.Fprint(r.out, "    ", line)
		}
	}
}
