package membership

import "testing"

func TestLinkIsBrokenOnlyWithEvidence(t *testing.T) {
	for name, c := range map[string]struct {
		test         linkTest
		works, known bool
	}{
		"healthy":                            {linkTest{responded: true, connected: true, live: 3, leaderLive: 1}, true, true},
		"busy":                               {linkTest{connected: true, live: 3, leaderLive: 1}, false, false},
		"no connection":                      {linkTest{}, false, true},
		"disconnected after the response":    {linkTest{responded: true}, true, true},
		"the leader is cut off from gossip":  {linkTest{responded: true, connected: true, failedInGossip: true, live: 2, leaderLive: 1}, false, true},
		"this server is cut off from gossip": {linkTest{responded: true, connected: true, failedInGossip: true, live: 2, leaderLive: 3}, false, false},
		"gossip is split in halves":          {linkTest{responded: true, connected: true, failedInGossip: true, live: 2, leaderLive: 2}, false, false},
	} {
		if works, known := c.test.result(); works != c.works || known != c.known {
			t.Errorf("%s: works: %v, known: %v", name, works, known)
		}
	}
}

func TestParseLinksRequest(t *testing.T) {
	for body, want := range map[string]int{"links\x00\x00\x01\x02": 258, "": 0, "links": 0, "links\x00\x00\x00\x00\x01": 0, "four": 0} {
		if live, ok := parseLinksRequest([]byte(body)); live != want || ok != (want > 0) {
			t.Errorf("%q: got %d, %v", body, live, ok)
		}
	}
}
