package doctor

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/process/datadir"
	"github.com/muster-sd/muster/internal/sys/errno"
)

// probeHost examines the agent's configuration files, data directory, TLS files and backup job. It
// then tests the backup token and the retry_join addresses in those files. unfinished is set if a
// probe timed out.
//
// File operations cannot be canceled, so a hanging disk blocks the goroutine that reads the files.
// At most one such goroutine runs at a time.
func (p *Prober) probeHost(ctx context.Context) (_ []Fault, unfinished bool) {
	if !p.reading.CompareAndSwap(false, true) {
		return filesTimedOut(), true
	}
	var (
		faults []Fault
		next   *config.Config
		job    backupJob
		done   = make(chan struct{})
	)
	go func() {
		defer close(done)
		defer p.reading.Store(false)
		next, faults = p.probeConfig()
		job = findBackupJob("/", p.Started.DataDir, backupUnitStates)
		faults = slices.Concat(faults, p.probeDataDir(), faultOf(kindCertFiles, p.Certs.CheckFiles()), job.probe())
	}()
	select {
	case <-done:
		token, untested := p.probeBackupToken(ctx, job)
		return slices.Concat(faults, token, p.probeJoinList(ctx, next.RetryJoin)), untested
	case <-ctx.Done():
		return filesTimedOut(), true
	}
}

// probeSystem examines the operating system and the instances that are registered with the agent.
// unfinished is set if it timed out.
//
// A timeout is reported only as a note, because it does not show which part of the host is slow.
func (p *Prober) probeSystem(ctx context.Context) (_ []Fault, unfinished bool) {
	if !p.inspecting.CompareAndSwap(false, true) {
		return systemTimedOut(), true
	}
	result := make(chan []Fault, 1)
	go func() {
		var faults []Fault
		var network hostNetwork
		if p.OnHost {
			network = thisHost.network()
			faults = findBackupJob("/", p.Started.DataDir, func() (_, _ string) { return "", "" }).probeAddress(network)
			faults = slices.Concat(faults, thisHost.probeProcess(p.Started.DataDir), thisHost.probeResources(),
				thisHost.probeResolver(network), thisHost.probeForwarders(network, p.Started.Domain))
		}
		faults = append(faults, p.probeInstances(ctx, network)...)
		p.inspecting.Store(false)
		result <- faults
	}()
	select {
	case faults := <-result:
		return faults, ctx.Err() != nil
	case <-ctx.Done():
		return systemTimedOut(), true
	}
}

func filesTimedOut() []Fault {
	return faultf(kindDiskSlow, "reading its configuration and writing a file took more than %v", linkTimeout)
}

// probeDiskWait reports a change of registrations that has been waiting for the disk for too long.
// [Prober.probeHost] can miss such a disk, because its test file is not synced. found holds the
// faults that probeHost has returned.
func (p *Prober) probeDiskWait(found []Fault) []Fault {
	wait := p.Local.DiskWait()
	if wait <= linkTimeout || slices.ContainsFunc(found, func(f Fault) bool { return f.Kind == kindDiskSlow.code }) {
		return nil
	}
	return faultf(kindDiskSlow, "registrations and deregistrations have been waiting for the disk for %v", wait.Round(time.Second))
}

// probeLogs reports the log destinations that have stalled.
func (p *Prober) probeLogs() []Fault {
	names := p.StalledLogs()
	if len(names) == 0 {
		return nil
	}
	return faultf(kindLogStalled, "lines are waiting for %s", strings.Join(names, " and "))
}

func systemTimedOut() []Fault { return []Fault{{Kind: kindUnexamined.code}} }

