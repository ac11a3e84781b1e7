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
	"github.com/muster-sd/muster/agent/datadir"
	"github.com/muster-sd/muster/agent/errno"
)

// probeHost examines the agent's files, and what they name. File operations cannot be canceled, so a disk that
// hangs keeps one goroutine. It reports whether a probe has timed out.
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

// probeSystem examines the operating system and the agent's instances. Those can be slow to read, because a registration
// holds their lock while it writes to the disk, so a timeout is a gap, not a fault.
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

func systemTimedOut() []Fault { return []Fault{{Kind: kindUnexamined.code}} }

// probeConfig compares the configuration files with the settings in effect, and returns those of the next start.
func (p *Prober) probeConfig() (next *config.Config, faults []Fault) {
	running := p.Running()
	isStream := func(path string) bool { // it cannot be read twice
		info, err := os.Stat(path)
		return err == nil && !info.Mode().IsRegular()
	}
	if p.Load == nil || (len(running.Files) == 0 && !running.HasTemplates()) || slices.ContainsFunc(running.Files, isStream) {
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

// onlyAtStart reports whether a running member has no use for a new value of a key.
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
		below, _ := os.ReadDir(p.Dir.Raft()) // the directory itself is tested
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
	case errno.Is(err, syscall.ENOSPC), errno.Is(err, syscall.EDQUOT):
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

// writeProbe writes and removes a file. After a crash, the next start removes it like an unfinished snapshot.
func writeProbe(dir string, sync bool) error {
	file, err := os.CreateTemp(dir, datadir.ArchivePattern)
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
