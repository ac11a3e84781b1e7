package gossip

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

// snapshotMagic is the prefix of a member snapshot file. The rest of the first line is the checksum
// of the JSON on the second line.
const snapshotMagic = "muster gossip 1 "

// snapshotFile is the content of the member snapshot file, from which an agent restores its member
// list after a restart.
type snapshotFile struct {
	Left    bool             `json:"left"`
	Saved   time.Time        `json:"saved"`
	Clock   uint64           `json:"clock"`
	Members []snapshotMember `json:"members"`
	// Reaped lists failed servers that are no longer members, but are still searched for.
	Reaped []snapshotMember `json:"reaped,omitempty"`
	// Name and ID are those of the member that wrote the file, for [SavedNames].
	Name string `json:"name,omitempty"`
	ID   string `json:"id,omitempty"`
	// Home has the cluster tags of the last cluster that a client agent belonged to. Releases up to
	// 0.8 ignore the field.
	Home map[string]string `json:"home,omitempty"`
}

type snapshotMember struct {
	Name    string         `json:"name"`
	Address netip.AddrPort `json:"address"`
	Meta    []byte         `json:"meta"`
	Status  Status         `json:"status"`
	Since   time.Time      `json:"since"`
	LeaveAt uint64         `json:"leave_at,omitempty"`
	AliveAt uint64         `json:"alive_at,omitempty"`
	Flags   byte           `json:"flags,omitempty"`
}

func (r *record) saved() snapshotMember {
	return snapshotMember{
		Name: r.name, Address: r.addrPort(), Meta: r.raw, Status: r.status, Since: r.since,
		LeaveAt: r.leaveAt, AliveAt: r.aliveAt, Flags: r.flags,
	}
}

func (s *snapshotFile) encode() ([]byte, error) {
	body, err := json.Marshal(s)
	if err != nil {
		return nil, err
	}
	return append(fmt.Appendf(nil, "%s%08x\n", snapshotMagic, crc32.ChecksumIEEE(body)), body...), nil
}

// decodeSnapshot decodes and validates the output of [snapshotFile.encode].
func decodeSnapshot(b []byte) (*snapshotFile, error) {
	head, body, ok := bytes.Cut(b, []byte("\n"))
	if !ok || !bytes.HasPrefix(head, []byte(snapshotMagic)) {
		return nil, errors.New("not a gossip member snapshot")
	}
	if want := fmt.Sprintf("%s%08x", snapshotMagic, crc32.ChecksumIEEE(body)); want != string(head) {
		return nil, errors.New("checksum mismatch")
	}
	var s snapshotFile
	if err := json.Unmarshal(body, &s); err != nil {
		return nil, err
	}
	if len(s.Members) > maxMembers {
		return nil, fmt.Errorf("the file lists %d members; the limit is %d", len(s.Members), maxMembers)
	}
	if s.Clock >= maxTime {
		return nil, fmt.Errorf("logical time %d is out of range", s.Clock)
	}
	return &s, nil
}

// readSnapshot reads a member snapshot file. It returns nil and no error if the file does not
// exist.
func readSnapshot(path string) (*snapshotFile, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxSnapshot+1))
	if err != nil {
		return nil, err
	}
	if len(b) > maxSnapshot {
		return nil, fmt.Errorf("the file exceeds the limit of %d bytes", maxSnapshot)
	}
	return decodeSnapshot(b)
}

// SavedNames returns the node names in the file at [Config.SnapshotPath] by node ID. It returns
// nil if the file is missing or unreadable.
func SavedNames(path string) map[string]string {
	s, _ := readSnapshot(path)
	if s == nil {
		return nil
	}
	names := map[string]string{}
	for _, m := range s.Members {
		// A renamed node is listed under both its former and its current name. Prefer the entry
		// that is alive.
		if meta, err := decodeMeta(m.Meta); err == nil && (m.Status == Alive || names[meta.tags["id"]] == "") {
			names[meta.tags["id"]] = m.Name
		}
	}
	if s.ID != "" {
		names[s.ID] = s.Name
	}
	return names
}

