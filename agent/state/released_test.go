package state

import (
	"slices"
	"testing"

	"github.com/muster-sd/muster/internal/version"
)

// protocolKinds are the kinds of commands and rows that one protocol version introduced.
type protocolKinds struct{ commands, rows []byte }

// latestRelease is the release whose protocol is the last of releasedProtocols.
const latestRelease = "0.18.0"

// releasedProtocols is indexed by protocol version. Only a release adds an entry, and no entry ever changes.
var releasedProtocols = []protocolKinds{
	0: {rows: []byte{1, 16, 17, 18, 48, 49, 50, 64, 65}}, // the first rows declare no version
	1: {commands: []byte{1, 2, 16, 17, 18, 19, 20, 21, 48, 49}},
	2: {commands: []byte{3, 132}},
	3: {
		commands: []byte{80, 81, 82, 83, 84, 85, 86, 87, 88, 89, 90, 91, 92, 93, 94},
		rows:     []byte{80, 81, 82, 83, 84, 85},
	},
	4: {commands: []byte{22, 23, 50, 96, 97, 98, 100, 112, 113, 114}, rows: []byte{19, 51, 96, 97, 112, 113}},
	5: {},
	6: {
		commands: []byte{
			8, 9, 10, 24, 32, 33, 34, 35, 36, 37, 40, 41, 42, 43, 44, 45, 46, 47, 55, 56, 57, 70, 71, 72, 76, 77,
			101, 102, 103, 104,
		},
		rows: []byte{8, 9, 32, 33, 34, 40, 41, 42, 55, 76},
	},
	7:  {commands: []byte{5, 6, 7, 25, 26, 27, 28}, rows: []byte{2, 3}},
	8:  {commands: []byte{73, 74}},
	9:  {commands: []byte{29, 58, 60, 61, 62, 63, 64, 65, 66, 67, 68, 69, 75}, rows: []byte{4, 56, 60, 61, 62, 63}},
	10: {commands: []byte{30}, rows: []byte{5}},
	11: {commands: []byte{78, 79}, rows: []byte{78}},
	12: {},
	13: {},
	14: {rows: []byte{86}},
}

// declaredKinds returns the kinds whose declarations name the given protocol version.
func declaredKinds(protocol int) (kinds protocolKinds) {
	for _, c := range schema.commands.all {
		if c.need.Version == protocol {
			kinds.commands = append(kinds.commands, c.kind)
		}
	}
	for _, r := range schema.rows.all {
		if r.need.Version == protocol {
			kinds.rows = append(kinds.rows, r.kind)
		}
	}
	return kinds
}

// requireReleasedKinds ends the test if a released protocol has gained or lost a command or a row.
func requireReleasedKinds(t *testing.T) {
	t.Helper()
	compare := func(what string, protocol int, declared, released []byte) {
		for _, kind := range declared {
			if !slices.Contains(released, kind) {
				t.Errorf("%s %d has since: %d, but that protocol was released without it, and its servers stop at an "+
					"unknown kind. Declare a constant with the value %d in needs.go, use it for since, and set "+
					"ProtocolVersion to %[4]d.", what, kind, protocol, len(releasedProtocols))
			}
		}
		for _, kind := range released {
			if !slices.Contains(declared, kind) {
				t.Errorf("%s %d was released with since: %d; restore that declaration", what, kind, protocol)
			}
		}
	}
	for protocol, released := range releasedProtocols {
		declared := declaredKinds(protocol)
		compare("command", protocol, declared.commands, released.commands)
		compare("row", protocol, declared.rows, released.rows)
	}
	if t.Failed() {
		t.FailNow()
	}
}

func TestReleasedProtocolsKeepTheirKinds(t *testing.T) { requireReleasedKinds(t) }

// Each release must add its protocol to releasedProtocols. Otherwise later changes could still add
// commands or rows to a protocol that has been released.
func TestReleasedProtocolsIncludeTheLatestRelease(t *testing.T) {
	if version.Muster == latestRelease {
		return
	}
	for protocol := len(releasedProtocols); protocol <= ProtocolVersion; protocol++ {
		t.Errorf("add protocol %d to releasedProtocols: %+v", protocol, declaredKinds(protocol))
	}
	t.Errorf("set latestRelease to %q", version.Muster)
}
