package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/catalog/acl"
)

// Paths of the package's systemd units.
const (
	packageDataDir    = "/var/lib/muster"
	backupDir         = "/var/lib/muster-backup"
	backupEnvironment = "/etc/muster.d/backup/environment"
	enabledTimer      = "/etc/systemd/system/timers.target.wants/muster-backup.timer"
	// activeUnit and the name of a service form a symbolic link that exists while it is active.
	activeUnit = "/run/systemd/units/invocation:"
)

// backupJob is the package's backup job on this host. The zero value means that there is none.
type backupJob struct {
	// stateDir exists once the job has run. dir receives the snapshots.
	stateDir, dir string
	backupUnit
	scheduled, running, failed bool
}

// findBackupJob looks for the job below root. It exists if it is scheduled or configured.
func findBackupJob(root, dataDir string, states func() (timer, service string)) backupJob {
	exists := func(path string) bool {
		_, err := os.Lstat(filepath.Join(root, path))
		return err == nil
	}
	if dataDir != packageDataDir || !exists(activeUnit+"muster.service") {
		return backupJob{}
	}
	timer, service := states()
	job := backupJob{
		stateDir: filepath.Join(root, backupDir), scheduled: timer == "active" || (timer == "" && exists(enabledTimer)),
		running: service != "failed" && exists(activeUnit+"muster-backup.service"), failed: service == "failed",
	}
	if _, err := os.Stat(filepath.Join(root, backupEnvironment)); errors.Is(err, fs.ErrNotExist) && !job.scheduled {
		return backupJob{}
	}
	job.backupUnit = hostFiles(root).backupUnit()
	job.dir = filepath.Join(root, job.path)
	return job
}

// backupUnitStates asks systemd about the job. The states are empty if it does not respond, as on a host without D-Bus.
func backupUnitStates() (timer, service string) {
	ctx, cancel := context.WithTimeout(context.Background(), linkTimeout/4)
	defer cancel()
	command := exec.CommandContext(ctx, "systemctl", "is-active", "muster-backup.timer", "muster-backup.service")
	command.Env = []string{}   // it must not use the agent's notification socket
	out, _ := command.Output() // the exit status only repeats the output
	timer, service, _ = strings.Cut(strings.TrimSpace(string(out)), "\n")
	return timer, service
}

// probe judges the job by its files.
func (j backupJob) probe() []Fault {
	if j.dir == "" {
		return nil
	}
	var faults []Fault
	if !j.scheduled {
		faults = []Fault{{Kind: kindBackupTimer.code}}
	}
	switch err := j.unusableDir(); {
	case err != nil:
		return append(faults, faultOf(kindBackupStorage, err)...)
	case j.failed:
		return append(faults, faultf(kindBackupOld, "the last run of muster-backup.service failed")...)
	case j.custom && !j.running:
		return append(faults, j.probeCustom()...)
	case j.running, !thisHost.exists(j.stateDir):
		return faults
	}
	return append(faults, j.probeSnapshots()...)
}

// unusableDir returns the error that the next run would have with its directory.
func (j backupJob) unusableDir() error {
	if j.custom || (j.dir == j.stateDir && !thisHost.exists(j.dir)) { // systemd creates it
		return nil
	}
	for _, hidden := range []string{"/home/", "/root/", "/usr/", "/etc/", "/boot/", "/tmp/", "/var/tmp/"} {
		if strings.HasPrefix(j.path+"/", hidden) {
			return fmt.Errorf("the sandbox of muster-backup.service rejects or discards files in %s", j.path)
		}
	}
	dir := j.dir
	for !thisHost.exists(dir) && dir != filepath.Dir(dir) { // the job creates the rest
		dir = filepath.Dir(dir)
	}
	if err := mayWrite(dir); errors.Is(err, fs.ErrPermission) { // the agent's sandbox may make it read-only
		return fmt.Errorf("muster-backup.service writes to %s: %w", j.path, err)
	}
	if free, total := diskSpace(dir); total > 0 && free < probeFileBytes {
		return fmt.Errorf("the disk of %s is full", j.path)
	}
	return nil
}

// probeCustom judges a job whose snapshots the agent may be unable to see.
func (j backupJob) probeCustom() []Fault {
	faults := j.probeSnapshots()
	if visible, _ := fs.Glob(os.DirFS(j.dir), "*.snap"); len(faults) > 0 && (j.redirected || len(visible) == 0) {
		return []Fault{{Kind: kindBackupUnknown.code}}
	}
	return faults
}

