package simulator

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/process/datadir"
	"github.com/muster-sd/muster/internal/testenv"
)

var mistakesFlag = flag.Int("mistakes", 5, "number of histories of TestRecoveryMistakes")

// TestRecoveryMistakes starts servers with diverged Raft logs next to a cluster: servers from
// before a recovery, and one that was prepared for a recovery by mistake. The cluster must lose no
// acknowledged write, and must accept no token that it has deleted. The servers from before the
// recovery must acknowledge no write.
func TestRecoveryMistakes(t *testing.T) {
	testenv.Long(t)
	first := cmp.Or(*seedFlag, uint64(time.Now().UnixMicro()))
	for n := range uint64(*mistakesFlag) {
		t.Run(fmt.Sprint("seed=", first+n), func(t *testing.T) {
			t.Parallel()
			runHistory(t, first+n, func(h *history) {
				all := h.formOnSevenHosts(3, map[string]bool{withACLs: true, withManySnapshots: h.seed%3 == 0})
				defer func() { h.servers = all }()
				m := &mistakes{discovery: newDiscovery(h, 3)}
				m.begin(all)
				m.run()
			})
		})
	}
}

// mistakes is a history of TestRecoveryMistakes. Its field servers lists the cluster that must
// survive, and outsiders lists the other servers.
type mistakes struct {
	*discovery
	outsiders []*server
	token     struct{ AccessorID, SecretID string }
	written   []string
}

func (s *server) prepareAsSurvivor() { s.prepareWithPeers(s) }

func (s *server) prepareWithPeers(listed ...*server) {
	var entries []string
	for _, peer := range listed {
		entries = append(entries, fmt.Sprintf(`{"id": %q, "address": %q}`, peer.id, peer.address(serverPort)))
	}
	peers := []byte("[" + strings.Join(entries, ",") + "]")
	if err := os.WriteFile(filepath.Join(s.dir, "raft", "peers.json"), peers, 0o600); err != nil {
		s.h.fail("%v", err)
	}
}

func (s *server) prepareFrom(backup string) {
	if err := errors.Join(os.MkdirAll(s.dir, 0o700), os.WriteFile(filepath.Join(s.dir, datadir.RecoveryFile), []byte(backup), 0o600)); err != nil {
		s.h.fail("%v", err)
	}
}

// begin prepares the cluster that must survive. It leaves the cluster healthy, or recovers it from
// a snapshot or from a surviving server. One server of the old cluster may already be running again
// at that time.
func (m *mistakes) begin(all []*server) {
	m.await("a token is created", convergeTime, func() error {
		_, err := m.request(m.ctx, m.leaderOrAny(), "PUT /v1/acl/token", `{"ServiceIdentities": [{"ServiceName": "web"}]}`, &m.token)
		return err
	})
	backup := m.oldBackup()
	m.awaitRequest(m.leaderOrAny(), "PUT /v1/acl/token", "{}") // makes the ACL table newer than the backup
	for _, c := range m.clients {
		m.awaitRequest(c, m.tokenRead(), "")
	}
	sleep(m.ctx, time.Second)
	all[6].prepareFrom(backup)
	if m.outsiders = all[6:]; m.seed%5 == 0 {
		return
	}
	crashAll(m.servers...)
	if m.seed%5 <= 2 {
		m.servers, m.outsiders = all[3:6], slices.Concat(all[:3], m.outsiders)
		m.servers[0].prepareFrom(backup)
	} else {
		m.servers, m.outsiders = all[2:5], slices.Concat(all[:2], m.outsiders)
		m.servers[0].prepareAsSurvivor()
	}
	giveUp(m.outsiders[:len(m.outsiders)-1]...)
	sleep(m.ctx, upTo(m.rand, 20*time.Second))
	if m.seed%5%2 == 0 {
		all[0].start()
		sleep(m.ctx, upTo(m.rand, 5*time.Second))
	}
	m.servers[0].start()
	m.checkWrites()
	startAll(m.servers[1:]...)
	m.await("all servers are healthy voters", convergeTime, m.healthy)
}

func (m *mistakes) tokenRead() string {
	return "GET /v1/health/service/web?stale&token=" + m.token.SecretID
}

func (m *mistakes) run() {
	m.awaitRequest(m.leaderOrAny(), "DELETE /v1/acl/token/"+m.token.AccessorID, "")
	sleep(m.ctx, 5*time.Second)
	m.tasks.Go(m.watchToken)
	steps := []func(){m.restartServers, m.restartServers, m.restartClient, m.restartClient}
	for _, s := range m.outsiders {
		steps = append(steps, func() {
			if s.running() != nil {
				crashAll(s)
			}
			if s.givenUp.Load() {
				m.startFormer(s)
			} else {
				s.start()
			}
			sleep(m.ctx, 2*time.Second)
		})
	}
	m.rand.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
	for _, step := range append(steps, m.restartServers, m.restartClient) {
		step()
		m.checkWrites()
		sleep(m.ctx, upTo(m.rand, 5*time.Second))
	}
	m.awaitModel(m.clients, repairTime)
}

// startFormer starts servers from before a recovery, which can reach the recovered cluster. Their
// short timeouts let them elect a leader early. An application keeps writing at each server until
// it stops, and none of those writes may be acknowledged.
func (m *mistakes) startFormer(servers ...*server) {
	for _, s := range servers {
		s.multiplier = 1
		s.start()
		started := s.running()
		m.tasks.Go(func() {
			for started != nil && s.running() == started && sleep(m.ctx, 20*time.Millisecond) {
				if _, err := m.request(m.ctx, s, "PUT /v1/kv/lost", "", nil); err == nil {
					m.fail("the former server %s has acknowledged a write", s.name)
					return
				}
			}
		})
	}
}

func (m *mistakes) restartServers() {
	crashAll(m.servers...)
	sleep(m.ctx, upTo(m.rand, 30*time.Second))
	startAll(m.servers...)
}

func (m *mistakes) restartClient() {
	c := pick(m.rand, m.clients...)
	crashAll(c)
	m.http.CloseIdleConnections()
	c.start()
}

// checkWrites writes a key at each client agent, which must then list all keys so far.
func (m *mistakes) checkWrites() {
	for _, c := range m.clients {
		key := fmt.Sprint("written/", len(m.written))
		var keys []string
		m.await(c.name+" writes and reads", 2*repairTime, func() error {
			_, err := m.request(m.ctx, c, "PUT /v1/kv/"+key, "", nil)
			if err == nil {
				_, err = m.request(m.ctx, c, "GET /v1/kv/written/?keys&consistent", "", &keys)
			}
			return err
		})
		m.written = append(m.written, key)
		if lost := without(m.written, keys); len(lost) > 0 {
			m.fail("%s lacks the acknowledged writes %v", c.name, lost)
		}
	}
}

func (m *mistakes) watchToken() {
	for n := 0; sleep(m.ctx, 200*time.Millisecond); n++ {
		c := m.clients[n%len(m.clients)]
		ctx, cancel := context.WithTimeout(m.ctx, 3*time.Second)
		if _, err := m.request(ctx, c, m.tokenRead(), "", nil); err == nil {
			m.fail("%s accepts the deleted token", c.name)
		}
		cancel()
	}
}
