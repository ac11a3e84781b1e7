package config

import (
	"strings"
	"testing"
)

func TestRestartSignal(t *testing.T) {
	for _, c := range []struct {
		signal, hcl                      string
		interruptLeaves, terminateLeaves bool
	}{
		{"", "", true, true},
		{"SIGINT", "", false, true},
		{"SIGINT", "server = true", false, false},
		{"SIGINT", "leave_on_terminate = false", false, false},
		{"SIGINT", "leave_on_terminate = true", true, true},
		{"SIGINT", "server = true leave_on_terminate = true", true, true},
		{"SIGINT", "skip_leave_on_interrupt = false", true, true},
		{"SIGINT", "skip_leave_on_interrupt = true leave_on_terminate = true", false, true},
	} {
		t.Setenv(envRestartSignal, c.signal)
		got, err := Load(Sources{HCL: []string{`bind_addr = "127.0.0.1" data_dir = "data"`, c.hcl}, env: readEnvironment()})
		if err != nil {
			t.Fatal(err)
		}
		if got.SkipLeaveOnInterrupt == c.interruptLeaves || got.LeaveOnTerminate != c.terminateLeaves {
			t.Errorf("%+v: got %t, %t", c, !got.SkipLeaveOnInterrupt, got.LeaveOnTerminate)
		}
	}
	if _, err := Load(Sources{Dev: true, env: environment{restartSignal: "SIGHUP"}}); err == nil || !strings.Contains(err.Error(), envRestartSignal) {
		t.Errorf("with another signal: got %v", err)
	}
}