// probeSnapshots judges the results of a job that has run.
func (j backupJob) probeSnapshots() []Fault {
	entries, err := os.ReadDir(j.dir)
	if len(entries) == 0 && (err == nil || errors.Is(err, fs.ErrNotExist)) { // it may not have run since the directory was changed
		entries, err = os.ReadDir(j.stateDir)
	}
	var saves []time.Time
	size := int64(probeFileBytes)
	for _, entry := range entries { // the names sort by time
		if info, err := entry.Info(); err == nil && filepath.Ext(entry.Name()) == ".snap" {
			saves, size = append(saves, info.ModTime()), info.Size()
		}
	}
	slices.SortFunc(saves, time.Time.Compare)
	switch free, total := diskSpace(j.dir); {
	case err != nil:
		return faultOf(kindBackupStorage, err)
	case total > 0 && free < size:
		return faultf(kindBackupStorage, "the disk of %s is full", j.dir)
	case len(saves) == 0:
		return faultf(kindBackupOld, "the job has run, but %s has no snapshot", j.dir)
	}
	_, longest := intervals(saves[max(len(saves)-minSaves, 0):])
	if age := time.Since(saves[len(saves)-1]); age > 2*min(max(longest, time.Hour), 24*time.Hour) {
		return faultf(kindBackupOld, "the newest snapshot in %s is %v old", j.dir, age.Round(time.Minute))
	}
	return nil
}

// probeAddress finds a job that calls an unused port of this host.
func (j backupJob) probeAddress(n hostNetwork) []Fault {
	address := cmp.Or(j.variable("HTTP_ADDR"), "127.0.0.1:8500")
	at, err := netip.ParseAddrPort(strings.NewReplacer("http://", "", "https://", "", "localhost", "127.0.0.1").Replace(address))
	if j.dir == "" || j.custom || j.partial || err != nil || n.bound == nil || !n.isOwn(at.Addr()) || n.listens(at.Addr(), int(at.Port())) {
		return nil
	}
	return faultf(kindBackupAddress, "%s", address)
}

// probeBackupToken tests the job's token, and reports whether that has timed out.
func (p *Prober) probeBackupToken(ctx context.Context, job backupJob) (_ []Fault, untested bool) {
	if p.Access == nil || p.Tokens == nil || job.dir == "" || job.partial || job.variable("HTTP_TOKEN_FILE") != "" {
		return nil, false
	}
	ctx, cancel := context.WithTimeout(ctx, backupTokenTimeout)
	defer cancel()
	caller, invalid := resolve(ctx, p.Access, cmp.Or(job.variable("HTTP_TOKEN"), p.Tokens.Default()))
	if invalid || lacks(caller, acl.ACL, "", acl.Write) {
		return []Fault{{Kind: kindBackupToken.code}}, false
	}
	return nil, caller == nil
}

// intervals returns the extremes of the intervals between sorted times.
func intervals(times []time.Time) (shortest, longest time.Duration) {
	for i := 1; i < len(times); i++ {
		gap := times[i].Sub(times[i-1])
		if longest = max(longest, gap); i == 1 || gap < shortest {
			shortest = gap
		}
	}
	return shortest, longest
}

// checkSaves covers other schedulers: it warns if snapshots were saved regularly, and no agent has served one since.
func (f *findings) checkSaves(reports []Report) {
	var node string
	var ages []time.Duration
	var period time.Duration
	for _, r := range reports {
		if len(r.Saves) > 0 {
			ages = append(ages, r.Now.Sub(r.Saves[len(r.Saves)-1]))
		}
		if shortest, longest := intervals(r.Saves); len(r.Saves) >= minSaves && shortest >= time.Second && longest < shortest*3/2 && longest > period {
			node, period = r.Node, longest
		}
	}
	if period > 0 && slices.Min(ages) > 2*period && (period >= minSchedule || slices.Min(ages) < incidentWindow) {
		f.add(api.Finding{Kind: kindBackupsStopped.code, Node: node,
			Summary: fmt.Sprintf("Backups have stopped: snapshots were saved through %s every %v, but the latest is %v old.", node, period.Round(time.Second), slices.Min(ages).Round(time.Second)),
			Fix:     "Check the backup job and its token. Save a snapshot now.", Command: "muster snapshot save FILE"})
	}
}
