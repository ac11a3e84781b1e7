package doctor

import (
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/agent/local/localtest"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/sys/vfs/vfstest"
)

func TestStalledLogsAreNamed(t *testing.T) {
	var stalled []string
	p := &Prober{StalledLogs: func() []string { return stalled }}
	if faults := p.probeLogs(); len(faults) > 0 {
		t.Errorf("without a stall: %+v", faults)
	}
	stalled = []string{"standard output", "log_file"}
	if faults := p.probeLogs(); len(faults) != 1 || faults[0].Kind != kindLogStalled.code || !strings.Contains(faults[0].Detail, "standard output and log_file") {
		t.Errorf("during a stall: %+v", faults)
	}
}

func TestWaitingRegistrationNamesTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		resume := make(chan struct{})
		defer close(resume)
		disk, agent := new(vfstest.Disk), localtest.Agent{}
		registry, err := local.New(local.Config{
			Node: catalog.Node{Name: "n"}, DataDir: t.TempDir(), Disk: disk, Logger: slog.New(slog.DiscardHandler),
			Pool: agent, Cluster: agent, Memory: agent, Metrics: agent,
		})
		if err != nil {
			t.Fatal(err)
		}
		disk.Before = func(string) error { <-resume; return io.ErrShortWrite }
		p := &Prober{Local: registry}
		go registry.AddService(t.Context(), mvcc.WriteOptions{}, check.Registration{Service: catalog.Service{Name: "web"}}, false)
		time.Sleep(linkTimeout)
		if faults := p.probeDiskWait(nil); len(faults) > 0 {
			t.Errorf("after a short wait: %+v", faults)
		}
		time.Sleep(time.Second)
		if faults := p.probeDiskWait(nil); len(faults) != 1 || faults[0].Kind != kindDiskSlow.code {
			t.Errorf("after a long wait: %+v", faults)
		}
		if faults := p.probeDiskWait(filesTimedOut()); len(faults) > 0 {
			t.Errorf("the disk is reported twice: %+v", faults)
		}
	})
}
