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

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
)

// Paths that the systemd units in Muster's Linux package use.
const (
	packageDataDir    = "/var/lib/muster"
	backupDir         = "/var/lib/muster-backup"
	backupEnvironment = "/etc/muster.d/backup/environment"
	enabledTimer      = "/etc/systemd/system/timers.target.wants/muster-backup.timer"
	// activeUnit is a path prefix. Followed by the name of a systemd service, it names a symbolic
	// link that exists while the service is active.
	activeUnit = "/run/systemd/units/invocation:"
)

// backupJob describes the backup job that Muster's Linux package installs on this host. The zero
// value means that the host has no such job.
type backupJob struct {
	// stateDir is the unit's state directory, which exists once the job has run. dir is the
	// directory in which the job stores its snapshots.
	stateDir, dir string
	backupUnit
	scheduled, running, failed bool
}

// findBackupJob looks for the packaged backup job in the file system at root. It returns the zero
// value unless the agent is the packaged service, and the job's timer is enabled or its environment
// file exists. states returns the systemd states of the job's timer and service.
func findBackupJob(root, dataDir string, states func() (timer, service string)) backupJob {
	exists := hostFiles(root).exists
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

// backupUnitStates asks systemd for the states of the backup job's timer and service. Both states
// are empty if systemd does not respond, as on a host without D-Bus.
func backupUnitStates() (timer, service string) {
	ctx, cancel := context.WithTimeout(context.Background(), linkTimeout/4)
	defer cancel()
	command := exec.CommandContext(ctx, "systemctl", "is-active", "muster-backup.timer", "muster-backup.service")
	// Clear the environment, so that systemctl does not use the agent's systemd notification
	// socket.
	command.Env = []string{}
	// The error is ignored, because the exit status says nothing that the output does not.
	out, _ := command.Output()
	timer, service, _ = strings.Cut(strings.TrimSpace(string(out)), "\n")
	return timer, service
}

// probe returns the faults of the backup job that its unit states, directory and snapshot files
// show.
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

// unusableDir returns the error that the job's next run would get when it writes to its snapshot
// directory. It returns nil if the directory is usable or cannot be tested.
func (j backupJob) unusableDir() error {
	if j.custom || (j.dir == j.stateDir && !thisHost.exists(j.dir)) { // systemd creates a missing stateDir
		return nil
	}
	for _, hidden := range []string{"/home/", "/root/", "/usr/", "/etc/", "/boot/", "/tmp/", "/var/tmp/"} {
		if strings.HasPrefix(j.path+"/", hidden) {
			return fmt.Errorf("the sandbox of muster-backup.service rejects or discards files in %s", j.path)
		}
	}
	dir := j.dir
	// The job creates missing directories, so test the nearest ancestor that exists.
	for !thisHost.exists(dir) && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
	}
	// Only a permission error counts. The directory can be read-only in the agent's own systemd
	// sandbox although the job can write to it.
	if err := mayWrite(dir); errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("muster-backup.service writes to %s: %w", j.path, err)
	}
	if free, total := diskSpace(dir); total > 0 && free < probeFileBytes {
		return fmt.Errorf("the disk of %s is full", j.path)
	}
	return nil
}

// probeCustom is like probeSnapshots for a customized job, whose snapshots may be invisible to the
// agent. If that could explain a fault, it reports only that the state of the backups is unknown.
func (j backupJob) probeCustom() []Fault {
	faults := j.probeSnapshots()
	if visible, _ := fs.Glob(os.DirFS(j.dir), "*.snap"); len(faults) > 0 && (j.redirected || len(visible) == 0) {
		return []Fault{{Kind: kindBackupUnknown.code}}
	}
	return faults
}

// probeSnapshots examines the snapshot files of a job that has run. It returns a fault if there are
// none, if the newest one is too old, or if the disk has no space for another.
func (j backupJob) probeSnapshots() []Fault {
	entries, err := os.ReadDir(j.dir)
	// The job may not have run since its directory was changed, so also look in the default
	// directory.
	if len(entries) == 0 && (err == nil || errors.Is(err, fs.ErrNotExist)) {
		entries, err = os.ReadDir(j.stateDir)
	}
	var saves []time.Time
	size := int64(probeFileBytes)
	for _, entry := range entries { // oldest first, because the file names sort by time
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

// probeAddress returns a fault if the job is configured to call the API at a port of this host on
// which nothing listens.
func (j backupJob) probeAddress(n hostNetwork) []Fault {
	address := cmp.Or(j.variable("HTTP_ADDR"), "127.0.0.1:8500")
	at, err := netip.ParseAddrPort(strings.NewReplacer("http://", "", "https://", "", "localhost", "127.0.0.1").Replace(address))
	if j.dir == "" || j.custom || j.partial || err != nil || n.bound == nil || !n.isOwn(at.Addr()) || n.listens(at.Addr(), int(at.Port())) {
		return nil
	}
	return faultf(kindBackupAddress, "%s", address)
}

// probeBackupToken returns a fault if the backup job's ACL token is invalid or lacks acl:write.
// untested is set if the token could not be resolved in time.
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

// intervals returns the shortest and the longest interval between consecutive times. The times must
// be sorted.
func intervals(times []time.Time) (shortest, longest time.Duration) {
	for i := 1; i < len(times); i++ {
		gap := times[i].Sub(times[i-1])
		if longest = max(longest, gap); i == 1 || gap < shortest {
			shortest = gap
		}
	}
	return shortest, longest
}

// checkSaves warns if snapshots used to be saved through the API at regular intervals, but no agent
// has served one for more than two intervals. This detects the failure of backup jobs other than
// the packaged one.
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
		f.add(apitype.Finding{Kind: kindBackupsStopped.code, Node: node,
			Summary: fmt.Sprintf("Backups have stopped: snapshots were saved through %s every %v, but the latest is %v old.", node, period.Round(time.Second), slices.Min(ages).Round(time.Second)),
			Fix:     "Check the backup job and its token. Save a snapshot now.", Command: "muster snapshot save FILE"})
	}
}
