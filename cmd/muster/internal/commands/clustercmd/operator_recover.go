package clustercmd

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

func recoverCommand() *cli.Command {
	return &cli.Command{
		Name:      "recover",
		Summary:   "Recover from permanent quorum loss",
		Arguments: "DIR...",
		MinArgs:   1,
		MaxArgs:   -1,
		Details: `Use this only if too many servers are permanently lost to elect a leader. If a quorum of
servers can be started, the cluster recovers by itself.

The command works offline. Stop all remaining servers and pass the data directory
(data_dir) of each, or a copy made after it stopped. If a directory has no node-id file,
pass it as NODE_ID=DIR. The output shows each server's log, the recommended server
to recover from, the possible data loss, and the next steps.

Nothing changes without -write, which creates only peers.json in the chosen server's
directory. The server applies that file once, at its next start, unless it finds a cluster
with a leader. To cancel the recovery, delete the file before then.

If no data directory survives, pass -snapshot and the empty data directory of one new
server. The command verifies the snapshot, and refuses a directory that has Raft data.
-write copies the snapshot to recovery.snap in that directory. At its next start, the
server loads and removes that file, and leads the recovered cluster. Start the other
servers with empty data directories. If you prepare several servers for a recovery, the
cluster recovers from the server with the newest data. To cancel the recovery, delete
recovery.snap before the server starts.`,
		Examples: []cli.Example{
			{Description: "Review the recovery plan", Line: "muster operator raft recover /mnt/srv1/data /mnt/srv2/data"},
			{Description: "Recover from the recommended server", Line: "muster operator raft recover -write /mnt/srv1/data /mnt/srv2/data"},
			{Description: "Prepare a new server from a snapshot", Line: "muster operator raft recover -snapshot=backup.snap -write /var/lib/muster"},
		},
		New: func() cli.Runner { return &recoverRunner{inspect: consensus.Inspect, savedNames: gossip.SavedNames} },
	}
}

type recoverRunner struct {
	write      bool
	server     string
	snapshot   string
	inspect    func(dir string) (consensus.Inspection, error)
	savedNames func(path string) map[string]string
}

func (r *recoverRunner) Define(flags *flag.FlagSet) {
	flags.BoolVar(&r.write, "write", false, "Write peers.json for the chosen server or, with -snapshot, recovery.snap.")
	flags.StringVar(&r.snapshot, "snapshot", "", "Recover from this snapshot `file`, or from standard input if it is -.")
	flags.StringVar(&r.server, "server", "", "The node `ID` of the server to recover from. Default: the recommended server.")
}

// storedServer is the on-disk state of one server.
type storedServer struct {
	dir  string // as given on the command line
	raft string // the Raft directory
	id   string
	consensus.Inspection
	written time.Time // last modification of the log; zero if unknown
	failed  error     // the reason why the directory cannot be read, or nil
}

func (r *recoverRunner) Run(streams cli.Streams, args []string) error {
	if r.snapshot != "" {
		return r.fromSnapshot(streams, args)
	}
	var servers []*storedServer
	names := map[string]string{} // node names by ID, from gossip data; Raft stores no names
	for _, arg := range args {
		s := r.read(arg)
		maps.Copy(names, r.savedNames(filepath.Join(s.raft, "..", "serf", "local.snapshot")))
		if errors.Is(s.failed, consensus.ErrLocked) {
			return fmt.Errorf("the server in %s is running; stop all servers first: %w", s.dir, s.failed)
		}
		if i := slices.IndexFunc(servers, func(o *storedServer) bool { return s.id != "" && o.id == s.id }); i >= 0 {
			return fmt.Errorf("%s and %s both belong to server %s; specify only the newer one", servers[i].dir, s.dir, s.id)
		}
		servers = append(servers, s)
	}
	plan, err := newRecovery(servers, r.server)
	printStored(streams.Out, servers, plan, names)
	if err != nil {
		return err
	}
	plan.explain(streams.Out, names)
	if !r.write {
		plan.printSteps(streams.Out, false)
		return nil
	}
	if err := plan.writePeers(); err != nil {
		return err
	}
	plan.printSteps(streams.Out, true)
	return nil
}

