package state

import (
	"fmt"
	"testing"

	"github.com/muster-sd/muster/catalog/acl"
)

func TestDeletedTokensAreBounded(t *testing.T) {
	m := NewMachine()
	remove := func(secret string, expiresAt int64) {
		tx := m.View().begin(newRowEncoder(), 1, 1000)
		token := &acl.Token{Accessor: secret, Secret: acl.Secret(secret), ExpiresAt: expiresAt}
		tx.load(nil, token)
		tx = tx.commit().begin(newRowEncoder(), 2, 1000)
		tx.load(token, nil)
		m.deleted.note(tx)
	}
	for i := range maxDeletedTokens {
		remove(fmt.Sprint(i), 0)
	}
	remove("expired", 1e9)
	remove("expiring", 1e9+1)
	for secret, want := range map[string]bool{"0": false, "1": true, "expired": false, "expiring": true, "unknown": false} {
		if got := m.TokenDeleted(secret); got != want {
			t.Errorf("%s: got %t", secret, got)
		}
	}
}
