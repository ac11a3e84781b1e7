package doctor

import (
	"encoding/binary"
	"fmt"
	"os"
	"runtime"
	"syscall"
	"testing"
)

func TestBackupDropIns(t *testing.T) {
	const run = "ExecStart=\nExecStart=/usr/bin/muster snapshot agent -retain=${RETAIN} \\\n -local-path"
	for name, c := range map[string]struct {
		dropIn, state string
		want          []string
	}{
		"unwritable":    {run + "=/locked", "", []string{"backup-storage"}},
		"cannot create": {"Environment=\"TO=/locked/a/b\"\n" + run + " ${TO}", "", []string{"backup-storage"}},
		"sandbox":       {run + "=/tmp/a", "", []string{"backup-storage"}},
		"writable":      {run + "=/open/a", "", nil},
		"another user":  {"User=root\n" + run + "=/locked", "", []string{"backup-unknown"}},
		"script":        {"ExecStart=/bin/backup", "", []string{"backup-unknown"}},
		"failed script": {"ExecStart=/bin/backup", "failed", []string{"backup-old"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			write(t, "."+activeUnit+"muster.service", "")
			write(t, "etc/systemd/system/muster-backup.service.d/a.conf", c.dropIn)
			for dir, mode := range map[string]os.FileMode{".": 0o755, "locked": 0o555, "open": 0o777} {
				must(t, os.MkdirAll(dir, mode))
				must(t, os.Chmod(dir, mode))
			}
			if os.Getuid() == 0 { // access(2) tests the thread's real user
				runtime.LockOSThread() // the thread ends with the test
				if _, _, errno := syscall.RawSyscall(syscall.SYS_SETRESUID, 1, 0, 0); errno != 0 {
					t.Skip("cannot act as an ordinary user:", errno)
				}
			}
			job := findBackupJob(".", packageDataDir, func() (string, string) { return "active", c.state })
			expectFaults(t, job.probe(), c.want...)
			if got, want := new(Prober).backupFails(job) == 1, c.want != nil && c.want[0] != "backup-unknown"; got != want {
				t.Errorf("the gauge is %t", got)
			}
		})
	}
}

func TestBackupAddress(t *testing.T) {
	root := t.TempDir()
	write(t, root+"/proc/net/tcp", fmt.Sprintf("heading\n0: %08X:%04X 00000000:0000 0A\n", binary.NativeEndian.Uint32([]byte{127, 0, 0, 1}), 8500))
	for address, want := range map[string][]string{"": nil, "unix:///a": nil, "https://localhost:8501": {"backup-address"}} {
		write(t, root+backupEnvironment, "MUSTER_HTTP_ADDR="+address)
		job := backupJob{dir: root, backupUnit: hostFiles(root).backupUnit()}
		expectFaults(t, job.probeAddress(hostFiles(root).network()), want...)
	}
}
