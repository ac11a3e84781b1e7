package e2e

// This file creates and checks the records that tie data to a host: a server's addresses, and the boot IDs of TTL reports.
// Release 0.10 added most of them.

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// These are the server ports of the recorded server before and after it moved to a new address.
const (
	portBeforeMove = 11446
	portAfterMove  = 11447
)

// originalText is part of the error that a server reports if it runs on a copied data directory and
// finds the original server running.
var originalText = "running at " + recordedAddress(portBeforeMove)

// outdatedText is part of the error that a server reports if it starts on its old host and finds
// that it has moved to another host.
const outdatedText = "with the same node ID and newer data"

func recordedAddress(port int) string { return fmt.Sprint("127.0.0.1:", port) }

func serverPortFlag(port int) string { return fmt.Sprint("-server-port=", port) }

// recordedHosts describes the server that was copied and moved.
type recordedHosts struct {
	// Moved is the time that the server has recorded for its move.
	Moved time.Time `json:"moved"`
	// Fork is the server's last log index before its move. Recordings have it since release 0.11,
	// as they do the data of the old host.
	Fork uint64 `json:"fork,omitempty"`
}

// recordHosts records four data directories: an original server, a copy of it that has found the
// original running, the server after a move to another address, and the data left on its old host.
func recordHosts(t *testing.T, binary, folder string) *recordedHosts {
	t.Helper()
	s, original := recordedSettings(t, recordedMoving, true), filepath.Join(folder, "original.tar.gz")
	p := launchBinary(t, binary, s, serverPortFlag(portBeforeMove))
	expectPorts(t, p, "consul.service.consul.", portBeforeMove) // the cluster has an ID
	packData(t, p, original)

	p = launchBinary(t, binary, s, serverPortFlag(portBeforeMove))
	p.AwaitLeader(t)
	clone := unpackedSettings(t, original, recordedMoving, true)
	expectFailure(t, launchBinary(t, binary, clone), originalText)
	packDirectory(t, clone, filepath.Join(folder, "clone.tar.gz"))
	p.Kill(t)

	p = launchBinary(t, binary, s, serverPortFlag(portAfterMove))
	moves := awaitMove(t, s, recordedAddress(portBeforeMove))
	old := unpackedSettings(t, original, recordedMoving, true)
	expectFailure(t, launchBinary(t, binary, old, serverPortFlag(portBeforeMove), fmt.Sprint("-retry-join=127.0.0.1:", s.Ports.LAN)), outdatedText)
	packDirectory(t, old, filepath.Join(folder, "outdated.tar.gz"))
	packData(t, p, filepath.Join(folder, "moved.tar.gz"))
	return &recordedHosts{Moved: moves[recordedAddress(portBeforeMove)], Fork: firstFork(t, s)}
}

// firstFork returns the log index that a server has recorded for its first move, or zero.
func firstFork(t *testing.T, s *proctest.Config) uint64 {
	t.Helper()
	var forks map[string]uint64
	if err := json.Unmarshal([]byte(readPage(t, filepath.Join(s.DataDir(), "raft", "forks.json"))), &forks); err != nil {
		t.Fatal(err)
	}
	return forks[recordedAddress(portBeforeMove)]
}

// awaitMove waits until a server has recorded its move from an address, and returns the times of all its moves.
func awaitMove(t *testing.T, s *proctest.Config, from string) (moves map[string]time.Time) {
	t.Helper()
	eventually(t, settleLimit, "the server records its move from "+from, func(context.Context) error {
		text, err := os.ReadFile(filepath.Join(s.DataDir(), "raft", "moves.json"))
		if err != nil {
			return err
		}
		if err := json.Unmarshal(text, &moves); err != nil || moves[from].IsZero() {
			return fmt.Errorf("it has %s: %v", text, err)
		}
		return nil
	})
	return moves
}

func (h *recordedHosts) openMoves(t *testing.T, folder string) {
	data := func(file string) *proctest.Config {
		return unpackedSettings(t, filepath.Join(folder, file), recordedMoving, true)
	}
	expectFailure(t, launch(t, data("clone.tar.gz")), originalText) // although the original is not running

	// The recorded move is too old to make a server stop, so the test moves the server again. The
	// server must keep its record of the earlier move.
	moved := data("moved.tar.gz")
	p := startServer(t, moved)
	if got := awaitMove(t, moved, recordedAddress(portAfterMove))[recordedAddress(portBeforeMove)]; !got.Equal(h.Moved) {
		t.Errorf("the first move has the time %v, and had %v", got, h.Moved)
	}
	p.Kill(t)
	if got := firstFork(t, moved); got != h.Fork {
		t.Errorf("the first move has the index %d, and had %d", got, h.Fork)
	}
	if h.Fork != 0 {
		expectFailure(t, launch(t, data("outdated.tar.gz"), serverPortFlag(portBeforeMove)), outdatedText)
	}

	// Start the original server, and then a copy of its data. The copy must stop, although it can
	// find the original only through the address in the recorded data.
	startServer(t, data("original.tar.gz"), serverPortFlag(portBeforeMove))
	expectFailure(t, launch(t, data("original.tar.gz")), originalText)
}

// currentBoot returns this host's boot ID, or "" if it has none.
func currentBoot() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(id))
}

var bootField = regexp.MustCompile(`"Boot":"[^"]+"`)

// replaceBoot replaces the boot ID in the saved check results that have one.
func replaceBoot(t *testing.T, s *proctest.Config, id string) {
	t.Helper()
	dir := filepath.Join(s.DataDir(), "checks", "state")
	files, _ := os.ReadDir(dir) // not every data directory has one
	for _, file := range files {
		path := filepath.Join(dir, file.Name())
		text := bootField.ReplaceAllLiteralString(readPage(t, path), fmt.Sprintf(`"Boot":%q`, id))
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// openAfterReboot starts an agent on the TTL check results that [recordChecks] saved, as if the
// host had rebooted since. The agent must restore only the failing result and that of the node's check.
func openAfterReboot(t *testing.T, folder string) {
	if currentBoot() == "" {
		t.Skip("this host has no boot ID")
	}
	s := unpackedSettings(t, filepath.Join(folder, "checks.tar.gz"), recordedClient, false)
	replaceBoot(t, s, "an earlier boot")
	p := launch(t, s, configuredChecks("876000h"))
	for id, output := range map[string]string{"passes": "", "ttl": "", "fails": "said fail"} {
		if c := expectStatus(t, p, id, api.HealthCritical); !strings.Contains(c.Output, output) {
			t.Errorf("check %s has the output %q, want %q", id, c.Output, output)
		}
	}
	expectStatus(t, p, "warns", api.HealthWarning)
}