// probeConfig loads the configuration files again, and reports errors in them and changes that the
// agent has not applied. next is the configuration that the agent would use after a restart, or the
// running configuration if the files cannot be loaded.
func (p *Prober) probeConfig() (next *config.Config, faults []Fault) {
	running := p.Running.Load()
	isStream := func(path string) bool { // a pipe or device cannot be read a second time
		info, err := os.Stat(path)
		return err == nil && !info.Mode().IsRegular()
	}
	if (len(running.Files) == 0 && !running.HasTemplates()) || slices.ContainsFunc(running.Files, isStream) {
		return running, nil
	}
	next, err := p.Load()
	if err != nil {
		return running, faultOf(kindConfigInvalid, err)
	}
	pending := config.Compare(p.Started, running, next)
	for kind, changes := range map[*kind][]config.Change{kindConfigReload: pending.Applied, kindConfigRestart: pending.Restart} {
		var texts []string
		for _, c := range changes {
			if !onlyAtStart(c.Key) {
				texts = append(texts, c.String())
			}
		}
		if texts != nil {
			faults = append(faults, faultf(kind, "%s", strings.Join(texts, "; "))...)
		}
	}
	for _, text := range next.Warnings {
		if kind := next.WarningKind(text); kind != "" {
			faults = append(faults, Fault{Kind: string(kind), Detail: text})
		}
	}
	return next, faults
}

// onlyAtStart reports whether a configuration key matters only when an agent first joins or forms a
// cluster. A running member needs no reload or restart when such a key changes.
func onlyAtStart(key string) bool {
	return key == "encrypt" || key == "retry_join" || key == "bootstrap_expect" || strings.HasPrefix(key, "acl.tokens.initial_")
}

func (p *Prober) probeDataDir() []Fault {
	if p.Dir == nil {
		return nil
	}
	root := p.Dir.Path()
	if p.Dir.Vanished() {
		return faultf(kindDataGone, "%s", root)
	}
	began := time.Now()
	err := writeProbe(root, p.Started.Server)
	took := time.Since(began)
	dirs := []string{filepath.Join(root, "services"), filepath.Join(root, "checks")}
	if p.Started.Server && !p.Started.Dev {
		dirs = append(dirs, p.Dir.Raft())
		// The error can be ignored, because the loop below tests the Raft directory itself.
		below, _ := os.ReadDir(p.Dir.Raft())
		for _, entry := range below {
			if entry.IsDir() {
				dirs = append(dirs, filepath.Join(p.Dir.Raft(), entry.Name()))
			}
		}
	}
	for _, dir := range dirs {
		if err == nil {
			err = mayWrite(dir)
		}
	}
	switch free, total := diskSpace(root); {
	case errors.Is(err, errno.DiskFull), errors.Is(err, syscall.EDQUOT):
		return faultOf(kindDiskFull, err)
	case err != nil:
		return faultOf(kindUnwritable, err)
	case free < min(lowDiskBytes, total/100*(100-fullPercent)):
		return faultf(kindDiskLow, "%d of %d MiB are free for %s", free>>20, total>>20, root)
	case !p.Started.Server && p.Dir.HasServer():
		return faultf(kindFormerServer, "%s", p.Dir.Raft())
	case p.Started.Server && took > slowSync:
		return faultf(kindSyncSlow, "a synced write to %s took %v", root, took.Round(time.Millisecond))
	case p.Started.Server && !p.Started.AdvertiseAddr.IsLoopback() && (inMemory(root) || strings.HasPrefix(root, "/tmp/")):
		return faultf(kindVolatile, "%s", root)
	}
	return nil
}

// writeProbe tests a directory by writing and removing a small file. The file is named like an
// unfinished snapshot file, so that the agent's next start removes it if a crash leaves it behind.
func writeProbe(dir string, sync bool) error {
	file, err := os.CreateTemp(dir, datadir.SnapshotFilePattern)
	if err != nil {
		return err
	}
	if _, err = file.Write(make([]byte, probeFileBytes)); err == nil && sync {
		err = file.Sync()
	}
	return errors.Join(err, file.Close(), os.Remove(file.Name()))
}

func probeOpenFiles(server bool) []Fault {
	switch open, limit := openFiles(); {
	case limit == 0:
	case open+spareFiles >= limit:
		return faultf(kindFilesOut, "%d of %d are in use", open, limit)
	case open*100 >= limit*fullPercent, limit < minOpenFiles, server && limit == minOpenFiles:
		return faultf(kindFilesLow, "%d of %d are in use", open, limit)
	}
	return nil
}