// read inspects the data directory that a command-line argument names, either as DIR or as
// NODE_ID=DIR. It records any error in the failed field of the result.
func (r *recoverRunner) read(arg string) *storedServer {
	s := &storedServer{dir: arg}
	if id, dir, ok := strings.Cut(arg, "="); ok {
		if _, err := os.Stat(arg); err != nil {
			s.id, s.dir = id, dir
		}
	}
	s.raft = filepath.Join(s.dir, "raft")
	home := s.dir
	if _, err := os.Stat(s.raft); errors.Is(err, fs.ErrNotExist) {
		if _, err := os.Stat(filepath.Join(s.dir, "raft.db")); err == nil {
			s.raft, home = s.dir, filepath.Join(s.dir, "..")
		}
	}
	info, err := os.Stat(s.dir)
	switch {
	case err != nil:
		s.failed = err
	case !info.IsDir():
		s.failed = errors.New("not a directory; specify a server's data directory (data_dir)")
	case s.id == "":
		s.id, s.failed = readNodeID(filepath.Join(home, "node-id"))
		if s.failed != nil && !errors.Is(s.failed, fs.ErrPermission) {
			s.failed = fmt.Errorf("%w; specify it as <node ID>=%s", s.failed, s.dir)
		}
	}
	if s.failed != nil {
		s.failed = withPermissionHint(s.failed)
		return s
	}
	votes := filepath.Join(s.raft, "raft.db")
	info, err = os.Stat(votes)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		s.failed = fmt.Errorf("not a server's data directory, or its log is missing: %s does not exist", votes)
		return s
	case err == nil && info.Size() == 0:
		s.failed = fmt.Errorf("%s is empty; its contents are lost", votes)
		return s
	}
	s.written = lastWritten(s.raft)
	s.Inspection, s.failed = r.inspect(s.raft)
	s.failed = withPermissionHint(s.failed)
	return s
}

// lastWritten returns the latest modification time of the log files, or zero.
func lastWritten(raft string) (last time.Time) {
	files, _ := filepath.Glob(filepath.Join(raft, "wal", "*.wal"))
	for _, file := range append(files, filepath.Join(raft, "raft.db")) {
		if info, err := os.Stat(file); err == nil && info.ModTime().After(last) {
			last = info.ModTime()
		}
	}
	return last
}

// withPermissionHint adds advice to a permission error.
func withPermissionHint(err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w: run this command as root, or as the user that the server runs as", err)
	}
	return err
}

// readNodeID reads a node-id file.
func readNodeID(path string) (string, error) {
	file, err := os.Open(path)
	if err != nil {
		return "", fmt.Errorf("unknown node ID: %w", err)
	}
	defer file.Close()
	text, err := cli.ReadLimited(file, maxNodeID)
	if err != nil {
		return "", fmt.Errorf("cannot read the node ID from %s: %w", path, err)
	}
	id := strings.TrimSpace(string(text))
	if id == "" {
		return "", fmt.Errorf("unknown node ID: %s is empty", path)
	}
	return id, nil
}

// recovery is a plan for recovering a cluster from the log of one server. best is the server with
// the newest log, and chosen is the server to recover from.
type recovery struct {
	chosen *storedServer
	best   *storedServer
	// voters holds the IDs of the voters in the newest Raft configuration that was found. missing
	// holds the IDs of the voters whose log was not given or is unusable.
	voters  []string
	missing []string
	others  []*storedServer // all servers except chosen
}

// newRecovery returns a plan to recover from the server with the given node ID. If id is empty, it
// chooses the server with the newest log.
func newRecovery(servers []*storedServer, id string) (*recovery, error) {
	p := &recovery{}
	newest := uint64(0)
	for _, s := range servers {
		if !s.usable() {
			continue
		}
		if p.best == nil || s.newerThan(p.best) {
			p.best = s
		}
		if id != "" && s.id == id {
			p.chosen = s
		}
		if len(s.Peers) > 0 && (p.voters == nil || s.PeersIndex > newest) {
			newest, p.voters = s.PeersIndex, votersOf(s.Peers)
		}
	}
	if p.best == nil && slices.ContainsFunc(servers, func(s *storedServer) bool { return s.failed != nil }) {
		return nil, errors.New("cannot recover: some directories are unreadable (see above) and no other has log entries; find other copies, or recover from a snapshot with -snapshot")
	}
	if p.best == nil {
		return nil, errors.New("cannot recover: none of these directories has log entries; find other copies, or recover from a snapshot with -snapshot")
	}
	if id == "" {
		p.chosen = p.best
	}
	if p.chosen == nil {
		return p, fmt.Errorf("cannot recover from server %q: no readable log has this node ID", id)
	}
	p.others = slices.DeleteFunc(slices.Clone(servers), func(s *storedServer) bool { return s == p.chosen })
	for _, id := range p.voters {
		if !slices.ContainsFunc(servers, func(s *storedServer) bool { return s.id == id && s.usable() }) {
			p.missing = append(p.missing, id)
		}
	}
	return p, nil
}