// SavedServers returns the RPC addresses of the servers in the file at [Config.SnapshotPath], by
// node ID.
func SavedServers(path string) map[string]string {
	s, _ := readSnapshot(path)
	if s == nil {
		return nil
	}
	servers := map[string]string{}
	for _, m := range append(s.Reaped, s.Members...) {
		if meta, err := decodeMeta(m.Meta); err == nil && meta.tags["role"] == RoleServer {
			servers[meta.tags["id"]] = serverAddress(m.Address, meta.tags)
		}
	}
	return servers
}

// home returns the cluster tags of the agent's last cluster. Files of release 0.8 or earlier lack
// Home, so it then returns the tags of the listed server whose cluster was recovered last.
func (s *snapshotFile) home() (tags map[string]string) {
	if s.Home != nil {
		return s.Home
	}
	for _, m := range s.Members {
		if meta, err := decodeMeta(m.Meta); err == nil && meta.tags["role"] == RoleServer && (tags[ClusterTag] == "" || succeeds(meta.tags, tags)) {
			tags = meta.tags
		}
	}
	return tags
}

// writeSnapshot replaces a snapshot file.
func writeSnapshot(path string, s *snapshotFile) error {
	b, err := s.encode()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return atomicfile.Replace(path, ".*.tmp", b, 0o600)
}

// snapshot saves and restores the member list, so that a restarted agent can find its pool again.
// The table's mutex guards known, recent, next and saved.
type snapshot struct {
	*common
	path             string // empty if the member list is not saved
	rejoinAfterLeave bool
	restored         bool // the file listed members to search for

	// saving serializes the writes of the snapshot file, so that Pool.Close does not return while
	// another goroutine is still writing the file.
	saving sync.Mutex

	known []remembered // the file's members, kept until the agent has rejoined
	// recent is true if the file is younger than LeftTimeout. Other members then still remember
	// every member that has left since the file was saved. Only then may the agent list the file's
	// missing members as failed, because it would otherwise never learn that one of them has left.
	recent bool
	next   time.Time // the earliest time of the next periodic save
	saved  time.Time // the time of the last save
}

// decode returns the metadata of a member in the file. The boolean is false if the entry is invalid
// or describes this agent.
func (k *snapshot) decode(m snapshotMember) (meta, bool) {
	tags, err := decodeMeta(m.Meta)
	return tags, err == nil && m.Name != k.self.name && m.Name != "" && len(m.Name) <= maxName && m.Address.IsValid()
}

// restore loads the member list that the previous run of this agent saved. A damaged file only
// causes a warning, and never prevents the agent from starting.
func (k *snapshot) restore() {
	if k.path == "" {
		return
	}
	s, err := readSnapshot(k.path)
	if err != nil {
		k.logger.Warn("ignored the gossip member snapshot; run muster join unless retry_join is set",
			"path", k.path, "error", err)
		return
	}
	if s != nil {
		k.self.setHome(s.home())
	}
	if s == nil || (s.Left && !k.rejoinAfterLeave) {
		return
	}
	k.table.mu.Lock()
	defer k.table.mu.Unlock()
	now := time.Now()
	k.table.clock, k.recent = lamport(s.Clock), now.Sub(s.Saved) < k.timing.LeftTimeout
	for _, m := range s.Reaped {
		if tags, ok := k.decode(m); ok {
			k.table.keepReaped(remembered{m, tags, m.Since})
		}
	}
	for _, m := range s.Members {
		tags, ok := k.decode(m)
		if !ok {
			continue
		}
		switch {
		case m.Status == Left || m.Address == k.self.at:
		case m.Status == Failed:
			k.known = append(k.known, remembered{m, tags, m.Since})
		default:
			k.known = append(k.known, remembered{m, tags, now})
		}
		if k.self.wan && k.recent && m.Status == Alive {
			// List a WAN member as failed until it responds, so that its datacenter is reported as
			// unreachable rather than unknown.
			m.Status, m.Since = Failed, now
		}
		if m.Status == Failed || m.Status == Left {
			k.table.addAbsent(&sharedMember{
				name: m.Name, addr: m.Address.Addr(), port: m.Address.Port(), meta: m.Meta, status: m.Status,
				age: max(now.Sub(m.Since), 0), leaveAt: min(m.LeaveAt, s.Clock), aliveAt: min(m.AliveAt, s.Clock), flags: m.Flags,
			}, tags, now)
		}
	}
	k.restored = len(k.known)+len(k.table.reaped) > 0
}

