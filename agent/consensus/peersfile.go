package consensus

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/muster-sd/muster/agent/consensus/internal/storage"
	"github.com/muster-sd/muster/internal/sys/vfs"
	"github.com/muster-sd/muster/internal/text/charset"
	"github.com/muster-sd/muster/internal/text/jsonfault"
)

const (
	// PeersFile is the name of the file that requests a recovery. If it is in the Raft directory
	// when the node is opened, this server becomes the cluster's only voter. The file must not list
	// any other server.
	PeersFile = "peers.json"
	// peersInfo is the name of a file in the Raft directory that explains PeersFile to operators.
	peersInfo = "peers.info"
	// maxPeersBytes is the size limit of a peers file.
	maxPeersBytes = 1 << 20
	// maxPeers is how many servers a peers file may name. More voters than a
	// handful make a cluster slower, not safer.
	maxPeers = 1000
)

// aboutPeers is the content of the peersInfo file.
const aboutPeers = `A cluster that has permanently lost its quorum cannot elect a leader.
If a quorum of the voters can be started with their data, start them instead.
Otherwise stop all remaining servers, back up their data directories, and run

    muster operator raft recover DIR...

It finds the newest log, and prints the steps. With -write, it creates peers.json
in this directory on that server. The file lists the surviving servers,
including this one:

    [
      {"id": "adf4238a-882b-9ddc-4a9d-5b6758e4159e", "address": "10.1.0.1:8300", "non_voter": false}
    ]

"id" is the node ID, from the file node-id in the server's data directory.
"address" is accepted for compatibility and ignored: servers discover each
other's addresses. "non_voter" is optional.

The file is applied once and then removed. Every entry in this server's log is
treated as committed; entries that only the lost servers had are lost.
The server cancels the recovery if it finds a cluster with a leader.

If the file lists several servers, put the same file on each of them. They wait
for each other, the one with the newest log recovers, and the others join it. A
server that the file omits can join again only without its old raft directory.
`

// peersEntry is a server in a peers file.
type peersEntry struct {
	ID       string `json:"id"`
	Address  string `json:"address"`
	NonVoter bool   `json:"non_voter"`
}

// ReadPeersFile returns the servers that a peers file lists. An error names the file and describes
// the problem.
func ReadPeersFile(path string) ([]Peer, error) {
	data, err := storage.ReadFile(path, maxPeersBytes)
	if err != nil {
		return nil, fmt.Errorf("cannot read the peers file: %w", err)
	}
	peers, err := parsePeers(data)
	if err != nil {
		return nil, fmt.Errorf("cannot use the peers file %s: %w", path, err)
	}
	return peers, nil
}

// parsePeers reads the text of a peers file.
func parsePeers(data []byte) ([]Peer, error) {
	data, err := charset.Decode(data)
	if err != nil {
		return nil, err
	}
	var raw []json.RawMessage
	if err := json.Unmarshal(data, &raw); err != nil {
		return nil, fmt.Errorf("it is not a JSON array of servers: %w", jsonfault.Explain(err, data))
	}
	if len(raw) > maxPeers {
		return nil, fmt.Errorf("it lists %d servers, the limit is %d", len(raw), maxPeers)
	}
	peers := make([]Peer, 0, len(raw))
	for i, text := range raw {
		var entry peersEntry
		decoder := json.NewDecoder(bytes.NewReader(text))
		decoder.DisallowUnknownFields()
		if err := decoder.Decode(&entry); err != nil {
			return nil, fmt.Errorf(`entry %d is not an object like {"id": …, "address": …, "non_voter": false}: %w`, i+1, jsonfault.Explain(err, text))
		}
		if entry.ID == "" {
			return nil, fmt.Errorf("entry %d (address %q) has no id: set it to the server's node ID", i+1, entry.Address)
		}
		peers = append(peers, Peer{ID: entry.ID, Voter: !entry.NonVoter})
	}
	return peers, checkPeers(peers)
}

// checkPeers returns an error unless peers is a valid Raft configuration, with unique IDs and at
// least one voter.
func checkPeers(peers []Peer) error {
	seen := make(map[string]bool)
	voters := 0
	for _, peer := range peers {
		switch {
		case peer.ID == "":
			return errors.New("it has a server without an ID")
		case seen[peer.ID]:
			return fmt.Errorf("it names server %q twice", peer.ID)
		}
		seen[peer.ID] = true
		if peer.Voter {
			voters++
		}
	}
	if voters == 0 {
		return errors.New("it lists no voter")
	}
	return nil
}

// explainPeers writes the peersInfo file into dir, if that file is missing or has the text of
// another release.
func explainPeers(dir string) error {
	text, err := os.ReadFile(filepath.Join(dir, peersInfo))
	if errors.Is(err, os.ErrNotExist) || (err == nil && string(text) != aboutPeers) {
		err = vfs.Replace(vfs.OS{}, filepath.Join(dir, peersInfo), []byte(aboutPeers))
	}
	if err != nil {
		return fmt.Errorf("cannot write %s: %w", filepath.Join(dir, peersInfo), err)
	}
	return nil
}