func votersOf(peers []consensus.Peer) []string {
	var ids []string
	for _, p := range peers {
		if p.Voter {
			ids = append(ids, p.ID)
		}
	}
	slices.Sort(ids)
	return ids
}

// usable reports whether the cluster can be recovered from this server's log. That excludes a
// server that started without Raft state and has not been admitted to the cluster yet, because it
// may have lost entries that it had acknowledged earlier.
func (s *storedServer) usable() bool { return s.failed == nil && s.LastIndex > 0 && !s.Uninitialized }

// newerThan reports whether the log of s is more up to date than that of o. Like a Raft election,
// it compares the terms of the last entries, and then their indexes.
func (s *storedServer) newerThan(o *storedServer) bool {
	if s.LastTerm != o.LastTerm {
		return s.LastTerm > o.LastTerm
	}
	return s.LastIndex > o.LastIndex
}

// printStored prints a table of the servers' on-disk state.
func printStored(w io.Writer, servers []*storedServer, p *recovery, names map[string]string) {
	rows := [][]string{{"Directory", "Node", "Node ID", "Last Term", "Last Index", "Snapshot Index", "Voter", "Last Written", "Remarks"}}
	for _, s := range servers {
		name, id := cmp.Or(names[s.id], "-"), cmp.Or(s.id, "-")
		if s.failed != nil {
			rows = append(rows, []string{s.dir, name, id, "-", "-", "-", "-", "-", "cannot be read, see below"})
			continue
		}
		rows = append(rows, []string{s.dir, name, id, strconv.FormatUint(s.LastTerm, 10), strconv.FormatUint(s.LastIndex, 10),
			strconv.FormatUint(s.SnapshotIndex, 10), yesNo(p.votes(s.id)), s.lastWritten(), p.remark(s)})
	}
	cli.PrintTable(w, rows, cli.TableGap)
	for _, s := range servers {
		if s.failed != nil {
			fmt.Fprintf(w, "\n%s cannot be read: %v\n", s.dir, s.failed)
		}
	}
	fmt.Fprintln(w)
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

func (s *storedServer) lastWritten() string {
	if s.written.IsZero() {
		return "-"
	}
	return s.written.UTC().Format(time.RFC3339)
}

func (p *recovery) votes(id string) bool { return p != nil && slices.Contains(p.voters, id) }

func (p *recovery) remark(s *storedServer) string {
	switch {
	case s.Uninitialized:
		return "started without Raft state, not yet admitted"
	case s.LastIndex == 0:
		return "empty"
	case p != nil && s == p.best && s == p.chosen:
		return "recommended"
	case p != nil && s == p.best:
		return "the newest log"
	case p != nil && s == p.chosen:
		return "chosen"
	}
	return ""
}

// quorum returns the number of votes needed to elect a leader.
func (p *recovery) quorum() int { return len(p.voters)/2 + 1 }

// explain prints which server the cluster will be recovered from, and which acknowledged writes may
// be lost.
func (p *recovery) explain(w io.Writer, names map[string]string) {
	left := len(p.voters) - len(p.missing)
	fmt.Fprintf(w, "Recover from server %s (%s). Its last log entry has index %d and term %d.\n\n", p.chosen.id, p.chosen.dir, p.chosen.LastIndex, p.chosen.LastTerm)
	fmt.Fprintf(w, "WHAT MAY BE LOST\n")
	switch {
	case len(p.voters) == 0:
		fmt.Fprintf(w, "These directories contain no Raft configuration, so the data loss cannot be determined.\n")
	case left >= p.quorum() && p.chosen == p.best:
		fmt.Fprintf(w, "No acknowledged writes. The logs of %d of %d voters are present, which is a quorum: every\n"+
			"acknowledged write is in at least one of them, and the newest log contains them all.\n"+
			"YOU MAY NOT NEED THIS: start those %d servers, and they will elect a leader.\n", left, len(p.voters), left)
	default:
		fmt.Fprintf(w, "The logs of %d of %d voters are present, and a quorum is %d. Acknowledged writes that had not\n"+
			"reached any of these servers are lost. Their number cannot be determined.\n", left, len(p.voters), p.quorum())
	}
	if p.chosen != p.best {
		fmt.Fprintf(w, "Server %s has a newer log (index %d, term %d) than the chosen server %s. Entries found only\n"+
			"in the newer log are also lost. Omit -server to use the newest log.\n", p.best.id, p.best.LastIndex, p.best.LastTerm, p.chosen.id)
	}
	fmt.Fprintf(w, "All writes in the recovered log take effect, even if their clients received an error.\n")
	if !p.votes(p.chosen.id) && len(p.voters) > 0 {
		fmt.Fprintf(w, "This server was not a voter, so it may have lagged far behind.\n"+
			"If it left the cluster, start the servers that remained instead: they have the later writes.\n")
	}
	if missing := slices.Clone(p.missing); len(missing) > 0 {
		for i, id := range missing {
			if names[id] != "" {
				missing[i] = names[id] + " (" + id + ")"
			}
		}
		fmt.Fprintf(w, "Missing: %s.\n", strings.Join(missing, ", "))
	}
	fmt.Fprintln(w)
}

// printSteps prints the remaining recovery steps.
func (p *recovery) printSteps(w io.Writer, written bool) {
	if written {
		fmt.Fprintf(w, "WRITTEN: %s\n\n", p.peersPath())
	} else {
		fmt.Fprintf(w, "Nothing was written.\n\n")
	}
	fmt.Fprintf(w, "WHAT TO DO\n")
	steps := []string{
		"Back up every directory listed above.",
		"Stop all other servers of this cluster. The recovered cluster gets a new ID, and servers\n" +
			"   that start with their old data stop when they meet it.",
	}
	if !written {
		steps = append(steps, "Run this command again with -write. It writes "+p.peersPath()+",\n   which lists only this server.")
	}
	steps = append(steps, fmt.Sprintf("Start server %s. It becomes the leader and keeps its entire log.", p.chosen.id))
	var others strings.Builder
	others.WriteString("On each other server")
	for i, s := range p.others {
		others.WriteString(map[bool]string{true: " (", false: ", "}[i == 0] + s.dir)
	}
	if len(p.others) > 0 {
		others.WriteString(")")
	}
	steps = append(steps,
		others.String()+" move the raft directory\n   out of the data directory, then start it with retry_join. It joins as a new server.",
		"Verify the result with \"muster operator raft list-peers\", then run \"muster snapshot save\".")
	for i, step := range steps {
		fmt.Fprintf(w, "%d. %s\n", i+1, step)
	}
}

func (p *recovery) peersPath() string { return filepath.Join(p.chosen.raft, "peers.json") }

// writePeers writes a peers.json that lists only the chosen server. It is world-readable because
// the agent may run as another user.
func (p *recovery) writePeers() error {
	text, err := json.MarshalIndent([]peerEntry{{ID: p.chosen.id}}, "", "  ")
	if err != nil {
		return fmt.Errorf("cannot encode peers.json: %w", err)
	}
	file, err := os.OpenFile(p.peersPath(), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s already exists and will be applied when the server starts; review it, and delete it to write a new one", p.peersPath())
	}
	if err != nil {
		return fmt.Errorf("cannot write peers.json: %w", err)
	}
	_, err = file.Write(append(text, '\n'))
	if err = errors.Join(err, file.Sync(), file.Close()); err == nil {
		err = atomicfile.SyncFolder(p.chosen.raft)
	}
	if err == nil {
		_, err = consensus.ReadPeersFile(p.peersPath())
	}
	if err != nil {
		return errors.Join(fmt.Errorf("cannot write %s: %w", p.peersPath(), err), os.Remove(p.peersPath()))
	}
	return nil
}

// peerEntry is a server in peers.json.
type peerEntry struct {
	ID       string `json:"id"`
	Address  string `json:"address"`
	NonVoter bool   `json:"non_voter"`
}