// addMissingAsFailed adds the members that were alive in the snapshot, but are still unknown to the
// pool, with the status Failed. If they had left, other members would have reported the leave. The
// caller must hold the table's mutex.
func (k *snapshot) addMissingAsFailed(now time.Time) {
	for _, m := range k.known {
		if k.recent && m.Status != Failed && k.table.lacks(m) {
			k.table.addAbsent(&sharedMember{name: m.Name, addr: m.Address.Addr(), port: m.Address.Port(), meta: m.Meta, status: Failed}, m.meta, now)
		}
	}
}

// release discards the member list that was loaded from the snapshot file. If the pool still does
// not know one of the servers in it, the search for absent members keeps looking for that server.
// The caller must hold the table's mutex.
func (k *snapshot) release() {
	for _, m := range k.known {
		k.table.keepReaped(m)
	}
	k.known = nil
	k.table.unsaved = true
}

// saveIfDue saves the snapshot if it has changed and enough time has passed. The interval between
// saves grows with the pool, because a larger pool has a larger file.
func (k *snapshot) saveIfDue(now time.Time) {
	k.table.mu.Lock()
	k.table.unsaved = k.table.unsaved || now.Sub(k.saved) >= snapshotRefresh
	due := k.table.unsaved && !now.Before(k.next)
	if due {
		k.next = now.Add(min(time.Duration(len(k.table.records)-smallPool)*snapshotInterval, maxSnapshotInterval))
	}
	k.table.mu.Unlock()
	if due {
		k.save()
	}
}

// saveWithin is like save, but waits at most for the given time. The save then continues in the
// background. A member's departure must reach the pool even if the disk hangs, because the member no
// longer reports its checks, and its dead instances would otherwise stay in discovery.
func (k *snapshot) saveWithin(limit time.Duration) {
	saved, done := context.WithTimeout(context.Background(), limit)
	go func() {
		defer done()
		k.save()
	}()
	<-saved.Done()
}

// save writes the snapshot file if the member list has changed since the last save.
func (k *snapshot) save() {
	if k.path == "" {
		return
	}
	k.saving.Lock()
	defer k.saving.Unlock()
	k.table.mu.Lock()
	if !k.table.unsaved {
		k.table.mu.Unlock()
		return
	}
	k.table.unsaved, k.saved = false, time.Now()
	s := snapshotFile{Left: k.table.leaving, Saved: time.Now(), Clock: uint64(k.table.clock), Name: k.self.name, ID: k.self.id}
	if home := k.self.home.Load(); home != nil {
		s.Home = *home
	}
	for _, r := range k.table.records {
		if r.name == k.self.name {
			continue
		}
		s.Members = append(s.Members, r.saved())
	}
	for _, m := range k.table.reaped {
		s.Reaped = append(s.Reaped, m.snapshotMember)
	}
	// Keep the members from the previous run that have not been found again yet.
	for _, m := range k.known {
		if k.table.records[m.Name] == nil {
			s.Members = append(s.Members, m.snapshotMember)
		}
	}
	k.table.mu.Unlock()
	if err := writeSnapshot(k.path, &s); err != nil {
		k.table.mu.Lock()
		k.table.unsaved = true
		k.table.mu.Unlock()
		if ok, _ := k.limit.allow("snapshot", time.Now()); ok {
			k.logger.Warn("cannot write the gossip member snapshot; a restart may need retry_join", "path", k.path, "error", err)
		}
	}
}
