package znode

import (
	"crypto/sha256"
	"strings"
	"testing"
	"time"
)

func TestSessionOutlastsAnUnsentRenewal(t *testing.T) {
	equal(t, "TTL", (&Session{Timeout: 4000}).TTL(), 4*time.Second+RenewInterval)
}

func TestConnectIsBounded(t *testing.T) {
	for name, change := range map[string]func(*Connect){
		"short hash":     func(c *Connect) { c.PasswordHash = c.PasswordHash[1:] },
		"no timeout":     func(c *Connect) { c.Timeout = 0 },
		"long addresses": func(c *Connect) { c.Client += "c" },
	} {
		c := &Connect{PasswordHash: make([]byte, sha256.Size), Timeout: 1, Server: strings.Repeat("s", rowBytes-1), Client: "c"}
		equal(t, "at the limits", c.Validate(), nil)
		if change(c); c.Validate() == nil {
			t.Errorf("%s: the command was accepted", name)
		}
	}
}

func TestRejectedSessionCommandsChangeNothing(t *testing.T) {
	z := newTree()
	moved, current, unknown := z.session, z.connect(z.session.ID), SessionRef{ID: 99}
	before := rows(z.Table)
	z.apply(func(x *Txn) {
		for _, id := range []int64{current.ID, unknown.ID} {
			ref, err := x.Connect(&Connect{ID: id, PasswordHash: []byte("wrong")})
			equal(t, "error", err, nil)
			equal(t, "resumed session", *ref, SessionRef{})
		}
		for ref, want := range map[SessionRef]Code{moved: SessionMoved, current: NoAuth, unknown: SessionExpired} {
			equal(t, "close", x.Close(&Close{Session: ref, PasswordHash: []byte("wrong")}).Outcomes[0].Code, want)
		}
		equal(t, "end of an unknown session", x.End(&End{ID: unknown.ID}), false)
	})
	equal(t, "rows", rows(z.Table), before)
}

func TestSessionUsesQuotaUntilItEnds(t *testing.T) {
	z := newTree()
	before := z.Bytes()
	id := z.connect(0).ID
	equal(t, "bytes of a new session", z.Bytes()-before, rowBytes)
	z.connect(id)
	equal(t, "bytes of a resumed session", z.Bytes()-before, rowBytes)
	z.apply(func(x *Txn) { equal(t, "end", x.End(&End{ID: id}), true) })
	equal(t, "bytes of an ended session", z.Bytes()-before, 0)
}
