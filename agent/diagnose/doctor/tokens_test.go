package doctor

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/auth/access"
	"github.com/muster-sd/muster/agent/auth/tokens"
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/limit/cache/cachetest"
	"github.com/muster-sd/muster/internal/mvcc"
)

// slowDenial is a fake server that denies every token. Its value is the delay before each response.
type slowDenial time.Duration

func (d slowDenial) Read(ctx context.Context, _ mvcc.ReadOptions, _ any) (any, mvcc.Meta, error) {
	if !backoff.Sleep(ctx, time.Duration(d)) {
		return nil, mvcc.Meta{}, ctx.Err()
	}
	return nil, mvcc.Meta{}, &mvcc.Error{Code: mvcc.Denied, Text: "ACL not found"}
}

func TestDeletedTokenNeverPassesForValid(t *testing.T) {
	for name, c := range map[string]struct {
		server, leader  time.Duration
		tokens, invalid int
	}{
		"a slow server":   {time.Second, 0, 1, 1},
		"a silent leader": {0, time.Hour, 1, 1},
		"a silent server": {time.Hour, 0, 1, 0},
		"many tokens":     {20 * time.Millisecond, 0, 1000, 1000},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), linkTimeout)
			defer cancel()
			a := access.Client(cachetest.Pool(), "a", func() string { return "" }, slowDenial(c.leader), slowDenial(c.server), nearServers{}, access.Down{}, time.Now)
			const servicesPerToken = 3
			var secrets []string
			for i := range servicesPerToken * c.tokens {
				secrets = append(secrets, fmt.Sprint(i%c.tokens))
			}
			tested, complete := testTokens(ctx, a, secrets)
			found := 0
			for _, token := range secrets {
				if tested[token].invalid {
					found++
				}
			}
			f, r := &findings{recent: true}, Report{Node: "a", Tokens: TokenFaults{Untested: !complete}}
			f.checkAgents([]gossip.Member{{Name: "a", Status: gossip.Alive}}, results{reports: map[string]received{"a": {Report: r}}})
			if admitted := strings.Contains(fmt.Sprint(f.unchecked), "tokens were tested on a"); found != servicesPerToken*c.invalid || admitted != (c.invalid < c.tokens) {
				t.Errorf("%s: %d are invalid, and the gaps are %v", name, found, f.unchecked)
			}
		})
	}
}

func TestUntestedBackupTokenIsNoPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own, err := tokens.New(tokens.Config{Changed: func() {}})
		must(t, err)
		p := &Prober{Tokens: own, Access: access.Client(cachetest.Pool(), "a", func() string { return "" }, slowDenial(time.Hour), slowDenial(time.Hour), nearServers{}, access.Down{}, time.Now)}
		job := backupJob{dir: t.TempDir(), scheduled: true, running: true, custom: true, environment: map[string]string{"MUSTER_HTTP_TOKEN": "a"}}
		if faults, untested := p.probeBackupToken(t.Context(), job); len(faults) > 0 || !untested {
			t.Errorf("got the faults %v, and untested is %t", faults, untested)
		}
		for _, earlier := range []int32{0, 1} {
			if p.backupFaults.Store(earlier); p.backupFails(job) != earlier {
				t.Errorf("the gauge has changed from %d", earlier)
			}
		}
		time.Sleep(time.Hour) // the lookup outlives its caller
	})
}

func TestBackupProbeThatHangsIsAFailure(t *testing.T) {
	for age, want := range map[time.Duration]float64{0: 0, 2 * backupInterval: 1} {
		p, gauges := &Prober{Started: &config.Config{DataDir: packageDataDir}}, map[string]float64{}
		p.probingBackup.Store(true)
		p.backupProbed.Store(time.Now().Add(-age).Unix())
		if p.addGauges(gauges); gauges["muster.backup.failing"] != want {
			t.Errorf("after %v: got %v", age, gauges)
		}
	}
}

// nearServers is a link to servers without a delay.
type nearServers struct{}

func (nearServers) PreferredRoundTrip() time.Duration { return 0 }
